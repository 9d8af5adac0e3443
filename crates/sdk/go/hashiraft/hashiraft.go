//go:build go1.26

// Package hashiraft runs an application of github.com/hashicorp/raft in Squall.
//
// The library runs unmodified, with its own goroutines and timers. This package supplies its log store,
// stable store, snapshot store and transport, serves client requests, and reports Raft events. The
// application supplies its [raft.FSM] and the translation of Squall's operations, in an [App].
// The program in examples/kv is a complete example.
package hashiraft

import (
	"cmp"
	"errors"
	"math"
	"os"
	"runtime/debug"
	"slices"
	"strconv"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"squall"
	"squall/wal"
)

// An App connects an application's state machine, of type F, to Squall.
type App[F raft.FSM] struct {
	// Name identifies the application in traces.
	Name string
	// Operations lists the operations that the application supports in addition to get and put, such as
	// [squall.CanDelete].
	Operations []squall.Capability
	// NewFSM returns an empty state machine. It may also be a [raft.BatchingFSM] or a
	// [raft.ConfigurationStore].
	NewFSM func(*squall.Node) F
	// Encode returns the log command for an operation. This includes reads that go through the log.
	Encode func(squall.Op) []byte
	// Decode converts the value that FSM.Apply returned for an operation.
	Decode func(op squall.Op, response any) squall.Result
	// Read serves a read directly from the state machine. If it is nil, all reads go through the log.
	Read func(F, squall.Op) squall.Result
	// Digest hashes the whole state; see [squall.Digest]. It is optional, and lets Squall detect diverged
	// replicas and wrong snapshots at once, before any client has noticed.
	Digest func(F) uint64
	// Configure, if set, adjusts the library's configuration after the scenario's settings were applied.
	Configure func(*raft.Config)
}

// System returns the description to pass to [squall.Main]. The caller may add options, bugs and models.
func (app App[F]) System() squall.System {
	return squall.System{
		Name:         app.Name,
		Version:      libraryVersion(),
		Links:        squall.Datagrams,
		Restart:      squall.Durable,
		Capabilities: append([]squall.Capability{
			squall.Membership, squall.Learners, squall.CanTransfer, squall.ToleratesDegradedNodes,
		}, app.Operations...),
		Events:       squall.AllEvents(),
		// The library derives its heartbeat interval from the election timeout.
		Honors: []string{"election_timeout", "pre_vote", "snapshot_every", "catch_up_entries", "read_mode"},
		Fixed:  map[string]any{"check_quorum": true},
		Options: []squall.Option{
			squall.BoolOption("verify-leader", false, "Whether read-index reads use VerifyLeader instead of Barrier."),
			squall.IntOption("max-rpcs-in-flight", raft.DefaultMaxRPCsInFlight, 1, 130, "Maximum number of pipelined AppendEntries requests, as in NetworkTransport. 1 disables pipelining."),
			squall.BoolOption("heartbeat-fast-path", true, "Whether heartbeats bypass the main loop, as they do with NetworkTransport."),
			squall.BoolOption("monotonic-log", false, "Whether the log store is a MonotonicLogStore, like raft-wal and unlike raft-boltdb."),
			squall.IntOption("max-append-entries", 64, 1, 1024, "Maximum number of entries in one AppendEntries request."),
		},
		Bugs:  slices.Concat(wal.Bugs, storeBugs),
		Start: app.start,
	}
}

func libraryVersion() string {
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, module := range info.Deps {
			if module.Path == "github.com/hashicorp/raft" {
				return "hashicorp/raft " + module.Version
			}
		}
	}
	return "hashicorp/raft"
}

// A server is a running node.
type server[F raft.FSM] struct {
	*reporter
	app          App[F]
	fsm          F
	transport    *transport
	verifyLeader bool
	// barrierTerm is the latest term in which this node has completed a barrier as leader.
	barrierTerm uint64
}

func (app App[F]) start(node *squall.Node) (squall.Handler, error) {
	s := &server[F]{reporter: &reporter{node: node}, app: app, fsm: app.NewFSM(node), verifyLeader: node.Bool("verify-leader")}
	s.digest = func() uint64 { return 0 }
	if app.Digest != nil {
		s.digest = func() uint64 { return app.Digest(s.fsm) }
	}
	var err error
	if s.logs, err = openLogStore(s.reporter); err != nil {
		return nil, err
	}
	if s.snapshots, err = openSnapshotStore(s.reporter); err != nil {
		return nil, err
	}
	s.transport = newTransport(s.reporter)
	config := newConfig(node)
	if app.Configure != nil {
		app.Configure(config)
	}
	if s.logs.isNew && node.HasPriorState {
		return nil, &squall.Halt{Reason: squall.Inconsistent, Detail: "the node has lost its log"}
	}
	if s.logs.isNew && !node.Join {
		if err := raft.BootstrapCluster(config, s.logs, s.logs, s.snapshots, s.transport, initialMembers(node)); err != nil {
			return nil, err
		}
	}
	library, err := raft.NewRaft(config, observeFSM(s.reporter, s.fsm), s.logs, s.logs, s.snapshots, s.transport)
	if err != nil {
		return nil, err
	}
	// The library's goroutines don't run until this one blocks.
	s.snapshots.finishRecovery()
	s.logs.finishRecovery()
	s.attach(library)
	return s, nil
}

func newConfig(node *squall.Node) *raft.Config {
	config := raft.DefaultConfig()
	timeout := max(node.ElectionTimeout(), 10*time.Millisecond)
	config.LocalID = serverID(node.ID)
	config.HeartbeatTimeout, config.ElectionTimeout, config.LeaderLeaseTimeout = timeout, timeout, timeout
	config.CommitTimeout = timeout / 3
	config.SnapshotInterval = timeout / 2
	config.SnapshotThreshold = cmp.Or(node.SnapshotEvery, math.MaxUint64)
	config.TrailingLogs = node.CatchUpEntries
	config.PreVoteDisabled = !node.PreVote
	config.MaxAppendEntries = node.Int("max-append-entries")
	// A leader that is demoted or removed keeps running, so that it can be promoted or added again.
	config.ShutdownOnRemove = false
	config.Logger = hclog.New(&hclog.LoggerOptions{Level: hclog.Info, Output: os.Stderr, DisableTime: true})
	return config
}

func initialMembers(node *squall.Node) (members raft.Configuration) {
	for _, id := range slices.Concat(node.Voters, node.Learners) {
		server := raft.Server{ID: serverID(id), Address: address(id), Suffrage: raft.Voter}
		if slices.Contains(node.Learners, id) {
			server.Suffrage = raft.Nonvoter
		}
		members.Servers = append(members.Servers, server)
	}
	return members
}

// A node's server ID and address are both its Squall ID in decimal.
func serverID(id squall.NodeID) raft.ServerID     { return raft.ServerID(strconv.FormatUint(id, 10)) }
func address(id squall.NodeID) raft.ServerAddress { return raft.ServerAddress(serverID(id)) }

// nodeID parses a server ID or address. It returns 0 for an empty one.
func nodeID[T ~string | ~[]byte](name T) squall.NodeID {
	id, _ := strconv.ParseUint(string(name), 10, 64)
	return id
}

func (s *server[F]) Receive(from squall.NodeID, body []byte) { s.transport.receive(from, body) }

func (s *server[F]) Flush() { s.poll() }

func (s *server[F]) Serve(request *squall.Request) {
	var err error
	switch {
	case request.Kind == squall.Reconfigure:
		err = s.reconfigure(request)
	case request.Kind == squall.Transfer:
		err = s.transfer(request)
	case request.Read == "" || request.Read == squall.Log || s.app.Read == nil:
		err = s.propose(request)
	default:
		err = s.read(request)
	}
	switch {
	case err == nil:
	case errors.Is(err, raft.ErrNotLeader):
		request.Redirect(s.leader())
	case errors.Is(err, raft.ErrLeadershipTransferInProgress):
		request.Refuse(squall.ChangePending)
	case errors.Is(err, raft.ErrEnqueueTimeout):
		request.Refuse(squall.Overloaded)
	default:
		request.Unknown()
	}
}

// enqueueTimeout returns how long a request waits for the library's main loop to accept it.
func (s *server[F]) enqueueTimeout() time.Duration { return 2 * s.node.ElectionTimeout() }

// wait waits for a future, and then reports the state changes that led to its result.
func (s *server[F]) wait(future raft.Future) error {
	err := future.Error()
	s.poll()
	return err
}

// propose, read, reconfigure and transfer either reply to the request or return an error.
func (s *server[F]) propose(request *squall.Request) error {
	if s.raft.State() == raft.Leader {
		s.node.Emit(squall.Proposed{Request: request.ID})
	}
	future := s.raft.Apply(s.app.Encode(request.Op), s.enqueueTimeout())
	if err := s.wait(future); err != nil {
		return err
	}
	result := s.app.Decode(request.Op, future.Response())
	if request.Read == "" {
		request.Reply(result, future.Index())
	} else {
		request.ReplyRead(result, future.Index(), squall.Log)
	}
	return nil
}

func (s *server[F]) read(request *squall.Request) error {
	var err error
	path := request.Read
	switch {
	case path == squall.Local:
	case s.verifyLeader:
		err = s.confirmLeadership()
	default:
		path, err = squall.Log, s.wait(s.raft.Barrier(s.enqueueTimeout()))
	}
	if err == nil {
		request.ReplyRead(s.app.Read(s.fsm, request.Op), s.applied, path)
	}
	return err
}

// confirmLeadership implements ReadIndex (Raft thesis §6.4) with VerifyLeader.
func (s *server[F]) confirmLeadership() error {
	term := s.logs.term()
	if s.barrierTerm != term {
		// A new leader doesn't know the commit index until it has committed an entry.
		if err := s.wait(s.raft.Barrier(s.enqueueTimeout())); err != nil {
			return err
		}
		s.barrierTerm = term
	}
	s.poll()
	readIndex := s.commit
	if err := s.wait(s.raft.VerifyLeader()); err != nil {
		return err
	}
	if !s.await(func() bool { return s.applied >= readIndex }) || s.logs.term() != term {
		return raft.ErrNotLeader
	}
	return nil
}

// await polls a condition for up to two election timeouts, and reports whether it came true.
func (s *server[F]) await(condition func() bool) bool {
	const attempts = 40
	for range attempts {
		if s.poll(); condition() {
			return true
		}
		time.Sleep(2 * s.node.ElectionTimeout() / attempts)
	}
	return false
}

func (s *server[F]) reconfigure(request *squall.Request) error {
	changed := slices.Concat(request.Voters, request.Learners, request.Remove)
	if len(changed) != 1 || request.Joint {
		request.Refuse(squall.Unsupported)
		return nil
	}
	id, members, timeout := changed[0], s.members, s.enqueueTimeout()
	// The choice of call depends on the current members, so make the change conditional on them.
	previous := max(members.Index, bootstrapIndex)
	var future raft.IndexFuture
	switch {
	case len(request.Voters) > 0:
		future = s.raft.AddVoter(serverID(id), address(id), previous, timeout)
	case slices.Equal(members.Voters, changed):
		if s.raft.State() != raft.Leader {
			return raft.ErrNotLeader
		}
		request.Refuse(squall.InvalidChange)
		return nil
	case len(request.Remove) > 0:
		future = s.raft.RemoveServer(serverID(id), previous, timeout)
	case slices.Contains(members.Voters, id):
		future = s.raft.DemoteVoter(serverID(id), previous, timeout)
	default:
		future = s.raft.AddNonvoter(serverID(id), address(id), previous, timeout)
	}
	err := s.wait(future)
	if err == nil {
		request.Reply(squall.Changed(), future.Index())
	}
	return err
}

func (s *server[F]) transfer(request *squall.Request) error {
	switch {
	case s.raft.State() != raft.Leader:
		return raft.ErrNotLeader
	case request.To == s.node.ID:
		s.poll()
		request.Reply(squall.Changed(), 0)
		return nil
	case !slices.Contains(s.members.Voters, request.To):
		request.Refuse(squall.InvalidChange)
		return nil
	}
	s.node.Emit(squall.TransferStarted{To: request.To})
	err := s.wait(s.raft.LeadershipTransferToServer(serverID(request.To), address(request.To)))
	// The future succeeds as soon as this node steps down, whoever wins the election.
	moved := err == nil && s.await(func() bool { return s.leader() != 0 }) && s.leader() == request.To
	s.node.Emit(squall.TransferEnded{To: request.To, Moved: moved})
	if moved {
		request.Reply(squall.Changed(), 0)
	} else {
		request.Refuse(squall.TransferFailed)
	}
	return nil
}
