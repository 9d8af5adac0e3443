//go:build go1.27 && linux && amd64

package observer

import (
	"cmp"
	"os"
	"os/exec"
	"strings"
	"testing"
)

// Squall's exit codes.
const (
	passed     = 0
	setupError = 2
	failed     = 100
)

// Whether -short skips a test.
const (
	short = false
	long  = true
)

// TestLoopsInSquall runs correct and incorrect variants of the loop in testdata/server.
func TestLoopsInSquall(t *testing.T) {
	squall, err := exec.LookPath(cmp.Or(os.Getenv("SQUALL"), "squall"))
	if err != nil {
		t.Fatalf("cannot find Squall; put it on the PATH or set SQUALL to its path: %v", err)
	}

	for _, test := range []struct {
		release                release
		tag, variant, scenario string
		exitCode               int
		output                 string
		isLong                 bool
	}{
		{release35, "convention", "correct", "one-voter", passed, "PASS", short},
		{release35, "convention", "correct", "partition", passed, "PASS", long},
		{release36, "convention", "correct", "power-failure", passed, "PASS", long},
		{release37, "convention", "correct", "partition", passed, "PASS", short},
		{release37, "calls", "appends-before-saving", "power-failure", passed, "PASS", long},
		{release37, "convention", "restores-slowly", "two-snapshots.toml", passed, "PASS", short},
		{release35, "convention", "restores-slowly", "two-snapshots.toml", passed, "PASS", long},

		// The same loop is wrong in 3.5, where a sole voter commits an entry before it is saved.
		{release36, "convention", "applies-before-saving", "one-voter", passed, "PASS", long},
		{release35, "convention", "applies-before-saving", "one-voter", failed, "apply-order/uncommitted", long},

		{release37, "convention", "sends-before-saving", "leader-crash", failed, "election-quorum/not-durable", long},
		{release37, "convention", "forgets-vote", "graceful-stop", failed, "vote-persistence/forgotten", short},
		{release36, "convention", "never-syncs", "power-failure", failed, "spec/sync-skipped", long},
		{release36, "convention", "diverges", "leader-crash", failed, "state-machine-safety", long},

		// One of the two bugs is a known failure.
		{release37, "convention", "tables", "leader-crash", passed, "PASS", long},
		{release37, "convention", "tables-with-two-bugs", "leader-crash", failed, "FAIL  convergence/diverged#writes.Key", long},

		{release37, "convention", "appends-only-entries", "leader-crash", setupError, "SquallPersisted", short},
		{release37, "calls", "appends-only-entries", "leader-crash", passed, "PASS", long},
	} {
		t.Run(strings.Join([]string{test.release.version, test.tag, test.variant, test.scenario}, "/"), func(t *testing.T) {
			if test.isLong && testing.Short() {
				t.Skip("skipped with -short")
			}
			t.Parallel()
			dir := newModule(t, "server", test.release)
			build(t, dir, "-tags="+test.tag)
			writeFile(t, dir, "server.toml", strings.Replace(readFile(t, dir, "server.toml"), "VARIANT", test.variant, 1))

			run := exec.Command(squall, "run", test.scenario, "--seed=1", "--no-verify", "--sut=server:server.toml",
				"--known-failures=known-failures.toml")
			run.Dir = dir
			output, err := run.CombinedOutput()
			if run.ProcessState.ExitCode() != test.exitCode || !strings.Contains(string(output), test.output) {
				t.Errorf("want exit code %d and %q, got %v:\n%s", test.exitCode, test.output, err, output)
			}
		})
	}
}
