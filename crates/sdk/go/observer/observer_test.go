//go:build go1.27

package observer

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// A release is a version of the library.
type release struct{ path, version string }

var (
	release35 = release{"go.etcd.io/etcd/raft/v3", "v3.5.21"}
	release36 = release{"go.etcd.io/raft/v3", "v3.6.0"}
	release37 = release{"go.etcd.io/raft/v3", "v3.7.0"}
	releases  = []release{release35, release36, release37}
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func mustRunGo(t *testing.T, dir string, args ...string) string {
	t.Helper()
	output, err := runGo(dir, args...)
	check(t, err)
	return strings.TrimSpace(string(output))
}

func readFile(t *testing.T, path ...string) string {
	t.Helper()
	contents, err := os.ReadFile(filepath.Join(path...))
	check(t, err)
	return string(contents)
}

func writeFile(t *testing.T, dir, name, contents string) {
	t.Helper()
	check(t, os.WriteFile(filepath.Join(dir, name), []byte(contents), 0o600))
}

// newModule copies a program from testdata into a new module that uses the release, and returns its
// directory.
func newModule(t *testing.T, program string, r release) string {
	t.Helper()
	dir := t.TempDir()
	files, err := os.ReadDir(filepath.Join("testdata", program))
	check(t, err)
	for _, file := range files {
		source := readFile(t, "testdata", program, file.Name())
		writeFile(t, dir, file.Name(), strings.ReplaceAll(source, release37.path, r.path))
	}

	writeFile(t, dir, "go.mod", fmt.Sprintf("module program\n\ngo 1.27\n\nrequire %s %s\n", r.path, r.version))
	mustRunGo(t, dir, "list", "-mod=mod", "-deps")
	return dir
}

// build builds the module in dir with the observer, and returns the program's path. That of
// the temporary directory must not get into the binary, where it could change a schedule.
func build(t *testing.T, dir string, flags ...string) string {
	t.Helper()
	_, err := Build(dir, append([]string{"-trimpath", "-o", "program"}, flags...)...)
	check(t, err)
	return filepath.Join(dir, "program")
}

func checkObserved(t *testing.T, program string) {
	t.Helper()
	if events := runScript(t, program, nil, "start"); !strings.Contains(events, "recovered") {
		t.Errorf("the program reported no recovery:\n%s", events)
	}
}

func TestModuleIsNotModified(t *testing.T) {
	dir := newModule(t, "script", release36)
	before := readFile(t, dir, "go.mod") + readFile(t, dir, "go.sum")
	checkObserved(t, build(t, dir))
	if after := readFile(t, dir, "go.mod") + readFile(t, dir, "go.sum"); after != before {
		t.Errorf("go.mod and go.sum changed from\n%s\nto\n%s", before, after)
	}
}

// A different binary would have different schedules, so a saved case would no longer replay.
func TestBuildIsReproducible(t *testing.T) {
	dir := newModule(t, "script", release36)
	first := readFile(t, build(t, dir))
	if readFile(t, build(t, newModule(t, "script", release36))) != first {
		t.Error("two builds of the same program differ")
	}
}

func TestLibraryIsFoundInEveryLayout(t *testing.T) {
	t.Run("vendored", func(t *testing.T) {
		dir := newModule(t, "script", release36)
		mustRunGo(t, dir, "mod", "vendor")
		checkObserved(t, build(t, dir))
	})
	t.Run("workspace", func(t *testing.T) {
		dir := newModule(t, "script", release36)
		mustRunGo(t, dir, "work", "init", ".")
		checkObserved(t, build(t, dir))
	})
	t.Run("modfile", func(t *testing.T) {
		dir := newModule(t, "script", release36)
		check(t, os.Rename(filepath.Join(dir, "go.mod"), filepath.Join(dir, "other.mod")))
		check(t, os.Rename(filepath.Join(dir, "go.sum"), filepath.Join(dir, "other.sum")))
		writeFile(t, dir, "go.mod", "module program\n")
		checkObserved(t, build(t, dir, "-modfile", "other.mod"))
	})
	t.Run("replaced by another series", func(t *testing.T) {
		dir := newModule(t, "script", release36)
		mustRunGo(t, dir, "mod", "edit", "-replace", release36.path+"="+release37.path+"@"+release37.version)
		mustRunGo(t, dir, "list", "-mod=mod", "-deps")
		checkObserved(t, build(t, dir))
	})
	t.Run("fork", func(t *testing.T) {
		dir := newModule(t, "script", release36)
		fork(t, dir)
		checkObserved(t, build(t, dir))
	})
}

// fork makes the module in dir use a local copy of the library, and returns the copy's directory.
func fork(t *testing.T, dir string) string {
	t.Helper()
	original := mustRunGo(t, dir, "list", "-f", "{{.Dir}}", release36.path)
	copied := filepath.Join(dir, "fork")
	check(t, os.CopyFS(copied, os.DirFS(original)))
	mustRunGo(t, dir, "mod", "edit", "-replace", release36.path+"=./fork")
	return copied
}

func TestForkThatLacksAHookIsRefused(t *testing.T) {
	dir := newModule(t, "script", release36)
	library := fork(t, dir)
	writeFile(t, library, "raft.go", strings.ReplaceAll(readFile(t, library, "raft.go"), "switchToConfig", "adopt"))

	_, err := Build(dir, "-o", "program")
	if err == nil || !strings.Contains(err.Error(), "switchToConfig") {
		t.Errorf("got %v", err)
	}
}

func TestOtherVersionsAreRefused(t *testing.T) {
	for _, test := range []struct {
		imports []release
		want    string
	}{
		{nil, "imports no supported version"},
		{[]release{{"go.etcd.io/etcd/raft", "v3.3.27+incompatible"}}, "imports no supported version"},
		{[]release{{release35.path, "v3.6.0-alpha.0"}}, "uses go.etcd.io/etcd/raft/v3 v3.6.0-alpha.0, but"},
		{[]release{{release37.path, "v3.0.0-20230805183326-89c97ed7f982"}}, "uses go.etcd.io/raft/v3 v3.0.0-"},
		{[]release{{release37.path, "v3.70.0"}}, "uses go.etcd.io/raft/v3 v3.70.0, but"},
		{[]release{{release37.path, ""}}, "without a version"},
		{[]release{release35, release37}, "imports both"},
	} {
		packages := make([]goPackage, len(test.imports))
		for i, r := range test.imports {
			packages[i].ImportPath = r.path
			packages[i].Module.Version = r.version
		}
		if _, _, err := findLibrary(packages); err == nil || !strings.Contains(err.Error(), test.want) {
			t.Errorf("%v: got %v, want %q", test.imports, err, test.want)
		}
	}
}

func TestCallersOverlayIsRefused(t *testing.T) {
	if _, err := Build(".", "-overlay=mine.json"); err == nil || !strings.Contains(err.Error(), "cannot use -overlay") {
		t.Errorf("got %v", err)
	}
}

func TestCallsDoNothingOutsideSquallOrInAnOrdinaryBuild(t *testing.T) {
	commands := []string{"group a", "start", `bootstrap [{"ID":10}]`, "ready", "persisted", "append", "applied 1", "advance"}
	dir := newModule(t, "script", release37)

	output, err := exec.Command(build(t, dir, "-tags=calls"), commands...).CombinedOutput()
	if err != nil || len(bytes.TrimSpace(output)) > 0 {
		t.Errorf("the observed build failed outside Squall: %v\n%s", err, output)
	}

	mustRunGo(t, dir, "build", "-trimpath", "-tags=calls", "-o", "ordinary")
	want := "> " + strings.Join(commands, "\n> ")
	if got := runScript(t, filepath.Join(dir, "ordinary"), nil, commands...); got != want {
		t.Errorf("the ordinary build reported events:\n%s", got)
	}
}
