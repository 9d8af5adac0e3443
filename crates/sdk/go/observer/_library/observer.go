// This file is added to the user's copy of etcd-io/raft. It derives Squall's Raft events from the
// library's state. It must compile as Go 1.16, which is what the 3.5 series selects.
//
// The library acts on the outside world only through a Ready. The events of its steps are therefore
// collected, and written together before the next Ready is handed out. If the process crashes
// first, the steps had no effect, and nothing is missing.

package raft

import (
	"encoding/json"
	"fmt"
	"hash/crc32"
	"os"
	"strconv"
	"strings"
	"sync"
)

// squallEntry is a log entry, in the same form for every series of the library.
type squallEntry struct {
	index, term uint64
	isConf      bool
	data        []byte
}

// squallWrite is the state that one Ready asks the application to save.
type squallWrite struct {
	// term is 0 if the hard state hasn't changed.
	term, vote uint64
	// snapshot is the index of the snapshot, or 0 if there is none.
	snapshot uint64
	entries  []squallEntry
}

// squallDurable is the content of a `persisted` event.
type squallDurable struct{ term, vote, lastIndex uint64 }

// squallHeldEvent is an event that waits until the log is durable up to index.
type squallHeldEvent struct {
	index uint64
	line  string
}

// squallObserver reports the events of one RawNode. It is nil outside Squall, and in a group that
// isn't selected. The hooks then do nothing.
type squallObserver struct {
	// raft may only be read by the hooks that the library calls. The application's calls come
	// from other goroutines.
	raft *raft
	file *os.File

	mu sync.Mutex
	// unwritten holds the events since the last write to the file.
	unwritten []byte
	held      []squallHeldEvent

	// These fields hold the state that has been reported.
	role           string
	term, leader   uint64
	voteTerm, vote uint64
	commit         uint64
	conf           string
	// terms has the term of each entry after the index base.
	base  uint64
	terms []uint64
	// unrestored has the index of each leader's snapshot that the state machine is not yet known
	// to have passed, in ascending order.
	unrestored []uint64
	applied    uint64
	durable    squallDurable
	// hasPersisted is set by the first `persisted` event.
	hasPersisted bool

	isBootstrapping bool
	// offered is the write of the latest Ready, until MemoryStorage.Append reports it.
	offered *squallWrite
}

// squallNewRaft replaces the call of newRaft in NewRawNode.
func squallNewRaft(config *Config) *raft {
	r := newRaft(config)
	squallStart(r, config)
	return r
}

// squallReady replaces the calls of readyWithoutAccept.
func (rn *RawNode) squallReady() Ready {
	ready := rn.readyWithoutAccept()
	rn.raft.raftLog.squall.offering(&ready)
	return ready
}

// squallStart creates the observer of a new node, and reports what the node has recovered.
func squallStart(r *raft, config *Config) {
	path := os.Getenv("SQUALL_RAFT_EVENTS")
	group := os.Getenv("SQUALL_RAFT_GROUP")
	if path == "" || (group != "" && group != config.squallGroup) {
		return
	}

	file, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		panic(fmt.Sprintf("cannot open SQUALL_RAFT_EVENTS: %v", err))
	}
	o := &squallObserver{raft: r, file: file}
	r.raftLog.squall = o

	o.mu.Lock()
	defer o.mu.Unlock()
	o.reportRecovery()
	if !squallProgramReportsWrites {
		o.watchStorage(config)
	}
	o.flush()
}

// watchStorage arranges for MemoryStorage.Append to report each write.
func (o *squallObserver) watchStorage(config *Config) {
	// The method is also found in a type that embeds a MemoryStorage.
	storage, isMemory := config.Storage.(interface{ squallWatch(*squallObserver) })
	switch {
	case squallWritesAsynchronously(config):
		o.requireCall("this node uses AsyncStorageWrites")
	case !isMemory:
		o.requireCall(fmt.Sprintf("this node's Storage is a %T, and not a MemoryStorage", config.Storage))
	default:
		storage.squallWatch(o)
	}
}

// requireCall reports the setup error that the application must call SquallPersisted.
func (o *squallObserver) requireCall(reason string) {
	o.reportError("the observer cannot see when a write is durable, because " + reason +
		"; call SquallPersisted after each write, as in the book's guide/observe-etcd-raft.md")
}

func (o *squallObserver) reportRecovery() {
	r, log := o.raft, o.raft.raftLog
	o.base = log.firstIndex() - 1
	o.commit = log.committed
	o.applied = log.applied
	o.voteTerm = r.Term
	o.vote = r.Vote
	o.durable = squallDurable{term: r.Term, vote: r.Vote, lastIndex: log.lastIndex()}

	// The event uses 0 for an unknown term, which is also the result in case of an error.
	baseTerm, _ := log.term(o.base)
	o.report("recovered", `"id":"%x","term":%d,"vote":"%x","commit":%d,"first_index":%d,"base_term":%d,"snapshot_index":%d`,
		r.id, r.Term, r.Vote, o.commit, o.base+1, baseTerm, o.applied)

	// A Storage may return fewer entries than it was asked for.
	for o.lastIndex() < o.durable.lastIndex {
		next := o.lastIndex() + 1
		entries, err := log.entries(next, noLimit)
		if err != nil || len(entries) == 0 {
			o.reportAssertion("storage-contract", fmt.Sprintf(
				"Storage.Entries returned no entry at index %d (error: %v), although LastIndex is %d",
				next, err, o.durable.lastIndex))
			break
		}
		o.reportEntries(squallEntries(entries))
	}

	o.reportConf()
	o.reportState()
}

// bootstrapping is called before Bootstrap, which adds the first members one at a time.
func (o *squallObserver) bootstrapping() {
	if o != nil {
		o.isBootstrapping = true
	}
}

// bootstrapped is called after Bootstrap. Its entries are committed by decree, so that is reported
// before there are any voters whose quorum Squall would expect.
func (o *squallObserver) bootstrapped() {
	if o == nil {
		return
	}
	o.isBootstrapping = false
	o.stepped()
	o.reconfigured()
}

// stepped is called whenever the role, the vote or the commit index may have changed.
func (o *squallObserver) stepped() {
	if o == nil {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.reportState()
}

// appending is called before entries are added to the log. They replace any from the same index on.
func (o *squallObserver) appending(added squallLibraryEntries) {
	if o == nil || len(added) == 0 {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.reportState()

	// The library panics if the entries reach into the snapshot.
	entries := squallEntries(added)
	if from := entries[0].index; o.base < from && from <= o.lastIndex() {
		o.report("truncate", `"from":%d`, from)
		o.terms = o.terms[:from-1-o.base]
		o.limitDurable(from - 1)
	}
	o.reportEntries(entries)
}

// restoring is called before a leader's snapshot replaces the log.
func (o *squallObserver) restoring(index, term uint64) {
	if o == nil {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.reportState()
	o.report("snapshot_installed", `"index":%d,"term":%d`, index, term)

	// Until the snapshot is saved, only the committed entries on the disk are sure to match it.
	o.limitDurable(o.commit)
	o.base = index
	o.terms = nil
	o.commit = index
	o.unrestored = append(o.unrestored, index)

	// The snapshot brings its own commit index and members.
	o.held = nil
	o.conf = ""
}

// reconfigured is called after the members may have changed.
func (o *squallObserver) reconfigured() {
	if o == nil || o.isBootstrapping {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.reportConf()
	o.reportState()

	// The application may confirm the change to a client before there is another Ready.
	o.flush()
}

// offering is called before a Ready is handed out.
//
// A Node builds a new Ready after every step until the application takes one, and then none until
// Advance. So the last one that was offered is the one that the application is handling.
func (o *squallObserver) offering(ready *Ready) {
	if o == nil {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.reportState()
	o.flush()

	if !squallProgramReportsWrites {
		write := squallWriteOf(ready)
		o.offered = &write
	}
}

// appendedToStorage is called by MemoryStorage.Append, which by convention follows the write.
func (o *squallObserver) appendedToStorage() {
	if o == nil {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.offered != nil {
		o.reportWrite(*o.offered)
		o.offered = nil
	}
}

// advancing is called when the application has finished a Ready, and checks that it has kept to
// the convention.
func (o *squallObserver) advancing() {
	if o == nil {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.offered != nil && o.durableAfter(*o.offered) != o.durable {
		o.requireCall("Advance was called without MemoryStorage.Append for a Ready that had to be saved")
		o.flush()
	}
	o.offered = nil
}

// persisted implements SquallPersisted.
func (o *squallObserver) persisted(saved interface{}) {
	if o == nil {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()

	ready, isReady := saved.(Ready)
	if !isReady {
		ready, isReady = squallReadyOfMessage(saved)
	}
	if !isReady {
		o.reportError(fmt.Sprintf("SquallPersisted needs a Ready or a MsgStorageAppend, but got a %T", saved))
		o.flush()
		return
	}
	o.reportWrite(squallWriteOf(&ready))
}

// appliedEntry implements SquallApplied and SquallAppliedTables. At least one of state and tables is nil.
func (o *squallObserver) appliedEntry(index uint64, state, tables []byte) {
	if o == nil {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()

	// The library can accept snapshots while the state machine is still busy with older entries, or
	// with an older snapshot. Squall already regards everything up to the newest as applied, so such
	// an entry is only reported if it is out of order. For example, after the snapshots at 10 and 20,
	// the state machine may restore the first and apply entry 11, but may not start with entry 12.
	isInOrder := index == o.applied+1
	for len(o.unrestored) > 0 && o.unrestored[0] < index {
		isInOrder = index == o.unrestored[0]+1
		o.unrestored = o.unrestored[1:]
	}
	o.applied = index

	isOvertaken := len(o.unrestored) > 0
	if isInOrder && isOvertaken {
		return
	}

	switch {
	case len(tables) > 0:
		// An event is one line.
		o.report("apply", `"index":%d,"state":%s`, index, strings.ReplaceAll(string(tables), "\n", " "))
	case state != nil:
		o.report("apply", `"index":%d,"digest":%d`, index, crc32.ChecksumIEEE(state))
	default:
		o.report("apply", `"index":%d`, index)
	}
	o.flush()
}

// reportState reports any change of the role, the vote and the commit index.
func (o *squallObserver) reportState() {
	r := o.raft
	role := squallRole(r)
	if role != o.role || r.Term != o.term || r.lead != o.leader {
		o.role = role
		o.term = r.Term
		o.leader = r.lead
		o.report("role", `"role":"%s","term":%d,"leader":"%x"`, role, r.Term, r.lead)
	}

	if r.Vote != None && (r.Term != o.voteTerm || r.Vote != o.vote) {
		o.voteTerm = r.Term
		o.vote = r.Vote
		o.report("vote", `"term":%d,"candidate":"%x"`, r.Term, r.Vote)
	}

	if r.raftLog.committed > o.commit {
		o.commit = r.raftLog.committed

		// In the 3.5 series, a leader counts its own copy of an entry before it is saved, and
		// relies on the application to save it before acting. So the commit only holds from then
		// on. An application that applies the entry sooner fails the `apply-order` check.
		var needed uint64
		if squallLeaderCountsUnsavedEntries && r.state == StateLeader {
			needed = o.commit
		}
		o.reportOnceDurable(needed, squallLine("commit", `"index":%d`, o.commit))
	}
}

// reportConf reports any change of the members. The library doesn't know a configuration's index.
func (o *squallObserver) reportConf() {
	voters, outgoing, learners := squallMembers(o.raft)
	line := squallLine("conf", `"voters":[%s],"outgoing":[%s],"learners":[%s]`,
		squallIDs(voters), squallIDs(outgoing), squallIDs(learners))
	if len(voters) > 0 && line != o.conf {
		o.conf = line
		o.reportOnceDurable(0, line)
	}
}

// reportOnceDurable reports an event once the log is durable up to index, and after the events that
// are already waiting. That order keeps each commit with the members that it was counted among.
func (o *squallObserver) reportOnceDurable(index uint64, line string) {
	o.held = append(o.held, squallHeldEvent{index: index, line: line})
	o.releaseHeld()
}

func (o *squallObserver) releaseHeld() {
	for len(o.held) > 0 && o.held[0].index <= o.durable.lastIndex {
		o.unwritten = append(o.unwritten, o.held[0].line...)
		o.held = o.held[1:]
	}
}

func (o *squallObserver) reportEntries(entries []squallEntry) {
	for _, entry := range entries {
		kind := "command"
		if entry.isConf {
			kind = "conf"
		} else if len(entry.data) == 0 {
			kind = "empty"
		}
		o.terms = append(o.terms, entry.term)
		o.report("append", `"index":%d,"term":%d,"kind":"%s","digest":%d`,
			entry.index, entry.term, kind, crc32.ChecksumIEEE(entry.data))
	}
}

// reportWrite reports that a write is durable.
func (o *squallObserver) reportWrite(write squallWrite) {
	// The first event is needed even if nothing has changed. The node now relies on all that it
	// has recovered, although some of that may have come from the page cache.
	durable := o.durableAfter(write)
	if durable == o.durable && o.hasPersisted {
		return
	}
	o.durable = durable
	o.hasPersisted = true

	// The commit index need not be synced, so no promise is made about it.
	o.report("persisted", `"term":%d,"vote":"%x","commit":0,"last_index":%d`,
		durable.term, durable.vote, durable.lastIndex)
	o.releaseHeld()
	o.flush()
}

// durableAfter returns the durable state once write is complete.
func (o *squallObserver) durableAfter(write squallWrite) squallDurable {
	durable := o.durable
	if write.term != 0 {
		durable.term = write.term
		durable.vote = write.vote
	}
	if write.snapshot > durable.lastIndex {
		durable.lastIndex = write.snapshot
	}

	// The library keeps running during the write, and may have replaced some of its entries.
	for _, entry := range write.entries {
		isInLog := o.base < entry.index && entry.index <= o.lastIndex() &&
			o.terms[entry.index-o.base-1] == entry.term
		if isInLog && entry.index > durable.lastIndex {
			durable.lastIndex = entry.index
		}
	}
	return durable
}

func (o *squallObserver) limitDurable(index uint64) {
	if o.durable.lastIndex > index {
		o.durable.lastIndex = index
	}
}

func (o *squallObserver) lastIndex() uint64 {
	return o.base + uint64(len(o.terms))
}

func (o *squallObserver) report(kind, fields string, values ...interface{}) {
	o.unwritten = append(o.unwritten, squallLine(kind, fields, values...)...)
}

func (o *squallObserver) reportAssertion(name, message string) {
	line := fmt.Sprintf(`{"assertion":{"name":"%s","message":%s}}`+"\n", name, squallQuote(message))
	o.unwritten = append(o.unwritten, line...)
}

func (o *squallObserver) reportError(message string) {
	line := fmt.Sprintf(`{"error":{"message":%s}}`+"\n", squallQuote(message))
	o.unwritten = append(o.unwritten, line...)
}

func (o *squallObserver) flush() {
	if len(o.unwritten) == 0 {
		return
	}
	if _, err := o.file.Write(o.unwritten); err != nil {
		panic(fmt.Sprintf("cannot write to SQUALL_RAFT_EVENTS: %v", err))
	}
	o.unwritten = o.unwritten[:0]
}

func squallLine(kind, fields string, values ...interface{}) string {
	return `{"raft":{"` + kind + `":{` + fmt.Sprintf(fields, values...) + "}}}\n"
}

func squallQuote(text string) []byte {
	// Encoding a string cannot fail.
	quoted, _ := json.Marshal(text)
	return quoted
}

// squallIDs formats IDs in hexadecimal, as in the library's log.
func squallIDs(ids []uint64) string {
	names := make([]string, len(ids))
	for i, id := range ids {
		names[i] = `"` + strconv.FormatUint(id, 16) + `"`
	}
	return strings.Join(names, ",")
}

func squallRole(r *raft) string {
	switch {
	case r.state == StateLeader:
		return "leader"
	case r.state == StateCandidate:
		return "candidate"
	case r.state == StatePreCandidate:
		return "pre-candidate"
	case r.isLearner:
		return "learner"
	default:
		return "follower"
	}
}

func (ms *MemoryStorage) squallWatch(o *squallObserver) { ms.squall = o }

// The application reaches the remaining methods through type assertions, which simply fail in an
// ordinary build. So it needs no import.

// SquallGroup names the Raft group of the node that is created from this Config.
func (c *Config) SquallGroup(name string) { c.squallGroup = name }

// SquallPersisted reports that a Ready or a MsgStorageAppend is durable.
func (rn *RawNode) SquallPersisted(saved interface{}) { rn.raft.raftLog.squall.persisted(saved) }

// SquallAppliedTables reports that the state machine has applied an entry. Unless tables is nil, it is
// all replicated state as JSON of the shape table, row key, row, which Squall compares field by field.
func (rn *RawNode) SquallAppliedTables(index uint64, tables []byte) {
	rn.raft.raftLog.squall.appliedEntry(index, nil, tables)
}

// SquallApplied is like SquallAppliedTables, but the state is only compared as a whole. It may have any
// encoding that is the same on every node.
func (rn *RawNode) SquallApplied(index uint64, state []byte) {
	rn.raft.raftLog.squall.appliedEntry(index, state, nil)
}

func (n *node) SquallPersisted(saved interface{})        { n.rn.SquallPersisted(saved) }
func (n *node) SquallApplied(index uint64, state []byte) { n.rn.SquallApplied(index, state) }

func (n *node) SquallAppliedTables(index uint64, tables []byte) {
	n.rn.SquallAppliedTables(index, tables)
}
