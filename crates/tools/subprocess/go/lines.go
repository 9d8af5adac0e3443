// The JSON protocol. Frequent effects are structs, because encoding maps is slow.

package main

import (
	jsoniter "github.com/json-iterator/go"
	"go.etcd.io/etcd/raft"
	pb "go.etcd.io/etcd/raft/raftpb"
)

// This JSON library ships with etcd and is faster than encoding/json.
var json = jsoniter.ConfigCompatibleWithStandardLibrary

type object = map[string]interface{}

type boot struct {
	ID             uint64
	Incarnation    uint64
	Learners       []uint64
	Voters         []uint64
	Seed           string
	Tick           uint64
	ElectionTicks  int    `json:"election_ticks"`
	HeartbeatTicks int    `json:"heartbeat_ticks"`
	PreVote        bool   `json:"pre_vote"`
	CheckQuorum    bool   `json:"check_quorum"`
	SnapshotEvery  uint64 `json:"snapshot_every"`
	HasLived       bool   `json:"has_lived"`
	Files          map[string][]byte
}

type input struct {
	Timer    string
	Message  *struct{ Body []byte }
	Request  *request
	Delivery *struct {
		To        uint64
		Delivered bool
	}
	Stop    *struct{}
	Failure *struct{} `json:"disk_failed"`
}

type request struct {
	ID     uint64
	Op     string
	Key    string
	Value  string
	Expect *string
	// The arguments of a membership change.
	Voters, Learners, Remove []uint64 `json:",omitempty"`
	Joint                    bool     `json:",omitempty"`
}

type sent struct {
	To      uint64  `json:"to"`
	Body    []byte  `json:"body"`
	Kind    string  `json:"kind"`
	Term    uint64  `json:"term"`
	Index   uint64  `json:"index"`
	LogTerm uint64  `json:"log_term,omitempty"`
	Commit  uint64  `json:"commit,omitempty"`
	Reject  bool    `json:"reject,omitempty"`
	Entries int     `json:"entries,omitempty"`
	Bytes   int     `json:"bytes"`
	Token   *uint64 `json:"token,omitempty"`
}

type file struct {
	Path string `json:"path"`
	Data []byte `json:"data,omitempty"`
}

// Exactly one field is set.
type frequent struct {
	Send   *sent `json:"send,omitempty"`
	Append *file `json:"append,omitempty"`
	Sync   *file `json:"sync,omitempty"`
}

type view struct {
	Role    string `json:"role"`
	Term    uint64 `json:"term"`
	Vote    uint64 `json:"vote"`
	Leader  uint64 `json:"leader"`
	Commit  uint64 `json:"commit"`
	Applied uint64 `json:"applied"`
	Last    uint64 `json:"last"`
}

type answer struct {
	Effects []interface{} `json:"effects,omitempty"`
	View    *view         `json:"view,omitempty"`
}

func (n *node) effect(kind string, fields object) {
	n.effects = append(n.effects, object{kind: fields})
}

// The names of the library's message types in Squall traces.
var kinds = map[pb.MessageType]string{
	pb.MsgApp: "Append", pb.MsgAppResp: "AppendResp", pb.MsgVote: "Vote", pb.MsgVoteResp: "VoteResp",
	pb.MsgPreVote: "PreVote", pb.MsgPreVoteResp: "PreVoteResp", pb.MsgHeartbeat: "Heartbeat",
	pb.MsgHeartbeatResp: "HeartbeatResp", pb.MsgSnap: "Snapshot", pb.MsgReadIndex: "ReadIndex",
	pb.MsgReadIndexResp: "ReadIndexResp", pb.MsgTimeoutNow: "TimeoutNow",
}

func (n *node) send(m pb.Message) {
	body, err := m.Marshal()
	check(err)
	// The library needs to know whether a snapshot was delivered.
	var token *uint64
	if m.Type == pb.MsgSnap {
		token = new(uint64)
	}
	n.effects = append(n.effects, frequent{Send: &sent{
		m.To, body, kinds[m.Type], m.Term, m.Index, m.LogTerm, m.Commit, m.Reject, len(m.Entries), len(body), token,
	}})
}

var roles = map[raft.StateType]string{
	raft.StateFollower: "follower", raft.StatePreCandidate: "pre-candidate", raft.StateCandidate: "candidate",
	raft.StateLeader: "leader",
}

// answer drains the queued effects, and includes the node's status if it changed.
func (n *node) answer() (a answer) {
	s := n.raft.BasicStatus()
	last, err := n.storage.LastIndex()
	check(err)
	if now := (view{roles[s.RaftState], s.Term, s.Vote, s.Lead, s.Commit, n.applied, last}); now != n.shown {
		n.shown, a.View = now, &n.shown
	}
	a.Effects, n.effects = n.effects, nil
	return a
}
