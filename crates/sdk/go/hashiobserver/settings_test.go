//go:build go1.27

package squallobserver

import (
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

func TestSnapshotsBecomeFrequentUnlessTheyAreDisabled(t *testing.T) {
	const frequent = 505 * time.Millisecond
	const day = 24 * time.Hour
	type limits struct {
		threshold uint64
		interval  time.Duration
		trailing  uint64
	}

	for name, test := range map[string]struct {
		given, want limits
		discards    bool
	}{
		"rare":                {given: limits{1_000_000, day, 10240}, want: limits{20, frequent, 6}},
		"frequent":            {given: limits{3, time.Second / 10, 2}, want: limits{3, time.Second / 10, 2}},
		"endless threshold":   {given: limits{math.MaxInt32, day, 99}, want: limits{math.MaxInt32, day, 99}},
		"endless interval":    {given: limits{99, 365 * day, 99}, want: limits{99, 365 * day, 99}},
		"endless log":         {given: limits{99, day, math.MaxUint64}, want: limits{20, frequent, math.MaxUint64}},
		"discarded snapshots": {given: limits{99, day, 99}, want: limits{99, day, 99}, discards: true},
	} {
		t.Run(name, func(t *testing.T) {
			testWithNode(t, func(t *testing.T, n *testNode) {
				n.config.SnapshotThreshold = test.given.threshold
				n.config.SnapshotInterval = test.given.interval
				n.config.TrailingLogs = test.given.trailing
				if test.discards {
					n.snapshots = raft.NewDiscardSnapshotStore()
				}
				before := *n.config
				n.start()
				settle()

				config := n.ReloadableConfig()
				if got := (limits{config.SnapshotThreshold, config.SnapshotInterval, config.TrailingLogs}); got != test.want {
					t.Errorf("the node uses %+v instead of %+v", got, test.want)
				}
				if *n.config != before {
					t.Error("the caller's configuration has changed")
				}
			}, "SQUALL_SNAPSHOT_ENTRIES", "20")
		})
	}
}

func TestSnapshotsStayFrequentAfterAReload(t *testing.T) {
	testWithNode(t, func(t *testing.T, n *testNode) {
		n.start()
		config := n.ReloadableConfig()
		config.SnapshotThreshold = 8192
		config.SnapshotInterval = time.Hour
		config.ElectionTimeout = 7 * time.Second
		check(t, n.ReloadConfig(config))

		// This makes the library wait for the new interval.
		n.Snapshot()
		settle()

		n.commit(1, "a b c")
		settle()
		if index := n.Stats()["last_snapshot_index"]; index != "3" {
			t.Errorf("the last snapshot is at index %s", index)
		}
		if n.ReloadableConfig().ElectionTimeout != config.ElectionTimeout {
			t.Error("the rest of the application's configuration was lost")
		}
	}, "SQUALL_SNAPSHOT_ENTRIES", "2")
}

func expectState(n *testNode, want string) {
	n.t.Helper()
	synctest.Wait()
	if n.state.value != want {
		n.t.Errorf("the state is %q instead of %q", n.state.value, want)
	}
}

func TestApplyPausesOnceForEachLeader(t *testing.T) {
	testWithNode(t, func(t *testing.T, n *testNode) {
		pause := n.config.HeartbeatTimeout / 2
		n.start()

		// A replay of several terms pauses only once.
		n.term = 2
		n.commitEntries(append(logEntries(1, 1, "a"), logEntries(2, 2, "b")...))
		expectState(n, "")
		time.Sleep(pause)
		expectState(n, "ab")

		// The first entry under a new leader may be from an earlier term.
		n.term = 3
		n.commitEntries(logEntries(3, 2, "c"))
		expectState(n, "ab")
		time.Sleep(pause)
		n.commit(4, "d")
		expectState(n, "abcd")
	}, "SQUALL_PAUSES", "on")
}

func TestPersistPausesOnlyIfAsked(t *testing.T) {
	for pauses, want := range map[string]time.Duration{"on": 500 * time.Millisecond, "off": 0} {
		t.Run(pauses, func(t *testing.T) {
			testWithNode(t, func(t *testing.T, n *testNode) {
				n.start()
				n.commit(1, "a")
				settle()

				start := time.Now()
				check(t, n.Snapshot().Error())
				if took := time.Since(start); took != want {
					t.Errorf("the snapshot took %v instead of %v", took, want)
				}
			}, "SQUALL_PAUSES", pauses)
		})
	}
}
