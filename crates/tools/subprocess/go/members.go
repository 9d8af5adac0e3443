// Changes of members. They are in force when they are applied, and the library leaves a joint configuration itself.

package main

import (
	"flag"

	"go.etcd.io/etcd/raft"
	pb "go.etcd.io/etcd/raft/raftpb"
)

// After so many ticks a leader without a vote steps down, and a node that was removed ends. Until then they help
// others to learn of the change.
const yieldingTicks, leavingTicks = 30, 400

var plain = flag.Bool("plain", false, "apply every change, as documented: the library leaves a joint configuration twice")

type members struct {
	pb.ConfState
	// The entry that made them; 0 for the founders.
	index uint64
	// The request that made them, until it is answered.
	asked   proposal
	leaving int
}

func contains(ids []uint64, id uint64) bool {
	return len(ids) > 0 && (ids[0] == id || contains(ids[1:], id))
}

func (m *members) votes(id uint64) bool {
	return contains(m.Voters, id) || contains(m.VotersOutgoing, id)
}

func (m *members) has(id uint64) bool {
	return m.votes(id) || contains(m.Learners, id)
}

// reconfigure proposes a change. While another one is under way, the library drops it silently.
func (n *node) reconfigure(r request, context []byte) {
	change, voters := pb.ConfChangeV2{Context: context}, len(n.members.Voters)+len(r.Voters)
	if r.Joint {
		change.Transition = pb.ConfChangeTransitionJointImplicit
	}
	kinds := []pb.ConfChangeType{pb.ConfChangeAddNode, pb.ConfChangeAddLearnerNode, pb.ConfChangeRemoveNode}
	for kind, ids := range [][]uint64{r.Voters, r.Learners, r.Remove} {
		for _, id := range ids {
			change.Changes = append(change.Changes, pb.ConfChangeSingle{Type: kinds[kind], NodeID: id})
			if contains(n.members.Voters, id) {
				voters--
			}
		}
	}
	if voters == 0 {
		n.effect("reply", object{"id": r.ID, "refused": "invalid-change"})
	} else if len(n.members.VotersOutgoing) > 0 || n.raft.ProposeConfChange(change) != nil {
		n.effect("reply", object{"id": r.ID, "refused": "change-pending"})
	}
}

func (n *node) applyChange(e pb.Entry) {
	var change pb.ConfChangeV2
	check(change.Unmarshal(e.Data))
	if change.LeaveJoint() && len(n.members.VotersOutgoing) == 0 && !*plain {
		return
	}
	p := n.members.asked
	if len(change.Context) > 0 {
		check(json.Unmarshal(change.Context, &p))
	}
	n.enter(e.Index, *n.raft.ApplyConfChange(change))
	if len(n.members.VotersOutgoing) > 0 {
		n.members.asked = p
	} else if p.Node == n.ID && p.Incarnation == n.Incarnation {
		n.effect("reply", object{"id": p.Request.ID, "changed": true, "index": e.Index})
	}
}

func (n *node) enter(index uint64, s pb.ConfState) {
	n.members = members{ConfState: s, index: index}
	n.effect("members", object{"index": index, "voters": s.Voters, "outgoing": s.VotersOutgoing, "learners": s.Learners})
}

// leave counts a tick of a node that has no vote.
func (n *node) leave() {
	if n.applied == 0 || n.members.votes(n.ID) {
		return
	}
	n.members.leaving++
	if n.members.leaving > yieldingTicks && n.raft.BasicStatus().RaftState == raft.StateLeader {
		// The library has no call to step down, so it is started again.
		n.ready()
		n.giveUp()
		n.startRaft()
	}
	if n.members.leaving > leavingTicks && !n.members.has(n.ID) {
		n.effect("halt", object{"reason": "removed", "detail": "the cluster has removed this node"})
	}
}
