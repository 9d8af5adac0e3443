//go:build go1.27

// Package hashiraft runs an application of github.com/hashicorp/raft in Squall.
//
// The library runs with its own goroutines and timers. This package supplies its snapshot store and
// transport, serves client requests, and reports Raft events. In an [App], the application supplies its
// [raft.FSM], the translation of Squall's operations and, optionally, its log store and stable store.
// The program in examples/kv is a complete example.
//
// By default, this package works around the library's known bugs, so that a failure points to the
// application. Set node.workarounds to false in the scenario to test the library itself.
package hashiraft

import (
	"errors"
	"runtime/debug"
	"slices"
	"strconv"
	"time"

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
	// Values is the set of bytes that the application accepts in a value, such as [squall.AnyBytes].
	Values squall.Alphabet
	// MaxValueBytes is the length of the largest value that the application accepts, or 0 if it has no limit.
	MaxValueBytes uint32
	// NewFSM returns an empty state machine. It may also be a [raft.BatchingFSM] or a
	// [raft.ConfigurationStore].
	NewFSM func(*squall.Node) F
	// Encode returns the log command for an operation. This includes reads that go through the log.
	Encode func(squall.Op) []byte
	// Decode converts the value that FSM.Apply returned for an operation.
	Decode func(op squall.Op, response any) squall.Result
	// Read serves a read directly from the state machine. If it is nil, all reads go through the log.
	Read func(F, squall.Op) squall.Result
	// StaleReads declares that reads may return old values, so that they need not be linearizable. Read is
	// then called on any node, without a barrier. Writes are still checked.
	StaleReads bool
	// Digest hashes the whole state; see [squall.Digest]. It is optional, and lets Squall detect diverged
	// replicas and wrong snapshots at once, before any client has noticed.
	Digest func(F) uint64
	// Execute, if set, performs every read and write with the application's own code, and replaces Encode,
	// Decode and Read. It is called on any node, and may block. An error that wraps [raft.ErrNotLeader],
	// [raft.ErrEnqueueTimeout] or [raft.ErrLeadershipTransferInProgress] means that the operation had no
	// effect. After any other error, its outcome is unknown.
	Execute func(*raft.Raft, F, squall.Op) (squall.Result, error)
	// OpenStores, if set, opens the application's own stores. They recover from [squall.Node.Files], and
	// write with [squall.Node.Submit]. Everything that they return must be durable, including data that a
	// killed process left in the page cache. The default stores behave like raft-boltdb.
	OpenStores func(*squall.Node) (raft.LogStore, raft.StableStore, error)
	// Configure, if set, adjusts the library's configuration after the scenario's settings were applied.
	// Squall reports the settings that it overrides as unsupported.
	Configure func(*raft.Config)
}

// variations lists the ways in which the library differs from the strictest reading of Raft.
var variations = []squall.Variation{
	// Requests wait for the main loop.
	squall.DeferredSteps,
	// A candidate asks its peers from other goroutines while it stores its own vote.
	squall.EarlyVoteRequests,
	// A node refuses its vote while it knows a leader, or if the candidate is not among its voters.
	squall.SelectiveVotes,
	// A follower installs any snapshot that it is sent.
	squall.RedundantSnapshots,
}

// conditionalChanges is a precaution, which swarm testing sometimes turns off.
var conditionalChanges = squall.BoolOption("conditional-changes", true, "Whether AddVoter and RemoveServer get the index of the current configuration, which keeps the library from seeing overlapping changes.")

// System returns the description to pass to [squall.Main]. The caller may add options, bugs and models.
func (app App[F]) System() squall.System {
	system := squall.System{
		Name:    app.Name,
		Version: libraryVersion(),
		Links:   squall.Datagrams,
		Restart: squall.Durable,
		Capabilities: append([]squall.Capability{
			squall.Membership, squall.Learners, squall.CanTransfer, squall.ToleratesDegradedNodes,
		}, app.Operations...),
		Events:         squall.AllEvents(),
		Variations:     variations,
		Values:         app.Values,
		MaxValueBytes:  app.MaxValueBytes,
		StorageMethods: storageMethods,
		Options: append([]squall.Option{
			squall.IntOption("max-rpcs-in-flight", raft.DefaultMaxRPCsInFlight, 1, 130, "Maximum number of pipelined AppendEntries requests, as in NetworkTransport. 1 disables pipelining."),
			squall.BoolOption("heartbeat-fast-path", true, "Whether heartbeats bypass the main loop, as they do with NetworkTransport."),
			pauseCalls,
		}, workarounds...),
		Start: app.start,
	}
	app.declareSettings(&system)
	if app.Execute == nil {
		system.Honors = append(system.Honors, "read_mode")
		system.Options = append(system.Options, barrierReads,
			squall.BoolOption("verify-leader", false, "Whether read-index reads use VerifyLeader instead of Barrier."))
	}
	if app.OpenStores == nil {
		system.Bugs = slices.Concat(wal.Bugs, storeBugs)
		system.Options = append(system.Options,
			squall.BoolOption("monotonic-log", false, "Whether the log store is a MonotonicLogStore, like raft-wal and unlike raft-boltdb."),
			squall.BoolOption("separate-stable-store", false, "Whether the term and the vote have a file of their own, as with raft-wal and unlike with raft-boltdb."))
	}
	system.Options = append(system.Options, conditionalChanges)
	return system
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
	app       App[F]
	fsm       F
	transport *transport
	// timeout limits the wait for a peer's response, and for the library's main loop to accept a request.
	timeout time.Duration
	// barrierTerm is the latest term in which this node has completed a barrier as leader.
	barrierTerm uint64
}

func (app App[F]) start(node *squall.Node) (squall.Handler, error) {
	config := app.config(node)
	s := &server[F]{reporter: &reporter{node: node}, app: app, fsm: app.NewFSM(node), timeout: 2 * config.ElectionTimeout}
	s.digest = func() uint64 { return 0 }
	if app.Digest != nil {
		s.digest = func() uint64 { return app.Digest(s.fsm) }
	}
	if node.Bool(pauseCalls.Key) {
		s.pausedAt = map[string]time.Time{}
	}
	s.transport = newTransport(s.reporter, s.timeout)
	if err := s.openStores(); err != nil {
		return nil, err
	}
	if s.logs.number(initializedKey) == 0 {
		if err := s.initialize(config); err != nil {
			return nil, err
		}
	}
	library, err := raft.NewRaft(config, observeFSM(s.reporter, s.fsm), s.logs, s.logs, s.snapshots, s.transport)
	if err != nil {
		return nil, err
	}
	// The library's goroutines don't run until this one blocks.
	s.snapshots.finishRecovery()
	if store, ok := s.logs.LogStore.(*fileStore); ok {
		store.finishRecovery()
	}
	s.attach(library)
	return s, nil
}

func (s *server[F]) openStores() error {
	open := s.app.OpenStores
	if open == nil {
		open = openFileStore
	}
	logs, stable, err := open(s.node)
	if err != nil {
		return &squall.Halt{Reason: squall.Corrupt, Detail: "cannot open the stores: " + err.Error()}
	}
	if s.logs, err = observeStores(s.reporter, logs, stable); err != nil {
		return &squall.Halt{Reason: squall.Inconsistent, Detail: err.Error()}
	}
	if s.snapshots, err = openSnapshotStore(s.reporter); err != nil || !s.node.WorksAround(resetLog.Key) {
		return err
	}
	return s.logs.discardStaleLog(s.snapshots.latestMeta())
}

// initialize prepares the stores of a new node. It is repeated if a crash interrupts it.
func (s *server[F]) initialize(config *raft.Config) error {
	if s.node.HasPriorState {
		return &squall.Halt{Reason: squall.Inconsistent, Detail: "the node has run before, but its StableStore is empty"}
	}
	if !s.node.Join && s.logs.last == 0 {
		// BootstrapCluster stores the term first, and would refuse to continue after that.
		if s.logs.term() > 0 {
			_ = s.logs.SetUint64([]byte(termKey), 0)
		}
		if err := raft.BootstrapCluster(config, s.logs, s.logs, s.snapshots, s.transport, initialMembers(s.node)); err != nil {
			return err
		}
	}
	return s.logs.SetUint64([]byte(initializedKey), 1)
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

func (s *server[F]) Flush() {
	if s.poll(); s.raft.State() == raft.Shutdown {
		s.node.Halt(squall.Removed, "the library has shut down (ShutdownOnRemove)")
	}
}

func (s *server[F]) Serve(request *squall.Request) {
	var err error
	switch {
	case request.Kind == squall.Reconfigure:
		err = s.reconfigure(request)
	case request.Kind == squall.Transfer:
		err = s.transfer(request)
	case s.app.Execute != nil:
		err = s.execute(request)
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

// wait waits for a future, and then reports the state changes that led to its result.
func (s *server[F]) wait(future raft.Future) error {
	err := future.Error()
	s.poll()
	return err
}

// execute, propose, read, reconfigure and transfer either reply to the request or return an error.
func (s *server[F]) execute(request *squall.Request) error {
	result, err := s.app.Execute(s.raft, s.fsm, request.Op)
	s.poll()
	switch {
	case err != nil:
		return err
	case request.Read != "" && s.app.StaleReads:
		request.ReplyRead(result, s.applied, squall.Stale)
	default:
		request.Reply(result, 0)
	}
	return nil
}

func (s *server[F]) propose(request *squall.Request) error {
	if s.raft.State() == raft.Leader {
		s.node.Emit(squall.Proposed{Request: request.ID})
	}
	future := s.raft.Apply(s.app.Encode(request.Op), s.timeout)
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
	case s.app.StaleReads:
		path = squall.Stale
	case path == squall.Local:
	case s.node.Bool("verify-leader") && !s.node.WorksAround(barrierReads.Key):
		err = s.confirmLeadership()
	default:
		path, err = squall.Log, s.wait(s.raft.Barrier(s.timeout))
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
		if err := s.wait(s.raft.Barrier(s.timeout)); err != nil {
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
		time.Sleep(s.timeout / attempts)
	}
	return false
}

func (s *server[F]) reconfigure(request *squall.Request) error {
	changed := slices.Concat(request.Voters, request.Learners, request.Remove)
	if len(changed) != 1 || request.Joint {
		request.Refuse(squall.Unsupported)
		return nil
	}
	id, members, timeout := changed[0], s.members, s.timeout
	// The choice between DemoteVoter and AddNonvoter depends on the current members, so those calls are
	// always conditional on them. The others may get 0, which stands for any configuration.
	previous := max(members.Index, bootstrapIndex)
	precaution := previous
	if !s.node.Bool(conditionalChanges.Key) {
		precaution = 0
	}
	var future raft.IndexFuture
	switch {
	case len(request.Voters) > 0:
		future = s.raft.AddVoter(serverID(id), address(id), precaution, timeout)
	case slices.Equal(members.Voters, changed):
		if s.raft.State() != raft.Leader {
			return raft.ErrNotLeader
		}
		request.Refuse(squall.InvalidChange)
		return nil
	case id == s.node.ID && s.node.WorksAround(transferBeforeExit.Key):
		return s.handOver()
	case len(request.Remove) > 0:
		future = s.raft.RemoveServer(serverID(id), precaution, timeout)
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
	case s.node.WorksAround(refuseStuckTarget.Key) && s.isStuck(request.To):
		request.Refuse(squall.TransferFailed)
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
