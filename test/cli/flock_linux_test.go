//go:build full

package cli_test

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

// lockers are the programs that must be interchangeable. LOCK stands for one of them in a line.
var lockers = []string{"flock", "redlock run"}

var (
	programName = regexp.MustCompile(`(?m)^(flock|redlock): `)
	elapsed     = regexp.MustCompile(`took \d+\.\d{6} `)
)

// compare runs line with both programs, and requires that they have the given status and the same output.
// Lines are sorted, because flock buffers its own.
func (b *bed) compare(line string, status int) {
	b.Helper()
	var outputs []string
	for _, locker := range lockers {
		out := b.run(strings.ReplaceAll(line, "LOCK", locker), status)
		out = elapsed.ReplaceAllString(programName.ReplaceAllString(out, ""), "")
		outputs = append(outputs, strings.Join(slices.Sorted(strings.Lines(strings.ToLower(out))), ""))
	}
	if sameWords := status != 64; sameWords && outputs[0] != outputs[1] {
		b.Fatalf("%s: flock prints %q, and redlock %q", line, outputs[0], outputs[1])
	}
}

// A line that works with flock(1) has the same result with redlock run, and so has a usage error.
func TestFlock_Options(t *testing.T) {
	b := newBed(t, 1)
	b.write("shell", "#!/bin/sh\necho custom \"$@\"")
	for line, status := range map[string]int{
		"LOCK job echo -n -w 1 --help -- x":       0,
		"LOCK -- job echo x":                      0,
		"LOCK ./job sh -c 'exit 42'":              42,
		"LOCK job sh -c 'kill -TERM $$'":          143,
		"LOCK job sh -c 'kill -INT $$'":           130,
		"LOCK job -c 'echo $0 | cat; exit 3'":     3,
		"LOCK job -c ''":                          0,
		"env SHELL= LOCK job --command 'echo $0'": 0,
		"env SHELL=./shell LOCK job -c 'a b'":     0,
		"LOCK -x -e --exclusive job echo x":       0,
		"LOCK -s job LOCK -sn job echo x":         0,
		"LOCK -s job LOCK -n job echo x":          1,
		"LOCK job LOCK --sh -n job echo x":        1,
		"LOCK -sx job echo x":                     0,
		"LOCK -xnw5 -E3 job echo x":               0,
		"LOCK -w 1e1 job echo x":                  0,
		"LOCK -w 99999999999 job echo x":          0,
		"LOCK -o --close job echo x":              0,
		"LOCK -F --no-fork job echo x":            0,
		"LOCK --ex --non --t=.5 --cl job echo x":  0,
		"LOCK --verbose job echo x":               0,
		"LOCK job printf '\xff'":                  0,
		"LOCK":                                    64,
		"LOCK job":                                64,
		"LOCK job -c":                             64,
		"LOCK job -c echo -n":                     64,
		"LOCK -Fo job true":                       64,
		"LOCK --no job true":                      64,
		"LOCK -E 256 job true":                    64,
	} {
		b.compare(line, status)
	}
}

// Conflicts have the same status and messages, and come before the search for the command.
func TestFlock_Conflict(t *testing.T) {
	b := newBed(t, 1)
	b.start("flock job redlock run job -c 'echo ready; read line'").expect("ready")
	for args, status := range map[string]int{
		"-n": 1, "--nb": 1, "--nonblock": 1, "--nonblocking": 1, "-xn -w 60": 1, "-w 0 --verbose": 1, "-nE0": 0,
		"--wait .05 --verb": 1, "--timeout=0.05 --conflict-exit-code 9": 9, "-n --conf=7": 7,
		"-n -E 08": 8, "-n -E 010": 10, "-w 1e-2": 1,
	} {
		b.compare("LOCK "+args+" job no-such-program", status)
	}
}

// The command is found as by execvp(3).
func TestFlock_Lookup(t *testing.T) {
	b := newBed(t, 1)
	b.write("setup", `mkdir good data dir dir/tool broken
		echo 'echo "$0" "$@"' | tee tool good/tool >data/tool; echo '#!/missing' >broken/tool
		chmod +x tool good/tool broken/tool
		ln -s "$(command -v flock)" "$(command -v redlock)" .`)
	b.run("sh setup", 0)
	for path, status := range map[string]int{
		"good": 0, "./good": 0, ".": 0, "data:dir:tool:broken:missing:good": 0, "data": 69, "dir": 69, "broken": 69,
	} {
		b.compare("env PATH="+path+" ./LOCK job tool x", status)
	}
	for line, status := range map[string]int{
		"env PATH=data: ./LOCK job sh": 69, "env -u PATH ./LOCK job echo x": 0, "LOCK job good/tool": 0,
		"LOCK job data/tool": 69, "LOCK job ./dir": 69, "LOCK job tool/x": 69, "LOCK job ''": 69,
		"env SHELL=/missing LOCK job -c true": 69,
	} {
		b.compare(line, status)
	}
	for _, locker := range lockers {
		b.run("env PATH=data: ./"+locker+" job tool x", 0, "tool x") // an empty entry is the working directory
	}
}

// A background process keeps the lock, unless -o lets it run without.
func TestFlock_Background(t *testing.T) {
	b := newBed(t, 1)
	b.write("script", `(echo ready; read line <&3; echo alive) &`)
	for _, locker := range lockers {
		for flags, probe := range map[string]string{"": "-w .2 -E 0 job false", "-o": "job true"} {
			p := b.start(locker + " " + flags + " job sh script 3<&0")
			p.expect("ready")
			b.run(locker+" "+probe, 0)
			p.send("\n")
			p.wait(0, "alive")
		}
	}
}

// The command inherits the signals that nohup and a background job ignore, and no others.
func TestFlock_IgnoredSignals(t *testing.T) {
	b := newBed(t, 1)
	const show = "LOCK job grep SigIgn /proc/self/status"
	for _, line := range []string{
		show, "nohup " + show, "sh -c '" + show + " & wait'", `sh -c 'trap "" TSTP; ` + show + "'",
	} {
		b.compare(line, 0)
	}
}

// As the first process of a container, redlock has the statuses of flock(1), and reaps orphans.
func TestFlock_FirstProcess(t *testing.T) {
	b := newBed(t, 1)
	container := b.container()
	for command, status := range map[string]int{
		"-c 'exit 42'": 42, "-c 'kill -INT $$'": 130, "-c 'kill -TERM $$'": 143, "-c 'kill -KILL $$'": 137, "missing": 69,
	} {
		b.compare(container+"LOCK job "+command, status)
	}
	b.write("orphan", `pid=$(true & echo $!); while [ -e /proc/$pid ]; do sleep 0.01; done`)
	b.run(container+"redlock run job sh orphan", 0)
}
