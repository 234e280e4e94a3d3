//go:build unix

package job

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// search calls try with each executable file that program may refer to, until one succeeds. It
// follows execvp(3). [os/exec.LookPath] refuses relative directories, and has no default PATH.
func search(program string, try func(path string) error) error {
	failure := syscall.ENOENT
	for _, path := range candidates(program) {
		err := checkExecutable(path)
		if err == nil {
			err = try(path)
		}
		errno, _ := errors.AsType[syscall.Errno](err)
		switch errno {
		case syscall.EACCES:
			failure = errno
		case syscall.ENOENT, syscall.ENOTDIR, syscall.ESTALE, syscall.ENODEV, syscall.ETIMEDOUT:
			if path == program {
				return err
			}
		default:
			return err
		}
	}
	return failure
}

func candidates(program string) (paths []string) {
	if program == "" || strings.Contains(program, "/") {
		return []string{program}
	}
	dirs, set := os.LookupEnv("PATH")
	if !set {
		dirs = "/bin:/usr/bin"
	}
	for dir := range strings.SplitSeq(dirs, ":") {
		if dir == "" {
			dir = "."
		}
		paths = append(paths, dir+"/"+program)
	}
	return paths
}

func checkExecutable(path string) error {
	var info unix.Stat_t
	if err := unix.Stat(path, &info); err != nil {
		return err
	}
	if info.Mode&unix.S_IFMT != unix.S_IFREG {
		return syscall.EACCES
	}
	return unix.Access(path, unix.X_OK)
}

// findProgram also finds the interpreter of a script.
func findProgram(program string) error {
	var detail error
	err := search(program, func(path string) error {
		detail = findInterpreter(path)
		return detail
	})
	if err != nil && detail != nil {
		return detail
	}
	return err
}

// findInterpreter checks the program that a script names after "#!" or "#!/usr/bin/env".
func findInterpreter(path string) error {
	line, isScript := strings.CutPrefix(firstLine(path), "#!")
	words := strings.FieldsFunc(line, func(r rune) bool { return r == ' ' || r == '\t' }) // "\r" is not a separator
	if !isScript || len(words) == 0 {
		return nil
	}
	interpreter, err := words[0], checkExecutable(words[0])
	if err == nil && filepath.Base(interpreter) == "env" && len(words) == 2 && !strings.ContainsAny(words[1], "=$") &&
		!strings.HasPrefix(words[1], "-") {
		interpreter, err = words[1], search(words[1], func(string) error { return nil })
	}
	if err != nil {
		return fmt.Errorf("interpreter %q: %w", interpreter, err)
	}
	return nil
}

// firstLine returns the start of a file, up to the first line feed, or "" if it cannot be read.
func firstLine(path string) string {
	file, err := os.Open(path) //nolint:gosec // The user chooses the command.
	if err != nil {
		return ""
	}
	defer func() { _ = file.Close() }()
	start, _ := io.ReadAll(io.LimitReader(file, 256)) // as much as Linux reads
	line, _, _ := strings.Cut(string(start), "\n")
	return line
}

// spawn starts a command with this process's environment and descriptors.
//
//nolint:gosec // Running the user's command is the purpose.
func spawn(argv []string, sys *syscall.SysProcAttr) (pid int, err error) {
	attr := &syscall.ProcAttr{Env: os.Environ(), Files: []uintptr{0, 1, 2}, Sys: sys}
	err = search(argv[0], func(path string) (err error) {
		pid, err = syscall.ForkExec(path, argv, attr)
		if errors.Is(err, syscall.ENOEXEC) && !strings.HasPrefix(firstLine(path), "\x7fELF") { // a script without "#!"
			pid, err = syscall.ForkExec("/bin/sh", append([]string{"/bin/sh", path}, argv[1:]...), attr)
		}
		return err
	})
	return pid, err
}
