//go:build go1.27 && linux && amd64

package squallobserver

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// Whether -short skips a test.
const (
	short = false
	long  = true
)

// newModule returns the directory of a module that has the observer, as `squall init` leaves it.
func newModule(t *testing.T, goVersion string, requirements ...string) string {
	dir := t.TempDir()
	source, err := os.ReadFile("observer.go")
	check(t, err)
	check(t, os.Mkdir(filepath.Join(dir, "squallobserver"), 0o700))
	check(t, os.WriteFile(filepath.Join(dir, "squallobserver", "observer.go"), source, 0o600))

	module := "module program\ngo " + goVersion + "\nrequire (\n" + strings.Join(requirements, "\n") + "\n)\n"
	check(t, os.WriteFile(filepath.Join(dir, "go.mod"), []byte(module), 0o600))
	return dir
}

// build builds a package. The path of the temporary directory must not get into the binary, where it could
// change a schedule.
func build(t *testing.T, dir, pkg string) {
	output, err := exec.Command("go", "-C", dir, "build", "-mod=mod", "-trimpath", pkg).CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, output)
	}
}

func TestObserverCompilesWithOldAndNewReleases(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped with -short")
	}
	for version, goVersion := range map[string]string{"v1.1.0": "1.12", "v1.3.11": "1.12", "v1.8.0": "1.25.0"} {
		t.Run(version, func(t *testing.T) {
			build(t, newModule(t, goVersion, "github.com/hashicorp/raft "+version), "./squallobserver")
		})
	}
}

// newService builds the service in testdata/server, and returns its directory. The settings and other
// keys are appended to its description.
func newService(t *testing.T, keys string) string {
	dir := newModule(t, "1.27", "github.com/hashicorp/raft v1.7.0", "github.com/hashicorp/raft-boltdb/v2 v2.3.0")
	check(t, os.CopyFS(dir, os.DirFS("testdata/server")))
	build(t, dir, ".")

	description, err := os.ReadFile("testdata/server/server.toml")
	check(t, err)
	check(t, os.WriteFile(filepath.Join(dir, "server.toml"), append(description, keys...), 0o600))
	return dir
}

// squall runs a command of Squall on the service in dir, and returns its output.
func squall(t *testing.T, dir string, arguments ...string) (string, error) {
	program, err := exec.LookPath(cmp.Or(os.Getenv("SQUALL"), "squall"))
	if err != nil {
		t.Fatalf("cannot find Squall; put it on the PATH or set SQUALL to its path: %v", err)
	}

	command := exec.Command(program, append(arguments, "--sut=server:server.toml")...)
	command.Dir = dir
	output, err := command.CombinedOutput()
	return string(output), err
}

// These select alternatives of the description's settings.
const (
	frequentSnapshots = "--set=node.snapshot-entries=2"
	noSnapshots       = "--set=node.snapshot-entries=4"
	pauses            = "--set=node.pauses=2"
)

// knownMiscount lists a bug in one field of a table.
const knownMiscount = "--known-failures=known-miscount.toml"

// TestServiceInSquall runs correct and incorrect variations of the service in testdata/server.
func TestServiceInSquall(t *testing.T) {
	tests := []struct {
		variations, scenario string
		flags                []string
		output               string
		isLong               bool
	}{
		{"correct", "changes.toml", []string{frequentSnapshots, pauses}, "PASS", short},
		{"correct", "lag.toml", []string{frequentSnapshots, pauses}, "PASS", long},
		{"correct", "recover-quorum", []string{frequentSnapshots}, "PASS", long},
		{"correct", "tasks", nil, "PASS", long},
		{"batches", "changes.toml", []string{frequentSnapshots, pauses}, "PASS", long},
		{"restores-slowly", "lag.toml", []string{frequentSnapshots}, "PASS", long},
		{"on-disk skips-applied", "lag.toml", []string{frequentSnapshots}, "PASS", long},

		// Without a snapshot, the library replays the whole log on top of the database.
		{"on-disk idempotent", "lag.toml", []string{noSnapshots}, "PASS", long},
		{"on-disk", "lag.toml", []string{noSnapshots}, "state-machine-safety/apply-mismatch", long},

		{"reads-clock", "lag.toml", nil, "state-machine-safety/apply-mismatch", long},
		{"omits-table", "lag.toml", []string{frequentSnapshots}, "snapshot-prefix/differs", long},
		{"omits-session", "tasks", nil, "snapshot-prefix/differs", long},
		{"merges-snapshot", "lag.toml", []string{frequentSnapshots}, "snapshot-prefix/differs", long},
		{"persists-live-state", "lag.toml", []string{frequentSnapshots, pauses}, "snapshot-prefix/differs", short},
		{"trusts-applied-index", "lag.toml", []string{pauses}, "linearizable/stale-read", long},

		{"tables", "lag.toml", []string{frequentSnapshots}, "PASS", long},
		{"tables miscounts loses-key", "lag.toml", []string{knownMiscount}, "FAIL  convergence/diverged#writes.Key", short},
	}

	// The variations are a setting, so that all tests share one trial.
	var variations []string
	for _, test := range tests {
		variations = append(variations, strconv.Quote(test.variations))
	}
	dir := newService(t, fmt.Sprintf("settings.variations = [%s]\n", strings.Join(variations, ", ")))

	for index, test := range tests {
		t.Run(test.variations+"/"+test.scenario, func(t *testing.T) {
			if test.isLong && testing.Short() {
				t.Skip("skipped with -short")
			}

			variation := fmt.Sprintf("--set=node.variations=%d", index+1)
			arguments := []string{"run", test.scenario, "--seed=1", "--no-verify", variation}
			output, err := squall(t, dir, append(arguments, test.flags...)...)
			if (err == nil) != (test.output == "PASS") || !strings.Contains(output, test.output) {
				t.Errorf("want %q, got %v:\n%s", test.output, err, output)
			}
		})
	}
}

// TestKnownFailures checks that the entries of known-failures.toml match the bugs of the libraries, and
// not a service's own bugs with the same symptoms.
func TestKnownFailures(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped with -short")
	}
	list, err := filepath.Abs("known-failures.toml")
	check(t, err)
	dir := newService(t, `tasks.burst.request = "PUT /burst/{burst}"
		settings.burst = [60, 20]
		settings.variations = ["correct", "rejects-gaps", "cannot-vote-after-snapshot"]`)

	sweep := func(t *testing.T, scenario string, seeds int, flags ...string) string {
		arguments := []string{"sweep", scenario, "--seed=1", fmt.Sprint("--seeds=", seeds), "--verify=none"}
		output, _ := squall(t, dir, slices.Concat(arguments, flags, []string{"--known-failures", list})...)
		return output
	}

	for _, test := range []struct {
		scenario string
		seeds    int
		flags    []string
		entries  []string
	}{
		{"stale-tail.toml", 8, nil, []string{"hashicorp-raft-205"}},
		{"stale-tail.toml", 20, []string{"--set=node.burst=2"}, []string{"hashicorp-raft-697"}},
		{"candidate.toml", 3, []string{frequentSnapshots}, []string{"hashicorp-raft-candidate-refuses-votes"}},
		{"torn.toml", 250, nil, []string{"torn-bbolt-file", "torn-bbolt-pages"}},
		{"read-error.toml", 200, []string{frequentSnapshots}, []string{
			"hashicorp-raft-hides-disk-error", "hashicorp-raft-skips-unreadable-snapshot", "bbolt-hides-read-error",
		}},
	} {
		t.Run(test.entries[0], func(t *testing.T) {
			output := sweep(t, test.scenario, test.seeds, test.flags...)
			for _, entry := range test.entries {
				if !strings.Contains(output, "known  "+entry+" (") {
					t.Errorf("%s has not matched:\n%s", entry, output)
				}
			}
		})
	}

	for _, test := range []struct{ scenario, variation, signature string }{
		{"behind.toml", "--set=node.variations=2", "liveness/not-converged"},
		{"lost-leader.toml", "--set=node.variations=3", "liveness/no-leader"},
	} {
		t.Run(test.scenario, func(t *testing.T) {
			// A snapshot of the last entry can rescue the node, so only some seeds fail.
			output := sweep(t, test.scenario, 12, test.variation, frequentSnapshots)
			if !strings.Contains(output, test.signature+" in ") || strings.Contains(output, "known  ") {
				t.Errorf("want a new failure with %s:\n%s", test.signature, output)
			}
		})
	}
}
