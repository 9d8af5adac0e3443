//go:build go1.27

package squall

// An Event is a change in a node's Raft state. Events are optional, and each kind enables more of Squall's
// checks.
//
// Emit an event at the point where it becomes true. If one step causes several, the order is: [Recovered],
// a step-down, [SnapshotInstalled], [Truncated], [Appended], becoming leader, [Persisted], [Committed],
// [Applied], [SnapshotTaken], [Compacted]. A digest of 0 means that the digest is unknown.
type Event interface {
	kind() string
}

// A Role is a node's role in the Raft protocol.
type Role string

// The roles.
const (
	Follower     Role = "follower"
	PreCandidate Role = "pre-candidate"
	Candidate    Role = "candidate"
	Leader       Role = "leader"
	Learner      Role = "learner"
)

// An EntryKind is the kind of a log entry.
type EntryKind string

// The kinds of log entry.
const (
	CommandEntry EntryKind = "command" // A command for the state machine.
	EmptyEntry   EntryKind = "empty"   // A no-op.
	ConfEntry    EntryKind = "conf"    // A membership change.
)

// Recovered reports the state that a node found on its disk. It must be the first event after every start,
// followed by an [Appended] for each entry from FirstIndex on.
type Recovered struct {
	Term       uint64 `json:"term"`
	Vote       NodeID `json:"vote"`
	Commit     uint64 `json:"commit"`
	FirstIndex uint64 `json:"first_index"`
	// BaseTerm is the term of the entry before FirstIndex, or 0 if it is unknown.
	BaseTerm       uint64 `json:"base_term"`
	SnapshotIndex  uint64 `json:"snapshot_index"`
	SnapshotDigest uint64 `json:"snapshot_digest,omitempty"`
}

// TornTail reports that recovery discarded an incomplete write. It may precede [Recovered].
type TornTail struct {
	Bytes int `json:"bytes"`
}

// RoleChanged reports a change of role, term or known leader.
type RoleChanged struct {
	Role   Role   `json:"role"`
	Term   uint64 `json:"term"`
	Leader NodeID `json:"leader"`
}

// Voted reports that the node granted its vote, possibly to itself. The vote need not be durable yet.
type Voted struct {
	Term      uint64 `json:"term"`
	Candidate NodeID `json:"candidate"`
}

// Appended reports a new entry in the in-memory log. Digest covers the entry's kind and payload.
type Appended struct {
	Index  uint64    `json:"index"`
	Term   uint64    `json:"term"`
	Kind   EntryKind `json:"kind"`
	Digest uint64    `json:"digest"`
}

// Truncated reports that the entries from an index on were removed from the in-memory log.
type Truncated struct {
	From uint64 `json:"from"`
}

// Persisted reports the term, vote, commit index and last log index that are now durable.
type Persisted struct {
	Term      uint64 `json:"term"`
	Vote      NodeID `json:"vote"`
	Commit    uint64 `json:"commit"`
	LastIndex uint64 `json:"last_index"`
}

// Committed reports that the commit index advanced.
type Committed struct {
	Index uint64 `json:"index"`
}

// Applied reports that an entry was applied. Digest covers the whole state machine afterward.
type Applied struct {
	Index  uint64 `json:"index"`
	Term   uint64 `json:"term,omitempty"`
	Digest uint64 `json:"digest,omitempty"`
}

// Configured reports the cluster configuration that the node now uses. Index is that of the entry that
// introduced it, or 0 for the initial one. Outgoing holds the previous voters during joint consensus.
type Configured struct {
	Index    uint64   `json:"index"`
	Voters   []NodeID `json:"voters,omitempty"`
	Outgoing []NodeID `json:"outgoing,omitempty"`
	Learners []NodeID `json:"learners,omitempty"`
}

// SnapshotTaken reports that a snapshot of the node's own state machine is durable.
type SnapshotTaken Applied

// SnapshotSent reports that the node sent a snapshot to a peer.
type SnapshotSent struct {
	To    NodeID `json:"to"`
	Index uint64 `json:"index"`
}

// SnapshotInstalled reports that a leader's snapshot replaced the state machine and the whole log. Report
// any later entries that the node keeps with [Appended].
type SnapshotInstalled Applied

// Compacted reports that the entries before an index were discarded.
type Compacted struct {
	FirstIndex uint64 `json:"first_index"`
}

// ReadServed reports that a read was served at an applied index. [Request.ReplyRead] emits it.
type ReadServed struct {
	Request uint64   `json:"request"`
	Path    ReadPath `json:"path"`
	Index   uint64   `json:"index"`
}

// Proposed reports that a request was proposed, or forwarded to the leader.
type Proposed struct {
	Request   uint64 `json:"request"`
	Forwarded bool   `json:"forwarded"`
}

// TransferStarted reports that the leader started a leadership transfer.
type TransferStarted struct {
	To NodeID `json:"to"`
}

// TransferEnded reports the end of a leadership transfer, and whether its target became leader.
type TransferEnded struct {
	To    NodeID `json:"to"`
	Moved bool   `json:"moved"`
}

// LeaseRefused reports that the leader had no valid lease for a read, and confirmed its leadership instead.
type LeaseRefused struct {
	Request uint64 `json:"request"`
}

func (Recovered) kind() string         { return "recovered" }
func (TornTail) kind() string          { return "torn_tail" }
func (RoleChanged) kind() string       { return "role" }
func (Voted) kind() string             { return "vote" }
func (Appended) kind() string          { return "append" }
func (Truncated) kind() string         { return "truncate" }
func (Persisted) kind() string         { return "persisted" }
func (Committed) kind() string         { return "commit" }
func (Applied) kind() string           { return "apply" }
func (Configured) kind() string        { return "conf" }
func (SnapshotTaken) kind() string     { return "snapshot_taken" }
func (SnapshotSent) kind() string      { return "snapshot_sent" }
func (SnapshotInstalled) kind() string { return "snapshot_installed" }
func (Compacted) kind() string         { return "compact" }
func (ReadServed) kind() string        { return "read" }
func (Proposed) kind() string          { return "proposed" }
func (TransferStarted) kind() string   { return "transfer" }
func (TransferEnded) kind() string     { return "transfer_ended" }
func (LeaseRefused) kind() string      { return "lease_refused" }

// AllEvents returns every kind of event, for the [System.Events] of a system that reports them all.
func AllEvents() []Event {
	return []Event{
		Recovered{}, TornTail{}, RoleChanged{}, Voted{}, Appended{}, Truncated{}, Persisted{}, Committed{},
		Applied{}, Configured{}, SnapshotTaken{}, SnapshotSent{}, SnapshotInstalled{}, Compacted{},
		ReadServed{}, Proposed{}, TransferStarted{}, TransferEnded{}, LeaseRefused{},
	}
}
