//go:build go1.27

package squall

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"unicode/utf8"
)

// An OpKind identifies what a client asks for.
type OpKind string

// The kinds of request. All but Get and Put require a [Capability].
const (
	Get         OpKind = "get"          // Returns the value of Key.
	Put         OpKind = "put"          // Sets Key to Value.
	Delete      OpKind = "delete"       // Removes Key.
	CAS         OpKind = "cas"          // Sets Key to Value if its value is Expect.
	Append      OpKind = "append"       // Appends Value to the value of Key.
	Call        OpKind = "call"         // Calls a model's operation on Key. Value is like "queue.enqueue 7".
	OpenSession OpKind = "open-session" // Opens a client session.
	Reconfigure OpKind = "reconfigure"  // Changes the cluster's membership.
	Transfer    OpKind = "transfer"     // Transfers leadership.
)

// Bytes is a key or value. A nil Bytes is an absent value, which is different from an empty one.
type Bytes []byte

type binaryJSON struct {
	Base64 []byte `json:"base64"`
}

// MarshalJSON encodes valid UTF-8 as a string, and anything else as an object with base64 data.
func (b Bytes) MarshalJSON() ([]byte, error) {
	switch {
	case b == nil:
		return []byte("null"), nil
	case utf8.Valid(b):
		return json.Marshal(string(b))
	}
	return json.Marshal(binaryJSON{b})
}

// UnmarshalJSON is the inverse of [Bytes.MarshalJSON].
func (b *Bytes) UnmarshalJSON(data []byte) error {
	if data[0] == '"' {
		var text string
		err := json.Unmarshal(data, &text)
		*b = append(Bytes{}, text...)
		return err
	}
	var binary binaryJSON
	err := json.Unmarshal(data, &binary)
	*b = binary.Base64
	return err
}

// An Op is an operation on the state machine. It can be encoded as JSON, for example in a log entry.
type Op struct {
	Kind   OpKind `json:"op"`
	Key    Bytes  `json:"key,omitzero"`
	Value  Bytes  `json:"value,omitzero"`
	Expect Bytes  `json:"expect,omitzero"`
}

// Apply executes a key-value operation on the key's current value, and returns the new value and the
// result. It doesn't modify current, and panics if the operation is of another kind.
func (op Op) Apply(current Bytes) (Bytes, Result) {
	switch op.Kind {
	case Get:
		return current, Value(current)
	case Put:
		return op.Value, Done()
	case Delete:
		return nil, Done()
	case Append:
		return append(append(Bytes{}, current...), op.Value...), Done()
	case CAS:
		if (current == nil) == (op.Expect == nil) && bytes.Equal(current, op.Expect) {
			return op.Value, Swapped(true)
		}
		return current, Swapped(false)
	}
	panic(fmt.Sprintf("squall: %q is not a key-value operation", op.Kind))
}

// A Result is the outcome of a request that took effect.
type Result struct {
	fields resultJSON
}

type resultJSON struct {
	Value   *Bytes  `json:"value,omitempty"`
	Done    bool    `json:"done,omitempty"`
	Swapped *bool   `json:"swapped,omitempty"`
	Changed bool    `json:"changed,omitempty"`
	Session *uint64 `json:"session,omitempty"`
}

// Value returns the result of a [Get], or of a [Call] that returns a value. Pass nil if the key is absent.
func Value(value Bytes) Result { return Result{resultJSON{Value: new(slices.Clone(value))}} }

// Done returns the result of a [Put], [Delete] or [Append], or of a [Call] that returns no value.
func Done() Result { return Result{resultJSON{Done: true}} }

// Swapped returns the result of a [CAS].
func Swapped(swapped bool) Result { return Result{resultJSON{Swapped: &swapped}} }

// Changed returns the result of a [Reconfigure] or [Transfer] that is now in effect.
func Changed() Result { return Result{resultJSON{Changed: true}} }

// SessionOpened returns the result of an [OpenSession].
func SessionOpened(id uint64) Result { return Result{resultJSON{Session: &id}} }

// A ReadPath is the mechanism by which a request is served (Raft thesis §6.4).
type ReadPath string

// The read paths. Clients only ask for the first four.
const (
	ReadIndex         ReadPath = "read-index"          // The leader confirms its leadership first.
	Lease             ReadPath = "lease"               // The leader relies on its lease.
	Log               ReadPath = "log"                 // The request goes through the log.
	Local             ReadPath = "local"               // The node reads its own state, which may be stale.
	FollowerReadIndex ReadPath = "follower-read-index" // A follower gets a read index from the leader.
	SessionTable      ReadPath = "session"             // The result of an earlier attempt is returned.
	Stale             ReadPath = "stale"               // The system documents that the read may be stale.
)

// A Refusal is the reason that a request definitely did not take effect. See also [Request.Redirect].
type Refusal string

// The reasons for refusing a request.
const (
	Dropped        Refusal = "dropped"         // The proposal never reached the log.
	Overloaded     Refusal = "overloaded"      // The client should retry later.
	SessionExpired Refusal = "session-expired" // The session doesn't exist.
	Superseded     Refusal = "superseded"      // The session has executed a later request.
	ChangePending  Refusal = "change-pending"  // Another membership change or transfer is in progress.
	InvalidChange  Refusal = "invalid-change"  // The change is not valid for the current membership.
	ReadTimeout    Refusal = "read-timeout"    // The read could not be confirmed in time.
	TransferFailed Refusal = "transfer-failed" // The leadership transfer did not complete.
	Stopping       Refusal = "stopping"        // The node is shutting down or is not a member.
	Unsupported    Refusal = "unsupported"     // The system doesn't support the request.
	TooLarge       Refusal = "too-large"       // A key or value exceeds the size limit.
)

// A Session identifies a request within a client session. Retries of a request have the same value.
type Session struct {
	ID  uint64 `json:"id"`
	Seq uint64 `json:"seq"`
}

// A Request is a request from a client or an operator. Reply to it at most once, from any goroutine.
type Request struct {
	// ID identifies the request in events.
	ID uint64 `json:"id"`
	Op
	// Read is the requested path if the operation is a read, and empty otherwise.
	Read ReadPath `json:"read"`
	// Session is set if retries of the operation must take effect only once.
	Session *Session `json:"session"`

	// Voters and Learners are the nodes that a [Reconfigure] adds, promotes or demotes, and Remove are the
	// nodes that it removes.
	Voters   []NodeID `json:"voters"`
	Learners []NodeID `json:"learners"`
	Remove   []NodeID `json:"remove"`
	// Joint requests joint consensus even for a single change.
	Joint bool `json:"joint"`
	// To is the target of a [Transfer].
	To NodeID `json:"to"`

	node *Node
}

type replyJSON struct {
	ID uint64 `json:"id"`
	resultJSON
	Index   uint64   `json:"index,omitempty"`
	Path    ReadPath `json:"path,omitempty"`
	Refused Refusal  `json:"refused,omitempty"`
	Leader  NodeID   `json:"leader,omitempty"`
	Unknown bool     `json:"unknown,omitempty"`
}

// Reply reports that the request took effect at the given log index, or 0 if the index is unknown.
func (r *Request) Reply(result Result, index uint64) {
	r.node.effect("reply", replyJSON{ID: r.ID, resultJSON: result.fields, Index: index})
}

// ReplyRead reports that a read was served from the state at the given applied index. It also emits a
// [ReadServed] event.
func (r *Request) ReplyRead(result Result, index uint64, path ReadPath) {
	r.node.Emit(ReadServed{Request: r.ID, Path: path, Index: index})
	r.node.effect("reply", replyJSON{ID: r.ID, resultJSON: result.fields, Index: index, Path: path})
}

// Refuse reports that the request did not take effect and never will. If in doubt, use [Request.Unknown].
func (r *Request) Refuse(reason Refusal) {
	r.node.effect("reply", replyJSON{ID: r.ID, Refused: reason})
}

// Redirect refuses the request because the node is not the leader. Pass 0 if the leader is unknown.
func (r *Request) Redirect(leader NodeID) {
	r.node.effect("reply", replyJSON{ID: r.ID, Refused: "not-leader", Leader: leader})
}

// Unknown reports that the request may have taken effect, or may do so later.
func (r *Request) Unknown() {
	r.node.effect("reply", replyJSON{ID: r.ID, Unknown: true})
}
