//go:build go1.27

package squallobserver

import (
	"io"
	"os"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"
)

func TestHiddenEntriesHaveThePrecedingState(t *testing.T) {
	testWithNode(t, func(t *testing.T, n *testNode) {
		n.start()
		n.commit(1, "noop a barrier b conf barrier")
		expectEvents(t, `recovered 0 "", apply 1 "", apply 2 "a", apply 3 "a", apply 4 "ab", apply 5 "ab", apply 6 "ab"`)
	})
}

func TestCompactedHiddenEntriesAreReported(t *testing.T) {
	testWithNode(t, func(t *testing.T, n *testNode) {
		n.config.TrailingLogs = 1
		n.start()
		n.commit(1, "a barrier barrier")
		check(t, n.Snapshot().Error())
		expectEvents(t, `recovered 0 "", apply 1 "a", apply 2 "a", apply 3 "a"`)
	})
}

// A blockedText doesn't apply anything until its gate is closed.
type blockedText struct {
	*text
	gate chan struct{}
}

func (s blockedText) Apply(entry *raft.Log) any {
	<-s.gate
	return s.text.Apply(entry)
}

func TestQueuedCommandIsNotReported(t *testing.T) {
	testWithNode(t, func(t *testing.T, n *testNode) {
		gate := make(chan struct{})
		n.fsm = blockedText{n.state, gate}
		n.start()
		n.commit(1, "noop a barrier")
		expectEvents(t, `recovered 0 "", apply 1 ""`)

		close(gate)
		expectEvents(t, `apply 2 "a", apply 3 "a"`)
	})
}

func TestDigestIsOptional(t *testing.T) {
	testWithNode(t, func(t *testing.T, n *testNode) {
		n.fsm = struct{ raft.FSM }{n.state}
		n.start()
		n.commit(1, "a")
		check(t, n.install(5, "abc"))
		expectEvents(t, `recovered 0, apply 1, snapshot_installed 5`)
	})
}

type batches struct{ state *text }

func (b batches) ApplyBatch(entries []*raft.Log) []any {
	b.state.calls = append(b.state.calls, "ApplyBatch")
	responses := make([]any, len(entries))
	for position, entry := range entries {
		if entry.Type == raft.LogCommand {
			responses[position] = b.state.Apply(entry)
		}
	}
	return responses
}

type configurations struct{ state *text }

func (c configurations) StoreConfiguration(uint64, raft.Configuration) {
	c.state.calls = append(c.state.calls, "StoreConfiguration")
	c.state.value += "+"
}

func TestOptionalInterfacesArePreserved(t *testing.T) {
	type (
		withBatches struct {
			*text
			batches
		}
		withConfigurations struct {
			*text
			configurations
		}
		withBoth struct {
			*text
			batches
			configurations
		}
	)
	const batched = `apply 1 "", apply 2, apply 3, apply 4, apply 5 "ab", apply 6 "ab"`

	for name, test := range map[string]struct {
		wrap          func(*text) raft.FSM
		calls, events string
	}{
		"neither": {
			wrap:   func(s *text) raft.FSM { return s },
			events: `apply 1 "", apply 2 "a", apply 3 "a", apply 4 "a", apply 5 "ab", apply 6 "ab"`,
		},
		"configurations": {
			wrap:   func(s *text) raft.FSM { return withConfigurations{s, configurations{s}} },
			calls:  "StoreConfiguration",
			events: `apply 1 "", apply 2 "a", apply 3 "a", apply 4 "a+", apply 5 "a+b", apply 6 "a+b"`,
		},
		"batches": {
			wrap:   func(s *text) raft.FSM { return withBatches{s, batches{s}} },
			calls:  "ApplyBatch",
			events: batched,
		},
		"both": {
			wrap:   func(s *text) raft.FSM { return withBoth{s, batches{s}, configurations{s}} },
			calls:  "ApplyBatch",
			events: batched,
		},
	} {
		t.Run(name, func(t *testing.T) {
			testWithNode(t, func(t *testing.T, n *testNode) {
				n.fsm = test.wrap(n.state)
				n.start()
				n.commit(1, "noop a barrier conf b barrier")
				expectEvents(t, `recovered 0 "", `+test.events)
				if calls := strings.Join(n.state.calls, " "); calls != test.calls {
					t.Errorf("the library called %q instead of %q", calls, test.calls)
				}

				_, stores := n.fsm.(raft.ConfigurationStore)
				wrapper := (&observer{fsm: n.fsm}).wrapFSM(n.config)
				if _, wrapperStores := wrapper.(raft.ConfigurationStore); wrapperStores != stores {
					t.Errorf("the wrapper is a ConfigurationStore: %v", wrapperStores)
				}
			})
		})
	}
}

func TestResponseReachesTheCaller(t *testing.T) {
	testWithNode(t, func(t *testing.T, n *testNode) {
		n.lead()
		future := n.Apply([]byte("a"), 0)
		check(t, future.Error())
		if future.Response() != "a" {
			t.Errorf("the response is %v", future.Response())
		}
	})
}

func TestStartFallsBackOnAnOlderSnapshot(t *testing.T) {
	testWithNode(t, func(t *testing.T, n *testNode) {
		n.saveSnapshot(2, "ab")
		n.saveSnapshot(3, "corrupt")
		check(t, n.logs.StoreLogs(logEntries(1, 1, "a b c d")))
		n.start()
		n.commit(3, "c d")
		expectEvents(t, `recovered 2 "ab", apply 3 "abc", apply 4 "abcd"`)
	})
}

func TestStateOnDiskIsComparedFromTheEndOfTheReplay(t *testing.T) {
	testWithNode(t, func(t *testing.T, n *testNode) {
		n.config.NoSnapshotRestoreOnStart = true
		n.saveSnapshot(1, "a")
		check(t, n.logs.StoreLogs(logEntries(1, 1, "a b c barrier")))
		n.state.value = "abc"
		n.start()
		n.commit(2, "b c barrier")
		expectEvents(t, `recovered 1, apply 2, apply 3, apply 4 "abcbc"`)
	})
}

func TestStateOnDiskIsComparedAtOnceWithoutAReplay(t *testing.T) {
	testWithNode(t, func(t *testing.T, n *testNode) {
		n.config.NoSnapshotRestoreOnStart = true
		n.saveSnapshot(2, "ab")
		n.state.value = "a"
		n.start()
		expectEvents(t, `recovered 2 "a"`)
	})
}

func TestInstalledSnapshotEndsTheReplay(t *testing.T) {
	testWithNode(t, func(t *testing.T, n *testNode) {
		check(t, n.logs.StoreLogs(logEntries(1, 1, "a b c")))
		n.start()
		check(t, n.install(2, "ab"))
		expectEvents(t, `recovered 0, snapshot_installed 2 "ab"`)
	})
}

func TestOlderSnapshotIsReportedWithItsOwnIndex(t *testing.T) {
	testWithNode(t, func(t *testing.T, n *testNode) {
		n.saveSnapshot(5, "abcde")
		n.start()
		check(t, n.install(2, "ab"))
		expectEvents(t, `recovered 5 "abcde", snapshot_installed 2 "ab"`)
	})
}

// The library lowers its applied index only after Restore has returned.
func TestCompactedEntryIsNotTakenForHiddenAfterARollback(t *testing.T) {
	logs := raft.NewInmemStore()
	check(t, logs.StoreLogs(logEntries(9, 1, "a")))
	o := &observer{logs: logs, replaced: 5}
	if o.isHidden(5) || !o.isHidden(6) {
		t.Errorf("entry 5 is hidden: %v; entry 6 is hidden: %v", o.isHidden(5), o.isHidden(6))
	}
}

func TestFailedRestoreIsNotReported(t *testing.T) {
	testWithNode(t, func(t *testing.T, n *testNode) {
		n.start()
		if n.install(5, "corrupt") == nil {
			t.Error("the error didn't reach the leader")
		}
		n.commit(1, "a")
		expectEvents(t, `recovered 0 "", apply 1 "a"`)
	})
}

// A typedStore has its own type of reader, which can't be a map's key.
type typedStore struct{ raft.SnapshotStore }

type typedReader struct {
	io.ReadCloser
	_ []byte
}

func (s typedStore) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	meta, source, err := s.SnapshotStore.Open(id)
	return meta, typedReader{ReadCloser: source}, err
}

// A castingText needs the reader of a typedStore, and doesn't restore it until its gate is closed.
type castingText blockedText

func (s castingText) Restore(source io.ReadCloser) error {
	<-s.gate
	return s.text.Restore(source.(raft.ReadCloserWrapper).WrappedReadCloser().(typedReader))
}

func TestRestoreGetsItsOwnReaderAndIndexWhileAnotherSnapshotIsOpened(t *testing.T) {
	testWithNode(t, func(t *testing.T, n *testNode) {
		gate := make(chan struct{})
		n.fsm = castingText{n.state, gate}
		n.snapshots = typedStore{n.snapshots}
		n.start()
		n.commit(1, "a")
		older := n.Snapshot()
		check(t, older.Error())

		go n.install(5, "abc")
		synctest.Wait()
		_, source, err := older.Open()
		check(t, err)
		check(t, source.Close())
		close(gate)
		expectEvents(t, `recovered 0 "", apply 1 "a", snapshot_installed 5 "abc"`)
	})
}

func TestRestoreByTheUserLeavesAGap(t *testing.T) {
	testWithNode(t, func(t *testing.T, n *testNode) {
		n.lead()
		expectEvents(t, `recovered 0 "", apply 1 "", apply 2 ""`)

		meta := &raft.SnapshotMeta{Version: raft.SnapshotVersionMax, Index: 9, Size: 6}
		check(t, n.Restore(meta, strings.NewReader("backup"), 0))
		expectEvents(t, `snapshot_installed 10 "backup", apply 11 "backup"`)
	})
}

func TestRecoveredClusterStartsFromItsNewSnapshot(t *testing.T) {
	testWithNode(t, func(t *testing.T, n *testNode) {
		check(t, n.logs.StoreLogs(logEntries(1, 1, "a b")))
		check(t, n.logs.SetUint64([]byte("CurrentTerm"), 1))
		_, transport := raft.NewInmemTransport("node")
		check(t, raft.RecoverCluster(n.config, n.fsm, n.logs, n.logs, n.snapshots, transport, soleVoter))
		n.start()
		<-n.LeaderCh()
		expectEvents(t, `recovered 2 "ab", apply 3 "ab"`)
	})
}

func TestReplacedNodeReportsNothingMore(t *testing.T) {
	testWithNode(t, func(t *testing.T, old *testNode) {
		gate := make(chan struct{})
		old.fsm = blockedText{old.state, gate}
		old.start()
		old.commit(1, "a")
		old.Shutdown()

		newNode(t).start()
		close(gate)
		expectEvents(t, `recovered 0 "", recovered 0 ""`)
	})
}

func TestNodeThatIsOnlyInspectedReportsNothing(t *testing.T) {
	testWithNode(t, func(t *testing.T, n *testNode) {
		n.start()
		check(t, n.GetConfiguration().Error())
		n.stop()
		n.start()
		expectEvents(t, `recovered 0 ""`)
	})
}

func TestSecondRunningNodeIsAnError(t *testing.T) {
	testWithNode(t, func(t *testing.T, n *testNode) {
		n.start()
		newNode(t).start()
		if events := takeEvents(t); !strings.HasPrefix(events, "error: the process runs two Raft nodes") {
			t.Errorf("the events are %s", events)
		}
	})
}

func TestOnlyTheSelectedGroupIsObserved(t *testing.T) {
	testWithNode(t, func(t *testing.T, meta *testNode) {
		meta.startGroup("meta")
		meta.commit(1, "a")
		shard := newNode(t)
		shard.startGroup("shard")
		shard.commit(1, "b")
		expectEvents(t, `recovered 0 "", apply 1 "b"`)
	}, "SQUALL_RAFT_GROUP", "shard")
}

func TestInvalidSettingIsAnError(t *testing.T) {
	for _, name := range []string{"SQUALL_SNAPSHOT_ENTRIES", "SQUALL_PAUSES"} {
		t.Run(name, func(t *testing.T) {
			testWithNode(t, func(t *testing.T, n *testNode) {
				n.start()
				if events := takeEvents(t); !strings.HasPrefix(events, "error: "+name) {
					t.Errorf("the events are %s", events)
				}
			}, name, "0")
		})
	}
}

func TestSettingsHaveNoEffectOutsideSquall(t *testing.T) {
	testWithNode(t, func(t *testing.T, n *testNode) {
		check(t, os.Unsetenv("SQUALL_RAFT_EVENTS"))
		n.start()
		n.commit(1, "a")
		if n.state.value != "a" || n.ReloadableConfig().SnapshotThreshold != n.config.SnapshotThreshold {
			t.Errorf("the state is %q, and the configuration %+v", n.state.value, n.ReloadableConfig())
		}
	}, "SQUALL_SNAPSHOT_ENTRIES", "5", "SQUALL_PAUSES", "on")
}
