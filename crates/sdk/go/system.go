//go:build go1.27

// Package squall runs a Go program as a node in Squall, a deterministic simulator for Raft.
//
// A program describes itself with a [System] and calls [Main]. Squall starts one process per node
// and controls its clock, network and disk through the [Node].
//
// # Determinism
//
// The program must be built with the deterministic runtime, using the squall-go command or package
// [squall/squalltest]. In that runtime, goroutines, channels, select, package sync, package time, map
// iteration, math/rand and crypto/rand all work as usual, but depend only on the run's seed:
//
//   - One goroutine runs at a time, until it blocks. There is no preemption, so a busy-wait loop hangs
//     the node, and data races between blocking points are not explored.
//   - The clock stands still until every goroutine is blocked.
//   - The environment is empty, except for GOCOVERDIR.
//   - No signals arrive, and signal.Notify does nothing.
//
// Writing a real file or opening a socket ends the run with an error, and cgo must not be used.
// Standard output carries the protocol. Write logs to standard error, which Squall records in the trace.
package squall

import (
	"hash/crc32"
	"math/rand/v2"
	"time"
)

// ProtocolVersion is the version of the subprocess protocol that this package speaks.
const ProtocolVersion = 1

// A NodeID identifies a node. IDs start at 1, and 0 means no node.
type NodeID = uint64

// A System describes a system under test: the faults that it tolerates, the requests that it supports,
// and how to start one of its nodes. Squall never does anything that the description rules out.
type System struct {
	// Name and Version identify the system in traces. Both are required.
	Name    string `json:"name"`
	Version string `json:"version"`
	// Links is the kind of network that the system tolerates. The default is [Streams].
	Links Links `json:"links,omitempty"`
	// Restart says whether nodes can recover from a crash. The default is [Volatile].
	Restart Restart `json:"restart,omitempty"`
	// Capabilities lists the supported features, in addition to get and put.
	Capabilities []Capability `json:"capabilities,omitempty"`
	// Values is the set of bytes that the system accepts in a value. The default is [PlainValues].
	Values Alphabet `json:"values,omitempty"`
	// MaxValueBytes is the length of the largest value that the system accepts, or 0 if it has no limit.
	MaxValueBytes uint32 `json:"max_value_bytes,omitempty"`
	// StorageMethods lists the methods that nodes pass to [Node.StorageCall].
	StorageMethods []string `json:"storage_methods,omitempty"`
	// DiskErrorExits lists the messages with which a node panics or halts as [Exited] for a disk error, if
	// they don't name it. Each is only exempt within 5 s of such an error.
	DiskErrorExits []string `json:"disk_error_exits,omitempty"`
	// Events lists the kinds of event that nodes pass to [Node.Emit], as zero values. A check only runs
	// if all the events that it needs are listed or have been seen.
	Events []Event `json:"-"`
	// Variations lists the legal variations of Raft that the system may exhibit. Each one turns off the
	// rules of the spec check that it would break. A nil slice allows all but [HalfQuorumCommits].
	Variations []Variation `json:"variations,omitzero"`
	// DisabledRules lists the rules that the system is not held to, such as "spec/vote-not-durable".
	DisabledRules []string `json:"disabled_rules,omitempty"`
	// Honors lists the portable settings that the system takes from [Settings], by their names in the
	// protocol, such as "election_timeout". Fixed gives the values that it uses for the others.
	Honors []string       `json:"honors,omitempty"`
	Fixed  map[string]any `json:"fixed,omitempty"`
	// Options declares the system's own keys in a scenario's [node] table.
	Options []Option `json:"options,omitempty"`
	// Bugs declares the bugs that a scenario can inject. See [Node.HasBug].
	Bugs []Bug `json:"bugs,omitempty"`
	// Models declares replicated objects other than a key-value store.
	Models []Model `json:"models,omitempty"`
	// OnlyModel names the model that clients must use, if the system has no key-value store.
	OnlyModel string `json:"only_model,omitempty"`

	// Start recovers a node from [Node.Files] and returns its handler. It may start goroutines and wait
	// for them, but messages and requests are rejected for as long as it waits for the clock.
	// If it returns an error, the node halts; use a [*Halt] to give a reason other than [Library].
	Start func(*Node) (Handler, error) `json:"-"`
}

// A Handler receives a node's messages and client requests.
type Handler interface {
	// Receive handles a message from another node. It must not block.
	Receive(from NodeID, body []byte)
	// Serve handles a client request. Each call runs in its own goroutine, and may block.
	Serve(*Request)
	// Flush is called when a batch of inputs has been delivered and all goroutines are blocked. It must
	// not block.
	Flush()
}

// A LinkHandler is a [Handler] that tracks the state of its connections. Its methods must not block.
type LinkHandler interface {
	// LinkChanged reports that a peer has become reachable or unreachable.
	LinkChanged(peer NodeID, up bool)
	// LinkReset reports that messages from a peer were lost. It is only called for [Connections].
	LinkReset(peer NodeID)
}

// A Stopper is a [Handler] with a graceful shutdown. Other handlers halt as soon as they are asked to.
type Stopper interface {
	// Stop runs in its own goroutine, and the node halts when it returns.
	Stop()
}

// Links is the set of faults that the network may inflict on messages.
type Links string

// The kinds of network.
const (
	Streams     Links = "streams"     // Every message arrives once, in order.
	Connections Links = "connections" // Messages arrive in order, but are lost when a connection resets.
	Datagrams   Links = "datagrams"   // Messages may be lost, duplicated and reordered.
)

// Restart says whether a system's nodes can recover from a crash.
type Restart string

// The kinds of recovery.
const (
	Volatile Restart = "volatile" // Nodes keep no durable state, and never restart.
	Durable  Restart = "durable"  // Nodes recover from the files that they synced.
)

// An Alphabet is the set of bytes that a system accepts in a value.
type Alphabet string

// The alphabets.
const (
	PlainValues Alphabet = "plain" // ASCII letters and digits, and ".", ";" and "_".
	AnyText     Alphabet = "text"  // Any UTF-8, including quotes, newlines and NUL.
	AnyBytes    Alphabet = "bytes" // Any bytes, including invalid UTF-8.
)

// A Capability is an optional feature of a system.
type Capability string

// The capabilities.
const (
	CanDelete     Capability = "delete"         // [Delete] operations.
	CanCAS        Capability = "cas"            // [CAS] operations.
	CanAppend     Capability = "append"         // [Append] operations.
	CanCall       Capability = "call"           // [Call] operations of any model.
	Sessions      Capability = "sessions"       // Retried requests take effect once.
	Membership    Capability = "membership"     // Voters can be added and removed one at a time.
	Joint         Capability = "joint"          // Several membership changes can be made at once.
	Learners      Capability = "learners"       // Non-voting members.
	CanTransfer   Capability = "transfer"       // Leadership transfer.
	LeaseReads    Capability = "lease-reads"    // Reads in [Lease] mode.
	AlwaysReplies Capability = "always-replies" // Every request eventually gets a reply.

	// ToleratesPartialPartitions means that a connected quorum makes progress even if partially
	// connected nodes try to disrupt it. This requires pre-vote and check-quorum.
	ToleratesPartialPartitions Capability = "tolerates-partial-partitions"
	// ToleratesDegradedNodes means that a healthy quorum makes progress even if another node, which
	// may be the leader, keeps running with a hung or failing disk, a faulty clock or slow links.
	ToleratesDegradedNodes Capability = "tolerates-degraded-nodes"
	// ConservesResources means that an idle cluster does little more than exchange heartbeats, and that
	// nodes delete obsolete log segments. It enables the resources check.
	ConservesResources Capability = "conserves-resources"
)

// A Variation is a behavior that is safe in some Raft implementations, but indicates a bug in an
// implementation that is not designed for it.
type Variation string

// The variations.
const (
	EarlyVoteRequests    Variation = "early-vote-requests"   // Votes are requested before the node's own is durable.
	EarlyElections       Variation = "early-elections"       // A node may campaign at any time.
	LateElections        Variation = "late-elections"        // A voter without a leader may delay its campaign.
	DisruptiveVotes      Variation = "disruptive-votes"      // A node may vote although it has a live leader.
	SelectiveVotes       Variation = "selective-votes"       // A node may refuse an eligible candidate.
	UncappedHeartbeats   Variation = "uncapped-heartbeats"   // A heartbeat's commit index isn't limited to the match index.
	RedundantSnapshots   Variation = "redundant-snapshots"   // A follower may install a snapshot that it doesn't need.
	EarlyTransfers       Variation = "early-transfers"       // A leader may hand over to a node that is behind, and keep proposing.
	ExtendedLeases       Variation = "extended-leases"       // A lease may outlast the election timeout, and serve followers.
	DeferredSteps        Variation = "deferred-steps"        // Messages may be queued, reordered or dropped inside the node.
	LateEvents           Variation = "late-events"           // Events may be reported after the messages that reflect them.
	UnclassifiedMessages Variation = "unclassified-messages" // Messages without a kind may take part in the protocol.
	HalfQuorumCommits    Variation = "half-quorum-commits"   // Half of the voters may commit, except during and just after a change of members.
)

// An Option is a key that scenarios can set in their [node] table. Create one with [BoolOption],
// [IntOption], [DurationOption] or [Workaround].
type Option struct {
	Key     string `json:"key"`
	About   string `json:"about"`
	Type    string `json:"type"`
	Default any    `json:"default"`
	Min     uint64 `json:"min,omitempty"`
	Max     uint64 `json:"max,omitempty"`
	// PerNode allows a restart fault to change the option on one node.
	PerNode bool `json:"per_node,omitempty"`
	// NotSampled is the reason why swarm testing must not vary the option, if there is one.
	NotSampled string `json:"not_sampled,omitempty"`
	// Workaround is set by [Workaround].
	Workaround bool `json:"workaround,omitempty"`
}

// BoolOption declares an option that is read with [Node.Bool].
func BoolOption(key string, value bool, about string) Option {
	return Option{Key: key, About: about, Type: "boolean", Default: value}
}

// IntOption declares an option between low and high, inclusive, that is read with [Node.Int].
func IntOption(key string, value, low, high uint64, about string) Option {
	return Option{Key: key, About: about, Type: "integer", Default: value, Min: low, Max: high}
}

// DurationOption declares an option that is read with [Node.Duration].
func DurationOption(key string, value time.Duration, about string) Option {
	return Option{Key: key, About: about, Type: "duration", Default: value}
}

// workaroundsKey is the option that turns off all of a system's workarounds.
const workaroundsKey = "workarounds"

// Workaround declares an option that avoids a known bug in the Raft library, and is read with
// [Node.WorksAround]. It is on unless the scenario sets it, or the option "workarounds", to false. Squall
// lists the active workarounds in the result of a run.
func Workaround(key, about string) Option {
	option := BoolOption(key, true, about)
	option.NotSampled, option.Workaround = "turning it off exposes a known bug", true
	return option
}

// A Bug is a deliberate defect that shows whether a scenario is able to find it.
type Bug struct {
	ID    string `json:"id"`
	About string `json:"about"`
}

// A Model is the sequential specification of a replicated object, and a generator for its operations.
// Squall checks histories for linearizability against it. Its functions must be pure.
type Model struct {
	Name  string      `json:"name"`
	About string      `json:"about"`
	Calls []ModelCall `json:"calls"`
	// Step applies an operation to a state, which is initially empty. Equal states must be equal strings.
	// Every model also has the operation "read", which returns the state and is not passed to Step.
	Step func(state, call, argument string) (next, result string) `json:"-"`
	// Generate returns a random operation with its argument, such as "enqueue 7". No two operations in
	// a run have the same client and number.
	Generate func(random *rand.Rand, client, number uint64) string `json:"-"`
}

// A ModelCall declares one operation of a [Model].
type ModelCall struct {
	Name         string `json:"name"`
	ReturnsValue bool   `json:"returns_value"`
}

// Settings are the node settings that have the same meaning for every Raft implementation.
type Settings struct {
	// Tick is the unit of ElectionTicks and HeartbeatTicks.
	Tick time.Duration `json:"tick"`
	// ElectionTicks is the minimum election timeout.
	ElectionTicks int `json:"election_ticks"`
	// HeartbeatTicks is the interval between a leader's heartbeats.
	HeartbeatTicks int  `json:"heartbeat_ticks"`
	PreVote        bool `json:"pre_vote"`
	CheckQuorum    bool `json:"check_quorum"`
	// SnapshotEvery is the number of applied entries between snapshots, or 0 to disable snapshots.
	SnapshotEvery uint64 `json:"snapshot_every"`
	// CatchUpEntries is the number of entries that are retained after compaction.
	CatchUpEntries uint64 `json:"catch_up_entries"`
	// ReadMode is the mode that clients will request.
	ReadMode ReadPath `json:"read_mode"`
}

// ElectionTimeout returns the minimum election timeout.
func (s Settings) ElectionTimeout() time.Duration {
	return s.Tick * time.Duration(s.ElectionTicks)
}

// Digest returns a hash of its arguments that is the same in every process. It is never 0. To hash a map,
// add up the digests of its entries.
func Digest(parts ...[]byte) uint64 {
	var hash uint64
	for _, part := range parts {
		hash = (hash ^ uint64(len(part))<<32 ^ uint64(crc32.ChecksumIEEE(part))) + 1
		hash *= 0x9e3779b97f4a7c15
		hash ^= hash >> 29
	}
	return hash | 1
}
