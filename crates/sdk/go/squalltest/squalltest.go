//go:build go1.27

// Package squalltest runs simulations from "go test".
//
//	func TestChaos(t *testing.T) {
//		squalltest.Build(t, "./cmd/node").Check(t, "chaos", 20)
//	}
//
// It needs the squall executable, which it takes from the SQUALL environment variable or else from the
// PATH. Two more variables override a test's seeds: SQUALL_SEED=17 runs only seed 17, and
// SQUALL_SEEDS=1000 runs 1,000 seeds, starting at SQUALL_SEED or 0.
package squalltest

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"squall"
	"squall/overlay"
)

// The exit codes of "squall run" that are verdicts.
const (
	exitInconclusive     = 5
	exitNondeterministic = 8
	exitFailed           = 100
)

// A Program is a system under test that has been built with the deterministic runtime.
type Program struct {
	// Path is the path of the executable.
	Path   string
	squall string
}

// Build builds the main package pkg, which must call [squall.Main].
//
// The executable is saved in .squall/bin and outlives the test, so that failures can be replayed and shrunk.
func Build(t testing.TB, pkg string) *Program {
	t.Helper()
	tool, err := exec.LookPath(cmp.Or(os.Getenv("SQUALL"), "squall"))
	if err != nil {
		t.Fatalf("cannot find Squall; put it on the PATH or set SQUALL to its path: %v", err)
	}
	// The path is relative because Squall splits the command at spaces, which an absolute path may contain.
	name := fmt.Sprintf("node-%08x", uint32(squall.Digest([]byte(pkg))))
	program := &Program{Path: filepath.Join(".squall", "bin", name), squall: tool}
	if err := overlay.Build("-o", program.Path, pkg); err != nil {
		t.Fatal(err)
	}
	if _, err := trackSources(pkg); err != nil {
		t.Fatal(err)
	}
	return program
}

// trackSources opens the directories, embedded files and go.mod files that pkg is built from, and returns
// their paths. The test doesn't import pkg, so "go test" would otherwise report a cached pass after the
// program has changed. The cache only tracks paths in the test's own module.
func trackSources(pkg string) ([]string, error) {
	const format = `{{if not .Standard}}{{println .Dir}}{{with .Module}}{{println .GoMod}}{{end}}` +
		`{{range .EmbedFiles}}{{$.Dir}}/{{println .}}{{end}}{{end}}`
	output, err := exec.Command("go", "list", "-e", "-deps", "-tags=faketime,squall", "-f", format, pkg).Output()
	if err != nil {
		return nil, fmt.Errorf("cannot list the sources of %s: %w", pkg, err)
	}
	paths := strings.FieldsFunc(string(output), func(r rune) bool { return r == '\n' })
	for _, path := range paths {
		// The cache records the attempt even if it fails.
		if file, err := os.Open(path); err == nil {
			file.Close()
		}
	}
	return paths, nil
}

// A Result is the verdict of one run.
type Result struct {
	// Passed is set if no check failed and the run was conclusive.
	Passed bool
	// Failed is set if a check found a violation.
	Failed bool
	// Output is the output of "squall run", which explains a failure and says how to reproduce it.
	Output string
}

// Run runs one seed of a scenario, which is a built-in name or a path. The flags are passed to
// "squall run", for example "--set", "cluster.nodes=3". It ends the test if the run cannot be started.
func (p *Program) Run(t testing.TB, scenario string, seed uint64, flags ...string) Result {
	t.Helper()
	args := []string{"run", scenario, "--seed", fmt.Sprint(seed), "--sut", "exec:" + p.Path}
	run := exec.Command(p.squall, append(args, flags...)...)
	output, err := run.CombinedOutput()
	exit, exited := errors.AsType[*exec.ExitError](err)
	if err != nil && !(exited && slices.Contains([]int{exitInconclusive, exitNondeterministic, exitFailed}, exit.ExitCode())) {
		t.Fatalf("%s: %v\n%s", run, err, output)
	}
	return Result{Passed: err == nil, Failed: exited && exit.ExitCode() == exitFailed, Output: string(output)}
}

// notePattern matches an exemption or a note in the result of a run, with its continuation lines.
var notePattern = regexp.MustCompile(`(?m)^ +(exempt|note)  .*(\n {10}.*)*`)

// Check runs the seeds from 0 up to count, and ends the test at the first one that doesn't pass. It logs
// the exemptions and the notes of those runs, such as the one on active workarounds.
func (p *Program) Check(t testing.TB, scenario string, count uint64, flags ...string) {
	t.Helper()
	first, count, err := selectSeeds(count, os.Getenv)
	if err != nil {
		t.Fatal(err)
	}
	logged := map[string]bool{}
	for i := range count {
		result := p.Run(t, scenario, first+i, flags...)
		if !result.Passed {
			t.Fatalf("seed %d did not pass; to repeat it, run SQUALL_SEED=%[1]d go test -run '^%s$'\n%s", first+i, t.Name(), result.Output)
		}
		for _, note := range notePattern.FindAllString(result.Output, -1) {
			if !logged[note] {
				logged[note] = true
				t.Log(strings.Join(strings.Fields(note), " "))
			}
		}
	}
}

// selectSeeds returns the first seed and the number of seeds, after applying the environment variables.
func selectSeeds(requested uint64, getenv func(string) string) (first, count uint64, err error) {
	count = requested
	if text := getenv("SQUALL_SEED"); text != "" {
		if first, err = strconv.ParseUint(text, 0, 64); err != nil {
			return 0, 0, fmt.Errorf("SQUALL_SEED: expected a number, found %q", text)
		}
		count = 1
	}
	if text := getenv("SQUALL_SEEDS"); text != "" {
		if count, err = strconv.ParseUint(text, 10, 64); err != nil {
			return 0, 0, fmt.Errorf("SQUALL_SEEDS: expected a number, found %q", text)
		}
	}
	if count == 0 {
		return 0, 0, errors.New("a test needs at least one seed")
	}
	return first, count, nil
}
