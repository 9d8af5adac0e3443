//go:build go1.27

package hashiraft

import (
	"fmt"
	"io"
	"reflect"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"squall"
)

// bootstrapIndex is the index of the entry that holds the initial configuration.
const bootstrapIndex = 1

// A reporter turns the library's calls to its stores and its state machine into Raft events.
//
// The library has no hooks for its term and commit index, so the reporter polls them before every other
// event, message and reply. No locks are needed, because goroutines only switch when they block.
type reporter struct {
	node      *squall.Node
	logs      *logStore
	snapshots *snapshotStore
	digest    func() uint64
	// raft is nil during recovery, when nothing is reported.
	raft *raft.Raft
	// campaign is the stage that the library has reached in its state Candidate, which covers both the
	// pre-vote and the election. It is empty until the library has begun either.
	campaign squall.Role
	// unstored is the index of the first reported entry that the store has failed to write, or 0.
	unstored uint64
	// pausedAt holds the time of each method's last pause. It is nil if calls never pause.
	pausedAt map[string]time.Time

	// The remaining fields are the state that has been reported so far.
	role            squall.RoleChanged
	vote            squall.Voted
	members         squall.Configured
	commit, applied uint64
	// The reported log is (base, last]. The store may have more entries up to base, because the library
	// keeps its old log when it installs a snapshot.
	base, last uint64
}

// attach reports the recovered state, and starts observing the library.
func (r *reporter) attach(library *raft.Raft) {
	snapshot := r.snapshots.latestMeta()
	r.commit, r.applied, r.base = snapshot.Index, snapshot.Index, snapshot.Index
	recovered := squall.Recovered{Term: r.logs.term(), Vote: r.logs.currentVote(), Commit: snapshot.Index, SnapshotIndex: snapshot.Index}
	if snapshot.Index > 0 {
		recovered.SnapshotDigest = r.digest()
	}
	if entry := r.logs.entries[snapshot.Index]; entry == nil {
		recovered.BaseTerm = snapshot.Term
	}
	recovered.FirstIndex = r.base + 1
	r.node.Emit(recovered)
	r.vote = squall.Voted{Term: recovered.Term, Candidate: recovered.Vote}
	r.reportLogAfterSnapshot()
	r.persisted()
	r.reportMembers(snapshot)
	r.raft = library
	library.RegisterObserver(raft.NewObserver(nil, false, func(*raft.Observation) bool {
		r.poll()
		return false
	}))
}

// poll reports changes of the role, term, leader and commit index.
func (r *reporter) poll() {
	role := squall.RoleChanged{Role: squall.Follower, Term: r.logs.term(), Leader: r.leader()}
	state := r.raft.State()
	if state != raft.Candidate {
		r.campaign = ""
	}
	switch {
	case state == raft.Leader:
		// The library clears the leader just before it steps down, which is not a new election.
		role.Role, role.Leader = squall.Leader, r.node.ID
	case r.campaign != "":
		role.Role = r.campaign
	case slices.Contains(r.members.Learners, r.node.ID):
		role.Role = squall.Learner
	}
	// The commit index comes first if the node has stepped down since, because it was reached as leader.
	r.committed(r.raft.CommitIndex())
	if role != r.role {
		r.role = role
		r.node.Emit(role)
	}
	// A leader drops the entries that it failed to store by stepping down.
	if r.unstored > 0 && state != raft.Leader {
		r.truncated(r.unstored)
		r.unstored = 0
	}
	// The library doesn't pass no-ops, barriers and configurations to the state machine.
	for r.applied < r.commit {
		entry := r.logs.entries[r.applied+1]
		if entry == nil || entry.Type == raft.LogCommand {
			break
		}
		r.apply(entry, r.digest())
	}
}

func (r *reporter) leader() squall.NodeID {
	_, id := r.raft.LeaderWithID()
	return nodeID(id)
}

func (r *reporter) committed(index uint64) {
	if index > r.commit {
		r.commit = index
		r.node.Emit(squall.Committed{Index: index})
	}
}

func (r *reporter) apply(entry *raft.Log, digest uint64) {
	r.applied = entry.Index
	r.node.Emit(squall.Applied{Index: entry.Index, Term: entry.Term, Digest: digest})
}

func (r *reporter) voted(vote squall.Voted) {
	if vote != r.vote {
		r.vote = vote
		r.node.Emit(vote)
	}
}

func (r *reporter) appended(entry *raft.Log) {
	if entry.Index <= r.base {
		return
	}
	kind := squall.EmptyEntry
	if entry.Type == raft.LogCommand {
		kind = squall.CommandEntry
	} else if entry.Type == raft.LogConfiguration && entry.Index != bootstrapIndex {
		kind = squall.ConfEntry
	}
	r.last = entry.Index
	digest := squall.Digest([]byte{byte(entry.Type)}, entry.Data)
	r.node.Emit(squall.Appended{Index: entry.Index, Term: entry.Term, Kind: kind, Digest: digest})
}

// reportLogAfterSnapshot reports the stored entries after base.
func (r *reporter) reportLogAfterSnapshot() {
	r.last = r.base
	for index := r.base + 1; index <= r.logs.last; index++ {
		if entry := r.logs.entries[index]; entry != nil {
			r.appended(entry)
		}
	}
}

func (r *reporter) truncated(from uint64) {
	if from = max(from, r.base+1); from <= r.last {
		r.last = from - 1
		r.node.Emit(squall.Truncated{From: from})
	}
}

func (r *reporter) compacted(through uint64) {
	if through > r.base {
		r.base, r.last = through, max(r.last, through)
		r.node.Emit(squall.Compacted{FirstIndex: through + 1})
	}
}

// storedTerm reports that a new term is durable. A candidate only stores one to start an election.
func (r *reporter) storedTerm() {
	if r.raft.State() == raft.Candidate {
		r.campaign = squall.Candidate
	}
	r.persisted()
}

// persisted reports that the store's state is durable.
func (r *reporter) persisted() {
	last := max(min(r.logs.last, r.last), r.base)
	r.node.Emit(squall.Persisted{Term: r.logs.term(), Vote: r.logs.currentVote(), LastIndex: last})
}

// reportMembers reports the latest configuration in the log, or else the one in the snapshot.
func (r *reporter) reportMembers(snapshot *raft.SnapshotMeta) {
	for index := r.last; index > snapshot.Index; index-- {
		if entry := r.logs.entries[index]; entry != nil && entry.Type == raft.LogConfiguration {
			r.configured(index, raft.DecodeConfiguration(entry.Data))
			return
		}
	}
	if snapshot.Index > 0 {
		r.configured(snapshot.ConfigurationIndex, snapshot.Configuration)
	}
}

func (r *reporter) configured(index uint64, configuration raft.Configuration) {
	r.members = squall.Configured{Index: index}
	if index == bootstrapIndex {
		r.members.Index = 0
	}
	for _, server := range configuration.Servers {
		if server.Suffrage == raft.Voter {
			r.members.Voters = append(r.members.Voters, nodeID(server.ID))
		} else {
			r.members.Learners = append(r.members.Learners, nodeID(server.ID))
		}
	}
	r.node.Emit(r.members)
}

// adopted reports a configuration entry that the library is about to use.
func (r *reporter) adopted(entry *raft.Log) {
	// While a leader stores the entry, its replication goroutines keep committing with the old quorum.
	// CommitIndex only shows this later, when Squall would check it against the new quorum.
	if commitment := field(reflect.ValueOf(r.raft), "leaderState", "commitment", "commitIndex"); commitment.CanUint() {
		r.committed(commitment.Uint())
	}
	// The leader counts its own copy before it switches quorums, so a sole voter commits the entry by itself.
	if r.role.Role == squall.Leader && slices.Equal(r.members.Voters, []squall.NodeID{r.node.ID}) {
		r.committed(entry.Index)
	}
	r.configured(entry.Index, raft.DecodeConfiguration(entry.Data))
}

// field follows a path of struct fields, and returns the zero Value if one is missing or nil.
func field(value reflect.Value, path ...string) reflect.Value {
	for _, name := range path {
		if value = reflect.Indirect(value); value.Kind() != reflect.Struct {
			return reflect.Value{}
		}
		value = value.FieldByName(name)
	}
	return value
}

// observeFSM wraps a state machine in one that reports events and has the same optional interfaces.
func observeFSM(r *reporter, fsm raft.FSM) raft.FSM {
	observed := observedFSM{r, fsm}
	switch fsm := fsm.(type) {
	case raft.BatchingFSM:
		return batchingFSM{observed, fsm}
	case raft.ConfigurationStore:
		return configurationFSM{observed, fsm}
	}
	return observed
}

type observedFSM struct {
	reporter *reporter
	inner    raft.FSM
}

func (f observedFSM) Apply(entry *raft.Log) (response any) {
	r := f.reporter
	r.poll()
	_ = r.call("FSM.Apply", func() error {
		response = f.inner.Apply(entry)
		return nil
	}, func() { r.apply(entry, r.digest()) })
	return response
}

func (f observedFSM) Snapshot() (raft.FSMSnapshot, error) {
	r := f.reporter
	r.poll()
	r.snapshots.pendingDigest = r.digest()

	snapshot := localSnapshot{reporter: r}
	err := r.call("FSM.Snapshot", func() (err error) {
		snapshot.FSMSnapshot, err = f.inner.Snapshot()
		return err
	}, nil)
	if err == nil && snapshot.FSMSnapshot == nil {
		r.blame("FSM.Snapshot returned neither a snapshot nor an error")
	}
	return snapshot, err
}

// Restore passes a read error on to the library, which keeps running with whatever state is left. That
// is only safe if the state is unchanged.
func (f observedFSM) Restore(source io.ReadCloser) error {
	r := f.reporter
	var done func()
	if r.raft != nil {
		r.poll()
		done = r.installed
	}

	before := r.digest()
	err := r.call("FSM.Restore", func() error { return f.inner.Restore(source) }, done)
	switch {
	case err == nil:
	case r.raft == nil || !r.node.HasDiskFailed():
		// Either the library can't start, or the application has rejected an intact snapshot.
		r.logs.halt("FSM.Restore failed: " + err.Error())
	case r.digest() != before:
		r.blame("FSM.Restore changed the state before it failed, and the library keeps using that state")
	}
	return err
}

// installed reports that the state machine has restored the snapshot from the leader.
func (r *reporter) installed() {
	meta := r.snapshots.received.Meta
	r.snapshots.covered = max(r.snapshots.covered, meta.Index)
	r.node.Emit(squall.SnapshotInstalled{Index: meta.Index, Term: meta.Term, Digest: r.digest()})
	r.commit, r.applied, r.base = max(r.commit, meta.Index), meta.Index, meta.Index
	if r.node.WorksAround(resetLog.Key) {
		r.resetLastLog(&meta)
	}
	if r.logs.IsMonotonic() {
		// The library is about to delete the whole log.
		r.last = r.base
	} else {
		r.reportLogAfterSnapshot()
	}
	r.persisted()
	r.configured(meta.ConfigurationIndex, meta.Configuration)
}

// A localSnapshot tells its sink that it comes from the node's own state machine.
type localSnapshot struct {
	raft.FSMSnapshot
	reporter *reporter
}

// Persist halts the node if the application claims a snapshot that doesn't exist. The library would go on
// to delete the entries that the snapshot should have replaced.
func (s localSnapshot) Persist(sink raft.SnapshotSink) error {
	local := sink.(*snapshotSink)
	local.isLocal = true
	err := s.reporter.call("FSMSnapshot.Persist", func() error { return s.FSMSnapshot.Persist(sink) }, nil)
	if err == nil && local.lost != "" {
		s.reporter.blame("FSMSnapshot.Persist reported success although " + local.lost)
	}
	return err
}

// blame halts the node, because the application has broken the contract of a callback.
func (r *reporter) blame(detail string) {
	r.node.Halt(squall.Inconsistent, detail)
	select {}
}

type batchingFSM struct {
	observedFSM
	batching raft.BatchingFSM
}

func (f batchingFSM) ApplyBatch(entries []*raft.Log) (responses []any) {
	r := f.reporter
	r.poll()
	_ = r.call("FSM.Apply", func() error {
		responses = f.batching.ApplyBatch(entries)
		return nil
	}, func() { r.applyBatch(entries) })
	if len(responses) != len(entries) {
		r.blame(fmt.Sprintf("FSM.ApplyBatch returned %d responses for %d entries", len(responses), len(entries)))
	}
	return responses
}

// applyBatch reports a batch of applied entries. The state is only known at its end.
func (r *reporter) applyBatch(entries []*raft.Log) {
	last := entries[len(entries)-1]
	for index := r.applied + 1; index < last.Index; index++ {
		if entry := r.logs.entries[index]; entry != nil {
			r.apply(entry, 0)
		}
	}
	if last.Index > r.applied || last.Type == raft.LogCommand {
		r.apply(last, r.digest())
	}
}

type configurationFSM struct {
	observedFSM
	store raft.ConfigurationStore
}

func (f configurationFSM) StoreConfiguration(index uint64, configuration raft.Configuration) {
	_ = f.reporter.call("FSM.Apply", func() error {
		f.store.StoreConfiguration(index, configuration)
		return nil
	}, nil)
}
