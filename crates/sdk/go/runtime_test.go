//go:build go1.27

package squall_test

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"squall/overlay"
)

func TestRuntimeDependsOnlyOnTheSeed(t *testing.T) {
	probe := filepath.Join(t.TempDir(), "probe")
	if err := overlay.Build("-o", probe, "./testdata/probe"); err != nil {
		t.Fatal(err)
	}
	run := func(seed, incarnation, turn int, env ...string) (responses string) {
		process := exec.Command(probe)
		process.Env = append(env, fmt.Sprint("SQUALL_BOOT_SEED=", seed))
		stdin, _ := process.StdinPipe()
		stdout, _ := process.StdoutPipe()
		if err := process.Start(); err != nil {
			t.Fatal(err)
		}
		defer process.Wait()
		defer stdin.Close()
		lines := bufio.NewReader(stdout)
		for _, request := range []string{
			fmt.Sprintf(`{"boot":{"seed":"%d","incarnation":%d}}`, seed, incarnation),
			// The clock was set back, which must not affect the sleep.
			fmt.Sprintf(`{"turn":%d,"now":600000000000,"clock_jump":-3000000000000,"inputs":[{"timer":"runtime"}]}`, turn),
		} {
			fmt.Fprintln(stdin, request)
			line, _ := lines.ReadString('\n')
			responses += line
		}
		return responses
	}
	first := run(1, 0, 1)
	for _, want := range []string{`"after":3600000000000`, "slept 1h0m0s, env [], 1 thread"} {
		if !strings.Contains(first, want) {
			t.Fatalf("the responses lack %s:\n%s", want, first)
		}
	}
	for i := range 10 {
		if again := run(1, 0, 1, "GOMAXPROCS=8", "GOGC=1", "PADDING="+strings.Repeat("x", 100*i)); again != first {
			t.Fatalf("two runs differ:\n%s\n%s", first, again)
		}
	}
	random := func(responses string) string {
		_, values, _ := strings.Cut(responses, ", random ")
		return values
	}
	second := run(2, 0, 1)
	if random(second) == random(first) {
		t.Error("the seed has no effect")
	}
	for _, name := range []string{"initial-random", "initial-time"} {
		value := regexp.MustCompile(name + `=\w+`)
		if value.FindString(second) == value.FindString(first) {
			t.Errorf("the seed has no effect on %s", name)
		}
	}
	if random(run(1, 0, 7)) != random(first) {
		t.Error("random numbers depend on the number of earlier turns")
	}
	// The probe makes one unrelated draw per earlier incarnation.
	if random(run(1, 3, 1)) != random(first) {
		t.Error("random numbers depend on the draws of another caller")
	}
}

func TestRealFilesAndSocketsEndTheRun(t *testing.T) {
	probe := filepath.Join(t.TempDir(), "probe")
	if err := overlay.Build("-o", probe, "./testdata/probe"); err != nil {
		t.Fatal(err)
	}
	for bug, want := range map[string]string{
		"file": "real file `data`", "directory": "real file `data`", "rename": "real file `data`", "symlink": "real file `data`",
		"remove": "real file `kept`", "remove-all": "real file `kept`", "truncate": "real file `kept`", "socket": "real socket",
	} {
		process := exec.Command(probe)
		process.Dir, process.Stdin = t.TempDir(), strings.NewReader(fmt.Sprintf(`{"boot":{"seed":"1","bug":%q}}`+"\n", bug))
		kept := filepath.Join(process.Dir, "kept")
		if err := os.WriteFile(kept, []byte("contents"), 0o600); err != nil {
			t.Fatal(err)
		}
		output, err := process.Output()
		if err != nil || !strings.Contains(string(output), `"reason":"unsupported"`) || !strings.Contains(string(output), want) {
			t.Errorf("%s: got %s, %v", bug, output, err)
		}
		contents, _ := os.ReadFile(kept)
		if files, _ := os.ReadDir(process.Dir); len(files) != 1 || string(contents) != "contents" {
			t.Errorf("%s: the program changed the directory to %v", bug, files)
		}
	}
}
