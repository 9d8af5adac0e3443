//go:build go1.27

// The virtual clock of synctest needs the timers of Go 1.23, which the module's go line turns off.
//
//go:debug asynctimerchan=0

package squallobserver

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// A text is a state machine that appends each command to a string.
type text struct {
	value string
	// calls lists the optional methods that the library has called.
	calls []string
}

// statesByDigest lets a test show a digest as the state that it stands for.
var statesByDigest sync.Map

func (s *text) SquallState(uint64) []byte {
	state := []byte(s.value)
	statesByDigest.Store(crc32.ChecksumIEEE(state), s.value)
	return state
}

func (s *text) Apply(entry *raft.Log) any {
	s.value += string(entry.Data)
	return s.value
}

func (s *text) Snapshot() (raft.FSMSnapshot, error) { return savedText(s.value), nil }

func (s *text) Restore(source io.ReadCloser) error {
	contents, err := io.ReadAll(source)
	if err != nil || string(contents) == "corrupt" {
		return errors.New("cannot decode the snapshot")
	}
	s.value = string(contents)
	return nil
}

type savedText string

func (s savedText) Persist(sink raft.SnapshotSink) error {
	_, err := io.WriteString(sink, string(s))
	return err
}

func (savedText) Release() {}

// A testNode is an observed node. A test plays its leader, unless it has made the node the sole voter.
type testNode struct {
	*raft.Raft
	t         *testing.T
	config    *raft.Config
	state     *text
	fsm       raft.FSM
	logs      *raft.InmemStore
	snapshots raft.SnapshotStore
	leader    *raft.InmemTransport
	// term is the term in which the test leads.
	term uint64
}

// testWithNode runs a test on a virtual clock, with a node that has yet to start. The env has the names
// and values of variables.
func testWithNode(t *testing.T, test func(*testing.T, *testNode), env ...string) {
	events := filepath.Join(t.TempDir(), "events")
	check(t, os.WriteFile(events, nil, 0o600))
	t.Setenv("SQUALL_RAFT_EVENTS", events)
	for pair := range slices.Chunk(env, 2) {
		t.Setenv(pair[0], pair[1])
	}

	synctest.Test(t, func(t *testing.T) {
		test(t, newNode(t))
	})
}

func newNode(t *testing.T) *testNode {
	config := raft.DefaultConfig()
	config.LocalID = "node"
	config.LogOutput = io.Discard
	snapshots, err := raft.NewFileSnapshotStore(t.TempDir(), 10, io.Discard)
	check(t, err)

	state := &text{}
	n := &testNode{t: t, config: config, state: state, fsm: state, logs: raft.NewInmemStore(), snapshots: snapshots, term: 1}
	t.Cleanup(func() {
		if n.Raft != nil {
			n.stop()
		}
		settle()
	})
	return n
}

func (n *testNode) start() { n.startGroup("") }

func (n *testNode) startGroup(name string) {
	_, transport := raft.NewInmemTransport("node")
	_, n.leader = raft.NewInmemTransport("leader")
	n.leader.Connect("node", transport)

	var err error
	n.Raft, err = NewGroup(name, n.config, n.fsm, n.logs, n.logs, n.snapshots, transport)
	check(n.t, err)
}

var soleVoter = raft.Configuration{Servers: []raft.Server{{ID: "node", Address: "node"}}}

// lead starts the node as the sole voter. Its log then has a configuration and a no-op.
func (n *testNode) lead() {
	n.start()
	check(n.t, n.BootstrapCluster(soleVoter).Error())
	<-n.LeaderCh()
}

func (n *testNode) stop() { check(n.t, n.Shutdown().Error()) }

// settle gives the observer's goroutine time to run.
func settle() { time.Sleep(3 * time.Second) }

var leaderHeader = raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte("leader"), Addr: []byte("leader")}

// logEntries returns the entries from index first. A word other than "noop", "barrier" and "conf" is a command.
func logEntries(first, term uint64, words string) []*raft.Log {
	types := map[string]raft.LogType{"noop": raft.LogNoop, "barrier": raft.LogBarrier, "conf": raft.LogConfiguration}
	var entries []*raft.Log
	for offset, word := range strings.Fields(words) {
		entry := &raft.Log{Index: first + uint64(offset), Term: term, Type: types[word], Data: []byte(word)}
		if entry.Type == raft.LogConfiguration {
			entry.Data = raft.EncodeConfiguration(raft.Configuration{})
		}
		entries = append(entries, entry)
	}
	return entries
}

// commit sends the node committed entries, and waits until it is idle.
func (n *testNode) commit(first uint64, words string) {
	n.commitEntries(logEntries(first, n.term, words))
}

func (n *testNode) commitEntries(entries []*raft.Log) {
	last := entries[len(entries)-1].Index
	request := &raft.AppendEntriesRequest{RPCHeader: leaderHeader, Term: n.term, Entries: entries, LeaderCommitIndex: last}
	check(n.t, n.leader.AppendEntries("node", "node", request, &raft.AppendEntriesResponse{}))
	synctest.Wait()
}

// install sends the node a snapshot.
func (n *testNode) install(index uint64, state string) error {
	request := &raft.InstallSnapshotRequest{
		RPCHeader:       leaderHeader,
		SnapshotVersion: raft.SnapshotVersionMax,
		Term:            n.term,
		LastLogIndex:    index,
		LastLogTerm:     n.term,
		Configuration:   raft.EncodeConfiguration(raft.Configuration{}),
		Size:            int64(len(state)),
	}
	return n.leader.InstallSnapshot("node", "node", request, &raft.InstallSnapshotResponse{}, strings.NewReader(state))
}

// saveSnapshot adds a snapshot to the store of a node that isn't running.
func (n *testNode) saveSnapshot(index uint64, state string) {
	_, transport := raft.NewInmemTransport("")
	sink, err := n.snapshots.Create(raft.SnapshotVersionMax, index, 1, raft.Configuration{}, 0, transport)
	check(n.t, err)
	check(n.t, savedText(state).Persist(sink))
	check(n.t, sink.Close())
}

// takeEvents returns the events since its last call, as in `apply 3 "ab", apply 4`.
func takeEvents(t *testing.T) string {
	path := os.Getenv("SQUALL_RAFT_EVENTS")
	contents, err := os.ReadFile(path)
	check(t, err)
	check(t, os.Truncate(path, 0))

	var events []string
	for line := range bytes.Lines(contents) {
		events = append(events, describeEvent(t, line))
	}
	return strings.Join(events, ", ")
}

func describeEvent(t *testing.T, line []byte) string {
	var parsed struct {
		Raft  map[string]map[string]uint32
		Error struct{ Message string }
	}
	check(t, json.Unmarshal(line, &parsed))

	for kind, event := range parsed.Raft {
		prefix := ""
		if kind == "recovered" {
			prefix = "snapshot_"
		}
		description := fmt.Sprint(kind, " ", event[prefix+"index"])
		if digest, hasDigest := event[prefix+"digest"]; hasDigest {
			state, _ := statesByDigest.Load(digest)
			description += fmt.Sprintf(" %q", state)
		}
		return description
	}
	return "error: " + parsed.Error.Message
}

// expectEvents lets the node settle, and checks its new events.
func expectEvents(t *testing.T, want string) {
	t.Helper()
	settle()
	if got := takeEvents(t); got != want {
		t.Errorf("the events are\n\t%s\nbut should be\n\t%s", got, want)
	}
}
