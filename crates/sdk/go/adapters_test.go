//go:build go1.27

package squall_test

import (
	"os"
	"strings"
	"testing"

	"squall/squalltest"
)

// slowClients keeps the runs short.
const slowClients = "--set=workload.pace={closed={think='80ms'}}"

func build(t *testing.T, pkg string) *squalltest.Program {
	t.Helper()
	if os.Getenv("SQUALL") == "" {
		t.Skip("set SQUALL to the path of the squall executable")
	}
	return squalltest.Build(t, pkg)
}

// find runs seeds until one fails with the injected bug and passes without it.
func find(t *testing.T, program *squalltest.Program, scenario, bug string, flags ...string) {
	t.Helper()
	flags = append(flags, "--trace=none", "--no-verify", "--stop-on-violation", "--quiet")
	for seed := range uint64(20) {
		result := program.Run(t, scenario, seed, append(flags, "--inject-bug="+bug)...)
		if result.Failed && program.Run(t, scenario, seed, flags...).Passed {
			verdict, _, _ := strings.Cut(result.Output, "\n")
			t.Logf("%s: seed %d: %s", bug, seed, verdict)
			return
		}
	}
	t.Errorf("no seed of %s finds %s", scenario, bug)
}

func TestHashicorp(t *testing.T) {
	program := build(t, "./examples/kv")
	// The bug only shows if a follower installs a snapshot, so the workarounds must not prevent that.
	find(t, program, "snapshot-storm", "merge-on-restore", slowClients, "--set=limits.duration=3s")

	result := program.Run(t, "steady", 0, "--inject-bug=keep-last-deleted", "--set=node.snapshot-every=60", "--set=limits.duration=1s", "--no-verify")
	if output := strings.Join(strings.Fields(result.Output), " "); !strings.Contains(output, "after LogStore.DeleteRange(1, ") {
		t.Errorf("the failure doesn't name the method at fault:\n%s", result.Output)
	}
}

func TestBrokenCallbackIsReportedInsteadOfTheLibrarysReaction(t *testing.T) {
	const scenario = "testdata/callbacks/snapshots.toml"
	program := build(t, "./testdata/callbacks")
	program.Check(t, scenario, 1)

	for bug, want := range map[string]string{
		"no-responses":  "FSM.ApplyBatch returned 0 responses",
		"no-snapshot":   "FSM.Snapshot returned neither",
		"cancelled":     "Persist reported success although its snapshot was cancelled",
		"ignored-error": "Persist reported success although SnapshotSink.Close had failed",
	} {
		result := program.Run(t, scenario, 0, "--inject-bug="+bug, "--no-verify")
		if output := strings.Join(strings.Fields(result.Output), " "); !result.Failed || !strings.Contains(output, want) {
			t.Errorf("%s: the failure doesn't name the callback:\n%s", bug, result.Output)
		}
	}
}

func TestStaleReadsPassOnlyIfDeclared(t *testing.T) {
	program := build(t, "./testdata/localreads")
	flags := []string{"--set=node.snapshot-every=0", "--set=limits.duration=1s", "--no-verify"}

	result := program.Run(t, "steady", 0, append(flags, "--inject-bug=undeclared")...)
	if !result.Failed || !strings.Contains(result.Output, "linearizable/") {
		t.Errorf("the undeclared stale reads were not reported:\n%s", result.Output)
	}

	result = program.Run(t, "steady", 0, flags...)
	if !result.Passed || !strings.Contains(result.Output, "stale-reads") {
		t.Errorf("the declared stale reads were not exempt:\n%s", result.Output)
	}
}

func TestHashicorpHandlesDiskErrorsItself(t *testing.T) {
	build(t, "./examples/kv").Check(t, "testdata/failed-append.toml", 1)
}

func TestHashicorpSnapshotReadFails(t *testing.T) {
	build(t, "./examples/kv").Check(t, "testdata/failed-restore.toml", 1)
}

func TestHashicorpPreVoteIsNoCandidacy(t *testing.T) {
	build(t, "./examples/kv").Check(t, "testdata/stale-pre-voter.toml", 1)
}

func TestCustomModel(t *testing.T) {
	program := build(t, "./examples/max")
	program.Check(t, "steady", 1, slowClients, "--set=limits.duration=1s")
	find(t, program, "steady", "keep-latest", slowClients, "--set=limits.duration=1s")
}

func TestInjectedBugsAreFound(t *testing.T) {
	if testing.Short() {
		t.Skip("this test runs many seeds")
	}
	program := build(t, "./examples/kv")
	for _, bug := range []struct{ id, scenario string }{
		{"no-fsync", "recovery-times"},
		{"forget-vote", "crashes"},
		{"lose-last-entry", "crashes"},
		{"no-dir-sync", "crashes"},
		{"merge-on-restore", "chaos"},
	} {
		t.Run(bug.id, func(t *testing.T) {
			find(t, program, bug.scenario, bug.id, slowClients, "--set=limits.duration=6s", "--set=node.snapshot-every=20", "--set=node.catch-up-entries=5")
		})
	}
	t.Run("shared-snapshot", func(t *testing.T) {
		// An entry must be applied while a snapshot waits for the main loop, which needs a busy, slow disk.
		find(t, program, "crashes", "shared-snapshot", "--set=workload.pace.closed.think=10ms", "--set=disk.sync=10ms",
			"--set=limits.duration=6s", "--set=node.snapshot-every=5", "--set=node.catch-up-entries=1000")
	})
}
