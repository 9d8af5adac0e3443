// Membership changes. They take effect when applied, and the library leaves a joint configuration automatically.

package main

import (
	"flag"

	"go.etcd.io/etcd/raft"
	pb "go.etcd.io/etcd/raft/raftpb"
)

// The number of ticks after which a non-voting leader steps down, and after which a removed node halts. The
// delay lets the other nodes learn of the change.
const yieldingTicks, leavingTicks = 30, 400

var plain = flag.Bool("plain", false, "disable the workaround for the library bug that leaves a joint configuration twice")

type members struct {
	pb.ConfState
	// The index of the entry that introduced this configuration, or 0 for the initial one.
	index uint64
	// The request that is waiting for this change to complete.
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

// reconfigure proposes a membership change. The library silently drops it if another one is pending.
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

// leave advances the step-down and shutdown timers of a non-voter by one tick.
func (n *node) leave() {
	if n.applied == 0 || n.members.votes(n.ID) {
		return
	}
	n.members.leaving++
	if n.members.leaving > yieldingTicks && n.raft.BasicStatus().RaftState == raft.StateLeader {
		// The library has no API for stepping down, so restart it.
		n.ready()
		n.giveUp()
		n.startRaft()
	}
	if n.members.leaving > leavingTicks && !n.members.has(n.ID) {
		n.effect("halt", object{"reason": "removed", "detail": "the cluster has removed this node"})
	}
}
