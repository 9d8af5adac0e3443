//go:build go1.27

package squall

import (
	"bytes"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"fmt"
	"time"
)

// A Node is a process's connection to the simulator. Its methods may be called from any goroutine.
//
// Messages, replies, events and file operations are effects, which Squall performs in the order of the
// calls. It can crash the node before, during or after any of them.
type Node struct {
	// ID stays the same across restarts.
	ID NodeID `json:"id"`
	// Incarnation is the number of earlier starts of this node.
	Incarnation uint64 `json:"incarnation"`
	// Voters and Learners are the initial members of the cluster. Both are empty if Join is set.
	Voters   []NodeID `json:"voters"`
	Learners []NodeID `json:"learners"`
	// Join is set if a node without files must wait to be added to an existing cluster.
	Join bool `json:"join"`
	// HasPriorState is set if the node sent messages or replies in an earlier incarnation, or had a
	// durable term when its disk was wiped. If such a node has no files, it has lost its vote and log,
	// and must refuse to start.
	HasPriorState bool `json:"has_prior_state"`
	// Files holds the contents of each file when the node started, by path.
	Files map[string][]byte `json:"files"`
	Settings

	options map[string]jsontext.Value
	bug     string
	// isActive caches the results of WorksAround.
	isActive                  map[string]bool
	hasStarted, hasDiskFailed bool

	// effects holds the effects of the current turn. They are encoded at once, because callers may reuse
	// their buffers.
	effects     bytes.Buffer
	lastToken   uint64
	submissions map[uint64]chan error
	deliveries  map[uint64]func(bool)
}

// effect queues the effect {name: fields}.
func (n *Node) effect(name string, fields any) { tagged{name, fields}.appendTo(&n.effects) }

// Emit reports a change in the node's Raft state to Squall's checks.
func (n *Node) Emit(event Event) { n.effect("raft", tagged{event.kind(), event}) }

type storageCallJSON struct {
	Method string `json:"method"`
	Stage  string `json:"stage"`
}

// StorageCall runs call, and reports it as a call of one of the [System.StorageMethods]. Faults can then be
// aimed inside it, and explanations name it.
func (n *Node) StorageCall(method string, call func() error) error {
	n.effect("storage_call", storageCallJSON{method, "begins"})
	if err := call(); err != nil {
		n.effect("storage_call", storageCallJSON{method, "fails"})
		return err
	}
	n.effect("storage_call", storageCallJSON{method, "succeeds"})
	return nil
}

// HasBug reports whether the scenario injects the [Bug] with this ID.
func (n *Node) HasBug(id string) bool { return n.bug == id }

// Bool returns the value of a [BoolOption]. It panics if the system doesn't declare the option.
func (n *Node) Bool(key string) bool { return option[bool](n, key) }

// Int returns the value of an [IntOption]. It panics if the system doesn't declare the option.
func (n *Node) Int(key string) int { return option[int](n, key) }

// Duration returns the value of a [DurationOption]. It panics if the system doesn't declare the option.
func (n *Node) Duration(key string) time.Duration { return option[time.Duration](n, key) }

// WorksAround reports whether a [Workaround] is active. It panics if the system doesn't declare it.
func (n *Node) WorksAround(key string) bool {
	isActive, ok := n.isActive[key]
	if !ok {
		isActive = n.Bool(key) && n.Bool(workaroundsKey)
		n.isActive[key] = isActive
	}
	return isActive
}

func option[T any](n *Node, key string) (value T) {
	if err := json.Unmarshal(n.options[key], &value, wireFormat); err != nil {
		panic(fmt.Sprintf("squall: the system declares no option %q of type %T", key, value))
	}
	return value
}

// A MessageKind classifies a message for faults, checks and traces.
type MessageKind string

// The kinds of message.
const (
	MsgPreVote           MessageKind = "PreVote"
	MsgPreVoteResponse   MessageKind = "PreVoteResp"
	MsgVote              MessageKind = "Vote"
	MsgVoteResponse      MessageKind = "VoteResp"
	MsgAppend            MessageKind = "Append"
	MsgAppendResponse    MessageKind = "AppendResp"
	MsgHeartbeat         MessageKind = "Heartbeat"
	MsgHeartbeatResponse MessageKind = "HeartbeatResp"
	MsgSnapshot          MessageKind = "Snapshot"
	MsgReadIndex         MessageKind = "ReadIndex"
	MsgReadIndexResponse MessageKind = "ReadIndexResp"
	MsgTimeoutNow        MessageKind = "TimeoutNow"
	MsgTransferLeader    MessageKind = "TransferLeader"
	MsgPropose           MessageKind = "Propose"
)

// A Message is a message to another node. Only To and Body are required. The fields from Kind on
// summarize the body for Squall, and are unknown if they are left empty.
type Message struct {
	To   NodeID `json:"to"`
	Body []byte `json:"body"`
	// OnDelivery, if set, is called when the message has been delivered or lost. It must not block.
	OnDelivery func(delivered bool) `json:"-"`

	Kind MessageKind `json:"kind,omitempty"`
	// Name is the library's own name for the message type.
	Name string  `json:"name,omitempty"`
	Term *uint64 `json:"term,omitempty"`
	// Index is the index before an append's entries, the last index in a response, or a snapshot's index.
	Index *uint64 `json:"index,omitempty"`
	// LogTerm is the term of the entry at Index.
	LogTerm *uint64 `json:"log_term,omitempty"`
	Commit  *uint64 `json:"commit,omitempty"`
	Entries *int    `json:"entries,omitempty"`
	Reject  *bool   `json:"reject,omitempty"`
}

// Send sends a message. It doesn't block, and doesn't retain the body.
func (n *Node) Send(message Message) {
	var token uint64
	if message.OnDelivery != nil {
		n.lastToken++
		token = n.lastToken
		n.deliveries[token] = message.OnDelivery
	}
	n.effect("send", &sendJSON{message, len(message.Body), token})
}

type sendJSON struct {
	Message
	Bytes int    `json:"bytes"`
	Token uint64 `json:"token,omitempty"`
}

// A FileOp is an operation on the node's simulated disk. Paths are relative, with slashes as separators.
type FileOp tagged

type fileJSON struct {
	Path   string  `json:"path"`
	Offset *uint64 `json:"offset,omitempty"`
	Len    *uint64 `json:"len,omitempty"`
	Data   []byte  `json:"data,omitzero"`
}

func nonNil(data []byte) []byte {
	if data == nil {
		return []byte{}
	}
	return data
}

// AppendFile appends to a file, creating it if necessary.
func AppendFile(path string, data []byte) FileOp {
	return FileOp{"append", fileJSON{Path: path, Data: nonNil(data)}}
}

// WriteFile writes to a file at an offset, creating it if necessary.
func WriteFile(path string, offset uint64, data []byte) FileOp {
	return FileOp{"write", fileJSON{Path: path, Offset: &offset, Data: nonNil(data)}}
}

// TruncateFile shortens a file to size bytes.
func TruncateFile(path string, size uint64) FileOp {
	return FileOp{"truncate", fileJSON{Path: path, Len: &size}}
}

// SyncFile makes a file's contents durable. Its name needs a separate [SyncDir].
func SyncFile(path string) FileOp { return FileOp{"sync", fileJSON{Path: path}} }

// RemoveFile removes a file, if it exists.
func RemoveFile(path string) FileOp { return FileOp{"remove", fileJSON{Path: path}} }

// RenameFile renames a file, replacing any file at the destination.
func RenameFile(from, to string) FileOp {
	return FileOp{"rename", map[string]string{"from": from, "to": to}}
}

// SyncDir makes the creations, renames and removals in a directory durable. The top level is "".
func SyncDir(dir string) FileOp { return FileOp{"sync_dir", map[string]string{"dir": dir}} }

// A DiskError is the failure of a [FileOp].
type DiskError struct {
	Op   string `json:"effect"`
	Path string `json:"path"`
	// Code is "EIO", "ENOSPC" or "ENOENT".
	Code string `json:"error"`
}

func (e *DiskError) Error() string { return fmt.Sprintf("%s of %s: %s", e.Op, e.Path, e.Code) }

// Write queues file operations and returns at once. The whole node pauses while they run, as a
// single-threaded server does, so later messages and replies are only sent afterward. If an operation
// fails, the later effects are discarded and the node halts.
func (n *Node) Write(ops ...FileOp) {
	for _, op := range ops {
		n.effect(op.name, op.fields)
	}
}

// Submit performs file operations in order, and blocks the calling goroutine until they finish. The rest
// of the node keeps running. It stops at the first failure, and returns a [*DiskError].
//
// Until [System.Start] has returned, Submit behaves like [Node.Write], so that recovery takes one turn.
func (n *Node) Submit(ops ...FileOp) error {
	if !n.hasStarted {
		n.Write(ops...)
		return nil
	}
	token, done := n.newSubmission()
	effects := make([]tagged, len(ops))
	for i, op := range ops {
		effects[i] = tagged(op)
	}
	n.effect("submit", struct {
		Effects []tagged `json:"effects"`
		Token   uint64   `json:"token"`
	}{effects, token})
	return <-done
}

// CheckRead checks whether a read of a file succeeds, and returns a [*DiskError] if not. Call it
// before using contents that the node holds in memory, but that a real one would read from the file. It
// blocks like [Node.Submit], and always succeeds until [System.Start] has returned.
func (n *Node) CheckRead(path string) error {
	if !n.hasStarted {
		return nil
	}
	token, done := n.newSubmission()
	n.effect("read", struct {
		Token uint64 `json:"token"`
		Path  string `json:"path"`
	}{token, path})
	return <-done
}

// newSubmission returns a new token, and the channel that receives the result for it.
func (n *Node) newSubmission() (uint64, <-chan error) {
	n.lastToken++
	done := make(chan error, 1)
	n.submissions[n.lastToken] = done
	return n.lastToken, done
}

// HasDiskFailed reports whether [Node.Submit] or [Node.CheckRead] has returned an error since the node started.
func (n *Node) HasDiskFailed() bool { return n.hasDiskFailed }

// A HaltReason is the general cause of a node's exit.
type HaltReason string

// The reasons for halting. The last three fail the run, unless a disk fault explains them.
const (
	Stopped      HaltReason = "stopped"      // Squall asked the node to stop.
	Removed      HaltReason = "removed"      // The node was removed from the cluster.
	DiskFailed   HaltReason = "disk-failed"  // A file operation failed. Squall restarts the node.
	Exited       HaltReason = "exited"       // Like DiskFailed if it names a disk error, or is in [System.DiskErrorExits].
	Corrupt      HaltReason = "corrupt"      // The node's files are damaged.
	Inconsistent HaltReason = "inconsistent" // The node's files and configuration contradict each other.
	Library      HaltReason = "library"      // The Raft library returned a fatal error.
)

// unsupported ends the run with an error in the test's setup.
const unsupported HaltReason = "unsupported"

// A Halt explains why a node exits or refuses to start.
type Halt struct {
	Reason HaltReason `json:"reason"`
	Detail string     `json:"detail"`
}

func (h *Halt) Error() string { return fmt.Sprintf("%s: %s", h.Reason, h.Detail) }

// Halt shuts the node down once its earlier effects have been performed. It returns to the caller, but
// all later effects are discarded.
func (n *Node) Halt(reason HaltReason, detail string) {
	n.effect("halt", Halt{reason, detail})
}
