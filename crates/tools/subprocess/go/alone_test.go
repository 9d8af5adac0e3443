package main

import (
	"fmt"
	"testing"

	"go.etcd.io/etcd/raft"
	pb "go.etcd.io/etcd/raft/raftpb"
)

// Reproduces a bug that Squall found, using only the library. If this fails, the bug was fixed upstream.
func TestJointIsLeftTwice(t *testing.T) {
	storage := raft.NewMemoryStorage()
	storage.ApplySnapshot(pb.Snapshot{Metadata: pb.SnapshotMetadata{Index: 1, Term: 1, ConfState: pb.ConfState{Voters: []uint64{1, 2}}}})
	node, _ := raft.NewRawNode(&raft.Config{ID: 1, ElectionTick: 10, HeartbeatTick: 1, Storage: storage, MaxInflightMsgs: 8})
	answer := func(kind pb.MessageType, index uint64) {
		node.Step(pb.Message{Type: kind, From: 2, To: 1, Term: 1, Index: index})
		for node.HasReady() {
			rd := node.Ready()
			storage.Append(rd.Entries)
			for _, e := range rd.CommittedEntries {
				if change := (pb.ConfChangeV2{}); e.Type == pb.EntryConfChangeV2 && change.Unmarshal(e.Data) == nil {
					node.ApplyConfChange(change)
				}
			}
			node.Advance(rd)
		}
	}
	node.Campaign()
	answer(pb.MsgVoteResp, 0)
	answer(pb.MsgAppResp, 2)
	learner := []pb.ConfChangeSingle{{Type: pb.ConfChangeAddLearnerNode, NodeID: 3}}
	node.ProposeConfChange(pb.ConfChangeV2{Transition: pb.ConfChangeTransitionJointImplicit, Changes: learner})
	node.Propose([]byte("write"))
	answer(pb.MsgAppResp, 3)
	answer(pb.MsgAppResp, 4)
	defer func() {
		if said := fmt.Sprint(recover()); said != "can't leave a non-joint config" {
			t.Fatal(said)
		}
	}()
	answer(pb.MsgAppResp, 6)
}
