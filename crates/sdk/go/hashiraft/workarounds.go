//go:build go1.27

package hashiraft

import (
	"reflect"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"squall"
)

// The workarounds for the library's known bugs. Without them, about half of all runs fail even if the
// application is correct.
var (
	barrierReads       = squall.Workaround("barrier-reads", "Uses Barrier even with verify-leader, because VerifyLeader counts non-voters and old heartbeats.")
	bufferPipeline     = squall.Workaround("buffer-pipeline", "Buffers a pipeline's responses, because it otherwise deadlocks after a rejection.")
	queueHeartbeats    = squall.Workaround("queue-heartbeats", "Disables the heartbeat fast path, which races with the main loop.")
	screenSnapshots    = squall.Workaround("screen-snapshots", "Makes a candidate step down before it receives a snapshot, and skips a snapshot that the node doesn't need.")
	trimAppends        = squall.Workaround("trim-appends", "Removes the part of an append that the follower's snapshot covers, which the follower would reject.")
	resetLog           = squall.Workaround("reset-log", "Discards a log that conflicts with a snapshot, and the library's cached last index.")
	refuseStuckTarget  = squall.Workaround("refuse-stuck-target", "Refuses a leadership transfer to a node that an earlier transfer is still waiting for.")
	transferBeforeExit = squall.Workaround("transfer-before-exit", "Makes a leader transfer its leadership instead of removing or demoting itself.")
	muteStalledLeader  = squall.Workaround("mute-stalled-leader", "Stops a leader's heartbeats while its disk hangs. They would otherwise prevent an election.")
	skipSameSnapshot   = squall.Workaround("skip-same-snapshot", "Refuses to take the latest snapshot again, which the library does forever while the log is empty.")
	voteForStrangers   = squall.Workaround("vote-for-strangers", "Lets a node vote for a candidate that its outdated configuration doesn't list as a voter.")
	haltOnLostConfig   = squall.Workaround("halt-on-lost-config", "Halts a leader that fails to store a configuration, which the library would use anyway.")

	// workarounds lists those that apply to every application.
	workarounds = []squall.Option{
		bufferPipeline, queueHeartbeats, screenSnapshots, trimAppends, resetLog, refuseStuckTarget, transferBeforeExit,
		muteStalledLeader, skipSameSnapshot, voteForStrangers, haltOnLostConfig,
	}
)

// pipelineBuffer is the number of responses that [bufferPipeline] holds.
const pipelineBuffer = 128

// submit passes a request to the library's main loop and returns its response, with the workarounds that
// change incoming requests.
func (t *transport) submit(rpc raft.RPC) raft.RPCResponse {
	r := t.reporter
	screens, trims := r.node.WorksAround(screenSnapshots.Key), r.node.WorksAround(trimAppends.Key)
	if screens || trims {
		// Another request must not change the log between the decision and the call.
		t.submitting.Lock()
		defer t.submitting.Unlock()
	}
	covered := r.snapshots.covered
	switch request := rpc.Command.(type) {
	case *raft.AppendEntriesRequest:
		if trims && request.PrevLogEntry <= covered && covered > 0 {
			// The snapshot is committed, so it agrees with the leader. An index of 0 skips the comparison.
			trimmed := *request
			trimmed.PrevLogEntry, trimmed.PrevLogTerm = 0, 0
			trimmed.Entries = request.Entries[min(covered-request.PrevLogEntry, uint64(len(request.Entries))):]
			trimmed.LeaderCommitIndex = min(request.LeaderCommitIndex, request.PrevLogEntry+uint64(len(request.Entries)))
			rpc.Command = &trimmed
		}
	case *raft.RequestVoteRequest:
		r.vouchFor(&request.RPCHeader)
	case *raft.RequestPreVoteRequest:
		r.vouchFor(&request.RPCHeader)
	case *raft.InstallSnapshotRequest:
		if !screens {
			break
		}
		heartbeat := &raft.AppendEntriesRequest{RPCHeader: request.RPCHeader, Term: request.Term}
		response, ok := respond(raft.RPC{Command: heartbeat}, t.enqueue).Response.(*raft.AppendEntriesResponse)
		entry := r.logs.entries[request.LastLogIndex]
		if ok && response.Success && (request.LastLogIndex <= r.snapshots.covered || entry != nil && entry.Term == request.LastLogTerm) {
			return raft.RPCResponse{Response: &raft.InstallSnapshotResponse{Term: response.Term, Success: true}}
		}
	}
	return respond(rpc, t.enqueue)
}

// vouchFor gives a candidate the ID of a known voter. The library uses the ID only to check the membership,
// and records a vote by the candidate's address.
func (r *reporter) vouchFor(candidate *raft.RPCHeader) {
	if len(r.members.Voters) > 0 && r.node.WorksAround(voteForStrangers.Key) {
		candidate.ID = []byte(serverID(r.members.Voters[0]))
	}
}

// isMuted reports whether [muteStalledLeader] withholds the node's appends and heartbeats.
func (t *transport) isMuted() bool {
	logs := t.reporter.logs
	return logs.started > logs.finished && time.Since(logs.progressed) > t.timeout && t.reporter.node.WorksAround(muteStalledLeader.Key)
}

// resetLastLog sets the library's cached last log entry to the end of a snapshot that it is installing.
func (r *reporter) resetLastLog(meta *raft.SnapshotMeta) {
	for name, value := range map[string]uint64{"lastLogIndex": meta.Index, "lastLogTerm": meta.Term} {
		if cached := field(reflect.ValueOf(r.raft), name); cached.Kind() == reflect.Uint64 {
			*(*uint64)(cached.Addr().UnsafePointer()) = value
		}
	}
}

// discardStaleLog deletes a log that doesn't lead up to the snapshot, which a crash during the snapshot's
// installation leaves behind.
func (s *logStore) discardStaleLog(snapshot *raft.SnapshotMeta) error {
	entry := s.entries[snapshot.Index]
	if s.last == 0 || s.first > snapshot.Index || entry != nil && entry.Term == snapshot.Term {
		return nil
	}
	return s.DeleteRange(s.first, s.last)
}

// isStuck reports whether a follower's replication goroutine has yet to take the request of an earlier
// leadership transfer.
func (r *reporter) isStuck(follower squall.NodeID) bool {
	streams := field(reflect.ValueOf(r.raft), "leaderState", "replState")
	if streams.Kind() != reflect.Map {
		return false
	}
	requests := field(streams.MapIndex(reflect.ValueOf(serverID(follower))), "triggerDeferErrorCh")
	return requests.Kind() == reflect.Chan && requests.Len() > 0
}

// handOver transfers the leadership to the voter that the library picks, so that the next leader can
// remove or demote this node.
func (s *server[F]) handOver() error {
	if !s.node.WorksAround(refuseStuckTarget.Key) || !slices.ContainsFunc(s.members.Voters, s.isStuck) {
		// If the transfer fails, the operator asks this node again.
		_ = s.wait(s.raft.LeadershipTransfer())
	}
	return raft.ErrNotLeader
}
