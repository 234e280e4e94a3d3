package main

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"strings"
)

// ask returns nil if the user agrees to the question on a terminal. refusal is the error for any other answer.
func ask(question, refusal string) error {
	if !isTerminal(os.Stdin) {
		return errors.New("cannot ask for confirmation without a terminal; use --yes")
	}
	fmt.Fprint(os.Stderr, question, " [y/N] ")
	answer, _ := bufio.NewReader(os.Stdin).ReadString('\n')
	answer = strings.ToLower(strings.TrimSpace(answer))
	if answer != "y" && answer != "yes" {
		return withStatus(statusFailure, errors.New(refusal))
	}
	return nil
}
