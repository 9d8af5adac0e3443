//go:build go1.27

package observer

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// runScript runs the program in testdata/script, and returns its commands and events in a short form.
func runScript(t *testing.T, program string, env []string, commands ...string) string {
	t.Helper()
	dir := t.TempDir()
	writeFile(t, dir, "events", "")
	run := exec.Command(program, commands...)
	run.Env = append(env, "SQUALL_RAFT_EVENTS="+filepath.Join(dir, "events"))
	if output, err := run.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, output)
	}

	// Each series encodes a membership change differently, so leave out its digest.
	events := regexp.MustCompile(`("kind":"conf"),"digest":\d+`).ReplaceAllString(readFile(t, dir, "events"), "$1")

	event := regexp.MustCompile(`(?m)^\{(?:"raft":\{"(\w+)":\{(.*)\}\}|"(\w+)":\{(.*)\})\}$`)
	return strings.TrimSpace(event.ReplaceAllStringFunc(events, func(line string) string {
		return strings.ReplaceAll(event.ReplaceAllString(line, "$1$3 $2$4"), `"`, "")
	}))
}

// Each file in testdata/events is a script, whose commands start with ">". The other lines are the
// events that the command must write, or comments. Its first line lists the series that it applies to,
// "calls" if the program calls SquallPersisted, and any environment variables.
//
// Set SQUALL_RECORD=1 to update the events.
func TestScripts(t *testing.T) {
	paths, err := filepath.Glob("testdata/events/*.txt")
	check(t, err)

	for _, r := range releases {
		dir := newModule(t, "script", r)
		for _, tag := range []string{"convention", "calls"} {
			program := build(t, dir, "-tags="+tag)
			for _, path := range paths {
				header, _, _ := strings.Cut(readFile(t, path), "\n")
				options := strings.Fields(header)
				if slices.Contains(options, r.version[1:4]) && slices.Contains(options, "calls") == (tag == "calls") {
					t.Run(r.version+"/"+filepath.Base(path), func(t *testing.T) { checkScript(t, program, path) })
				}
			}
		}
	}
}

func checkScript(t *testing.T, program, path string) {
	var comments, commands, want []string
	for _, line := range strings.Split(strings.TrimSpace(readFile(t, path)), "\n") {
		if strings.HasPrefix(line, "#") {
			comments = append(comments, line)
			continue
		}
		want = append(want, line)
		if command, isCommand := strings.CutPrefix(line, "> "); isCommand {
			commands = append(commands, command)
		}
	}

	env := regexp.MustCompile(`\w+=\w+`).FindAllString(comments[0], -1)
	got := runScript(t, program, env, commands...)
	if os.Getenv("SQUALL_RECORD") != "" {
		writeFile(t, ".", path, strings.Join(comments, "\n")+"\n"+got+"\n")
	} else if got != strings.Join(want, "\n") {
		t.Errorf("the events differ from %s:\n%s", path, got)
	}
}
