// Package squallobserver reports the state machine of a service on hashicorp/raft to Squall.
//
// Call [NewRaft] instead of raft.NewRaft, give your state machine the method of [TableEncoder], and list
// these events in the server's description:
//
//	raft-events = ["recovered", "apply", "snapshot_installed"]
//
// Under Squall, two environment variables make rare code run. SQUALL_SNAPSHOT_ENTRIES=N takes a snapshot
// every N entries, and SQUALL_PAUSES=on gives the state machine the delays that it has with a large state.
// Outside Squall, NewRaft only calls raft.NewRaft.
//
// This file works with hashicorp/raft 1.1 and later, and needs no recent feature of Go.
package squallobserver

import (
	"bytes"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"reflect"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// A TableEncoder is a state machine whose replicas Squall can compare, field by field.
type TableEncoder interface {
	// SquallTables returns all replicated state as JSON of the shape table, row key, row. A large table,
	// such as the clients' keys, is replaced by its hash. It returns nil if the state already includes an
	// entry after index.
	//
	// It is never called during Apply, Snapshot or Restore, but may be called during Persist.
	SquallTables(index uint64) []byte
}

// A StateEncoder is a state machine whose replicas Squall can only compare as a whole.
type StateEncoder interface {
	// SquallState replaces SquallTables, and may use any encoding that is the same on every node.
	SquallState(index uint64) []byte
}

// NewRaft is raft.NewRaft for a node that Squall observes.
func NewRaft(config *raft.Config, fsm raft.FSM, logs raft.LogStore, stable raft.StableStore,
	snapshots raft.SnapshotStore, transport raft.Transport) (*raft.Raft, error) {
	return NewGroup("", config, fsm, logs, stable, snapshots, transport)
}

// NewGroup is [NewRaft] for a process with several Raft groups. Only the group that SQUALL_RAFT_GROUP
// names is observed.
func NewGroup(name string, config *raft.Config, fsm raft.FSM, logs raft.LogStore, stable raft.StableStore,
	snapshots raft.SnapshotStore, transport raft.Transport) (*raft.Raft, error) {
	path := os.Getenv("SQUALL_RAFT_EVENTS")
	group := os.Getenv("SQUALL_RAFT_GROUP")
	if path == "" || (group != "" && group != name) {
		return raft.NewRaft(config, fsm, logs, stable, snapshots, transport)
	}

	lastIndex, err := logs.LastIndex()
	if err != nil {
		return nil, fmt.Errorf("failed to find last log: %v", err)
	}
	events, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return nil, fmt.Errorf("cannot open SQUALL_RAFT_EVENTS: %v", err)
	}
	o := &observer{
		events:     events,
		fsm:        fsm,
		logs:       logs,
		creator:    goroutineID(),
		interval:   config.HeartbeatTimeout / 2,
		isPauseDue: 1,
		replayEnd:  lastIndex,
	}
	o.readSettings()

	adjusted := *config
	if o.snapshotEntries > 0 && !o.adjustSnapshots(&adjusted, snapshots) {
		fmt.Fprintln(os.Stderr, "squall: the application has disabled snapshots, so they stay off")
	}

	latest.Lock()
	defer latest.Unlock()
	o.retirePredecessor()
	node, err := raft.NewRaft(&adjusted, o.wrapFSM(config), logs, stable, snapshotStore{snapshots, o}, transport)
	if err != nil {
		events.Close()
		return nil, err
	}
	latest.node = node
	latest.events = events

	node.RegisterObserver(raft.NewObserver(nil, false, o.noteLeaderChange))
	go o.watch(node, snapshots)
	return node, nil
}

// latest is the node that this process has most recently observed.
var latest struct {
	sync.Mutex
	node   *raft.Raft
	events *os.File
}

// An observer reports the events of one node.
type observer struct {
	events *os.File
	fsm    raft.FSM
	logs   raft.LogStore
	// creator is the goroutine that calls raft.NewRaft, which restores the initial snapshot.
	creator string
	// interval is half of the shortest time after which a follower starts an election.
	interval time.Duration
	// snapshotEntries is 0 if the application's configuration applies.
	snapshotEntries uint64
	hasPauses       bool
	// seesConfigurations is whether the library passes membership changes to the state machine.
	seesConfigurations bool

	// recovery reports `recovered` before any other event.
	recovery sync.Once
	// opened maps each goroutine to the metadata of the snapshot that it has last opened.
	opened sync.Map
	// isPauseDue is 1 until the state machine has paused under the current leader. It is accessed atomically.
	isPauseDue int32

	mu sync.Mutex
	// applied is the index that was last reported.
	applied uint64
	// replaced is the highest index of a state that a snapshot has replaced.
	replaced uint64
	// state is the state at applied.
	state state
	// replayEnd is the index before which states are not compared.
	//
	// Unless it has been restored from a snapshot, a state machine on disk may start with any prefix of the
	// log. For example, it has entry 9 when the library replays entry 1. It may skip the entries that it has,
	// or repeat them if that is harmless. Either way, it must agree with the others at the end of that log.
	replayEnd uint64
}

func (o *observer) readSettings() {
	if text := os.Getenv("SQUALL_SNAPSHOT_ENTRIES"); text != "" {
		entries, err := strconv.ParseUint(text, 10, 64)
		if err != nil || entries == 0 {
			o.reportError(fmt.Sprintf("SQUALL_SNAPSHOT_ENTRIES is %q, but must be a positive number or empty", text))
		}
		o.snapshotEntries = entries
	}

	pauses := os.Getenv("SQUALL_PAUSES")
	if pauses != "" && pauses != "off" && pauses != "on" {
		o.reportError(fmt.Sprintf("SQUALL_PAUSES is %q, but must be `on` or `off`", pauses))
	}
	o.hasPauses = pauses == "on"
}

// retirePredecessor silences the previous node of this process, which may still be finishing an entry.
// The caller holds the lock of latest.
func (o *observer) retirePredecessor() {
	if latest.node == nil {
		return
	}
	if latest.node.State() != raft.Shutdown {
		o.reportError("the process runs two Raft nodes, but only one can be observed; create a temporary " +
			"node with raft.NewRaft, or name each group, as in the book's guide/observe-hashicorp-raft.md")
	}
	latest.events.Close()
}

// watch does the work for which the library offers no callback, until the node shuts down.
//
// It waits before it reports the recovery. A node that is only created to be inspected then reports
// nothing, and SquallTables doesn't run under a lock that the caller of NewRaft holds.
func (o *observer) watch(node *raft.Raft, snapshots raft.SnapshotStore) {
	for {
		time.Sleep(o.interval)
		if node.State() == raft.Shutdown {
			return
		}

		o.recovery.Do(o.reportRecovery)
		o.reportHiddenEntries(node)
		if o.snapshotEntries > 0 {
			o.readjustSnapshots(node, snapshots)
		}
	}
}

// Snapshots and pauses

// An application that waits for this many entries, or for this long, means "never".
const (
	neverEntries  = 1000 * 1000 * 1000
	neverInterval = 30 * 24 * time.Hour
)

// shortestInterval is the lowest SnapshotInterval that the library accepts.
const shortestInterval = 5 * time.Millisecond

// adjustSnapshots makes snapshots frequent, or returns false if the application has disabled them.
// The config is a pointer to a raft.Config, or to a raft.ReloadableConfig, which older libraries lack.
func (o *observer) adjustSnapshots(config interface{}, store raft.SnapshotStore) bool {
	fields := reflect.ValueOf(config).Elem()
	threshold := fields.FieldByName("SnapshotThreshold").Addr().Interface().(*uint64)
	interval := fields.FieldByName("SnapshotInterval").Addr().Interface().(*time.Duration)
	trailing := fields.FieldByName("TrailingLogs").Addr().Interface().(*uint64)

	_, isDiscarded := store.(*raft.DiscardSnapshotStore)
	if isDiscarded || *threshold >= neverEntries || *interval >= neverInterval {
		return false
	}

	if *threshold > o.snapshotEntries {
		*threshold = o.snapshotEntries
	}
	if *interval > o.interval+shortestInterval {
		*interval = o.interval + shortestInterval
	}

	// A short outage only leaves a follower a few entries behind, and it should then need a snapshot.
	if few := o.snapshotEntries/4 + 1; *trailing > few && *trailing < neverEntries {
		*trailing = few
	}
	return true
}

// readjustSnapshots makes snapshots frequent again if the application has called ReloadConfig.
func (o *observer) readjustSnapshots(node *raft.Raft, store raft.SnapshotStore) {
	getConfig := reflect.ValueOf(node).MethodByName("ReloadableConfig")
	if !getConfig.IsValid() {
		return
	}

	current := getConfig.Call(nil)[0]
	adjusted := reflect.New(current.Type()).Elem()
	adjusted.Set(current)
	o.adjustSnapshots(adjusted.Addr().Interface(), store)
	if reflect.DeepEqual(adjusted.Interface(), current.Interface()) {
		return
	}
	reflect.ValueOf(node).MethodByName("ReloadConfig").Call([]reflect.Value{adjusted})

	// The library may have begun to wait for the application's interval. A snapshot ends that wait.
	node.Snapshot()
}

// noteLeaderChange schedules a pause, so that a new leader is behind its own log for a while. The terms of
// the entries would be the wrong trigger, because a node that replays many terms would pause for each.
//
// It is a filter for the library's observations, and accepts none.
func (o *observer) noteLeaderChange(observation *raft.Observation) bool {
	if _, isChange := observation.Data.(raft.LeaderObservation); isChange {
		atomic.StoreInt32(&o.isPauseDue, 1)
	}
	return false
}

// A pausedSnapshot lets the state machine apply further entries before the snapshot is saved.
type pausedSnapshot struct {
	raft.FSMSnapshot
	pause time.Duration
}

func (s pausedSnapshot) Persist(sink raft.SnapshotSink) error {
	time.Sleep(s.pause)
	return s.FSMSnapshot.Persist(sink)
}

// Events

// fields are the contents of a JSON object.
type fields map[string]interface{}

// An entryID identifies an entry of the log. Its term is 0 if that is unknown.
type entryID struct{ index, term uint64 }

// write writes one line. That only fails once the node has been retired, so the error is ignored.
func (o *observer) write(line fields) {
	_ = json.NewEncoder(o.events).Encode(line)
}

func (o *observer) reportError(message string) {
	o.write(fields{"error": fields{"message": message}})
}

// A state is the application's description of its state machine. It is empty if the state is unknown.
type state struct {
	tables []byte
	digest *uint32
}

// readState describes the state machine, which has reached index.
func (o *observer) readState(index uint64) (current state) {
	if encoder, isEncoder := o.fsm.(TableEncoder); isEncoder {
		// An event is one line. This also copies the bytes, which the application may reuse.
		current.tables = bytes.Replace(encoder.SquallTables(index), []byte("\n"), []byte(" "), -1)
	}
	if encoder, isEncoder := o.fsm.(StateEncoder); isEncoder {
		if encoded := encoder.SquallState(index); encoded != nil {
			digest := crc32.ChecksumIEEE(encoded)
			current.digest = &digest
		}
	}
	return current
}

// report writes an event of this kind, with the state if that can be compared. A hash gets digestKey.
func (o *observer) report(kind string, event fields, digestKey string) {
	current := o.state
	if o.applied < o.replayEnd {
		current = state{}
	}
	if current.digest != nil {
		event[digestKey] = *current.digest
	}
	if len(current.tables) == 0 {
		o.write(fields{"raft": fields{kind: event}})
		return
	}

	// The tables are passed on as they are, so that Squall can report any mistake in them. The other
	// fields are numbers, whose encoding cannot fail.
	others, _ := json.Marshal(event)
	fmt.Fprintf(o.events, `{"raft":{%q:{"state":%s,%s}}`+"\n", kind, current.tables, others[1:])
}

// reportRecovery needs no lock, because every other user of the state waits for it.
func (o *observer) reportRecovery() {
	o.state = o.readState(o.applied)
	event := fields{
		"vote":           0,
		"commit":         o.applied,
		"first_index":    o.applied + 1,
		"base_term":      0,
		"snapshot_index": o.applied,
	}
	o.report("recovered", event, "snapshot_digest")
}

// advance reports an event of this kind, with which the state has reached entry. The caller holds the lock.
func (o *observer) advance(kind string, entry entryID) {
	o.applied = entry.index
	event := fields{"index": entry.index}
	if entry.term != 0 {
		event["term"] = entry.term
	}
	o.report(kind, event, "digest")
}

// apply calls applyEntries, which passes the entries to the application, and reports them.
func (o *observer) apply(entries []entryID, applyEntries func()) {
	o.recovery.Do(o.reportRecovery)
	if o.hasPauses && atomic.SwapInt32(&o.isPauseDue, 0) == 1 {
		time.Sleep(o.interval)
	}

	applyEntries()
	last := entries[len(entries)-1]
	current := o.readState(last.index)

	o.mu.Lock()
	defer o.mu.Unlock()
	for _, entry := range entries {
		// The library has skipped the hidden entries, which leave the state as it was.
		for o.applied+1 < entry.index {
			o.advance("apply", entryID{index: o.applied + 1})
		}

		// The states in the middle of a batch are unknown.
		o.state = state{}
		if entry == last {
			o.state = current
		}
		o.advance("apply", entry)
	}
}

// reportHiddenEntries reports the hidden entries at the end of the committed log. These are the ones that
// the state machine never receives, such as no-ops and barriers.
//
// A snapshot may end in such an entry. In an idle cluster, a node that has restored it would otherwise seem
// to be ahead of the others forever.
func (o *observer) reportHiddenEntries(node *raft.Raft) {
	o.mu.Lock()
	defer o.mu.Unlock()

	// AppliedIndex includes the commands that are still queued for the state machine.
	for o.applied < node.AppliedIndex() && o.isHidden(o.applied+1) {
		o.advance("apply", entryID{index: o.applied + 1})
	}
}

// isHidden returns whether the committed entry at index is known to be hidden. The caller holds the lock.
func (o *observer) isHidden(index uint64) bool {
	var entry raft.Log
	if err := o.logs.GetLog(index, &entry); err == nil {
		isConfiguration := entry.Type == raft.LogConfiguration
		return entry.Type != raft.LogCommand && !(isConfiguration && o.seesConfigurations)
	}

	// An entry is only compacted once the state machine is past it, so a command would have been reported.
	// That doesn't follow if the library has since gone back to an older snapshot.
	first, err := o.logs.FirstIndex()
	isCompacted := err == nil && (index < first || first == 0)
	return isCompacted && index > o.replaced
}

// Wrappers

// These are raft.BatchingFSM and raft.ConfigurationStore, which older libraries lack.
type (
	batchApplier interface {
		ApplyBatch(entries []*raft.Log) []interface{}
	}
	configurationStorer interface {
		StoreConfiguration(index uint64, configuration raft.Configuration)
	}
)

// wrapFSM returns a state machine with the same optional methods as the application's, because the library
// behaves differently if it finds them.
func (o *observer) wrapFSM(config *raft.Config) raft.FSM {
	_, appliesBatches := o.fsm.(batchApplier)
	_, storesConfigurations := o.fsm.(configurationStorer)
	o.seesConfigurations = (appliesBatches || storesConfigurations) && config.ProtocolVersion >= 3

	switch {
	case appliesBatches && storesConfigurations:
		return struct {
			basicMethods
			batchMethod
			configurationMethod
		}{basicMethods{o}, batchMethod{o}, configurationMethod{o}}
	case appliesBatches:
		return struct {
			basicMethods
			batchMethod
		}{basicMethods{o}, batchMethod{o}}
	case storesConfigurations:
		return struct {
			basicMethods
			configurationMethod
		}{basicMethods{o}, configurationMethod{o}}
	default:
		return basicMethods{o}
	}
}

type (
	basicMethods        struct{ o *observer }
	batchMethod         struct{ o *observer }
	configurationMethod struct{ o *observer }
)

func (m basicMethods) Apply(entry *raft.Log) (response interface{}) {
	m.o.apply([]entryID{{entry.Index, entry.Term}}, func() { response = m.o.fsm.Apply(entry) })
	return response
}

func (m batchMethod) ApplyBatch(entries []*raft.Log) (responses []interface{}) {
	var ids []entryID
	for _, entry := range entries {
		ids = append(ids, entryID{entry.Index, entry.Term})
	}
	m.o.apply(ids, func() { responses = m.o.fsm.(batchApplier).ApplyBatch(entries) })
	return responses
}

func (m configurationMethod) StoreConfiguration(index uint64, configuration raft.Configuration) {
	storer := m.o.fsm.(configurationStorer)
	m.o.apply([]entryID{{index: index}}, func() { storer.StoreConfiguration(index, configuration) })
}

func (m basicMethods) Snapshot() (raft.FSMSnapshot, error) {
	m.o.recovery.Do(m.o.reportRecovery)
	snapshot, err := m.o.fsm.Snapshot()
	if err != nil || !m.o.hasPauses {
		return snapshot, err
	}
	return pausedSnapshot{snapshot, m.o.interval}, nil
}

func (m basicMethods) Restore(source io.ReadCloser) error {
	o := m.o
	caller := goroutineID()
	if caller != o.creator {
		o.recovery.Do(o.reportRecovery)
	}

	// After a failure, the library stays at its index. The next report shows any damage to the state.
	if err := o.fsm.Restore(source); err != nil {
		return err
	}
	opened, _ := o.opened.Load(caller)
	meta := opened.(*raft.SnapshotMeta)

	// The initial snapshot is part of the recovery, and no other goroutine runs yet.
	if caller == o.creator {
		o.applied = meta.Index
		o.replayEnd = 0
		return nil
	}

	o.noteKnownBugs(meta.Index)
	current := o.readState(meta.Index)
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.applied > o.replaced {
		o.replaced = o.applied
	}
	o.state = current
	o.replayEnd = 0
	o.advance("snapshot_installed", entryID{meta.Index, meta.Term})
	return nil
}

// noteKnownBugs logs the two situations in which the library mishandles the snapshot that it is installing.
// The entries in known-failures.toml refer to these lines.
func (o *observer) noteKnownBugs(snapshotIndex uint64) {
	if last, err := o.logs.LastIndex(); err == nil && last >= snapshotIndex {
		fmt.Fprintf(os.Stderr, "squall: the log overlaps the end of the installed snapshot, at %d\n", snapshotIndex)
	}

	latest.Lock()
	defer latest.Unlock()
	if latest.node != nil && latest.node.State() == raft.Candidate {
		fmt.Fprintln(os.Stderr, "squall: a candidate has installed a snapshot")
	}
}

// A snapshotStore finds out which snapshot the library restores, because Restore isn't told. It need not be
// the newest: a leader can send an older one, and a start falls back on one if the newest is unreadable.
//
// Only the library sees this wrapper. Sinks and readers keep their types, on which some applications rely.
type snapshotStore struct {
	raft.SnapshotStore
	o *observer
}

func (s snapshotStore) List() ([]*raft.SnapshotMeta, error) {
	snapshots, err := s.SnapshotStore.List()

	// With NoSnapshotRestoreOnStart, the library resumes after the newest snapshot without opening it.
	if len(snapshots) > 0 && goroutineID() == s.o.creator {
		s.o.applied = snapshots[0].Index
	}
	return snapshots, err
}

func (s snapshotStore) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	meta, source, err := s.SnapshotStore.Open(id)
	s.o.opened.Store(goroutineID(), meta)
	return meta, source, err
}

// goroutineID returns the number of the calling goroutine.
//
// The library opens a snapshot and restores it in one goroutine, while others may open snapshots to send
// them. The reader can't connect the two calls, because some versions hide it inside their own.
func goroutineID() string {
	// A stack trace starts with "goroutine 12 [running]:".
	trace := make([]byte, 64)
	length := runtime.Stack(trace, false)
	return strings.Fields(string(trace[:length]))[1]
}
