// Command etcdraft is a key-value store built on etcd's Raft library, run by Squall as a subprocess. It reads a
// line of inputs and writes a line of effects, and uses no clock, network or disk of its own. See "The
// subprocess protocol" in the Squall book.
package main

import (
	"bufio"
	"flag"
	"fmt"
	"math/rand"
	"runtime"
	"strconv"
	"sync"
	_ "unsafe" // For go:linkname.

	"go.etcd.io/etcd/raft"
	pb "go.etcd.io/etcd/raft/raftpb"
)

// The library seeds the RNG for its election timeouts from the clock. Replace it with one that uses the run's seed.
//
//go:linkname globalRand go.etcd.io/etcd/raft.globalRand
var globalRand *lockedRand

// lockedRand must have the same layout as the library's type.
type lockedRand struct {
	mu   sync.Mutex
	rand *rand.Rand
}

// A proposal identifies its request, so that only the node that received the request replies.
type proposal struct {
	Node, Incarnation, Number uint64
	Request                   request
}

type node struct {
	boot
	raft    *raft.RawNode
	storage *raft.MemoryStorage
	members members
	effects []interface{}
	shown   view
	state   map[string]string
	applied uint64
	number  uint64
	// Pending requests by number: writes waiting to be applied, and reads waiting for a read index.
	writes, asked map[uint64]request
	// Reads waiting for their read index to be applied.
	reads []read
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func start(b boot) *node {
	seed, err := strconv.ParseUint(b.Seed, 10, 64)
	check(err)
	*globalRand = lockedRand{rand: rand.New(rand.NewSource(int64(seed)))}
	n := &node{boot: b, state: map[string]string{}, writes: map[uint64]request{}, asked: map[uint64]request{}}
	n.storage = raft.NewMemoryStorage()
	n.recover(string(b.Files[logFile]))
	n.startRaft()
	n.effect("set_timer", object{"name": "tick", "after": b.Tick, "periodic": true})
	return n
}

func (n *node) startRaft() {
	config := &raft.Config{
		ID: n.ID, ElectionTick: n.ElectionTicks, HeartbeatTick: n.HeartbeatTicks, Storage: n.storage,
		MaxSizePerMsg: 1 << 20, MaxInflightMsgs: 256, PreVote: n.PreVote, CheckQuorum: n.CheckQuorum, Applied: n.applied,
		// Without sessions, a duplicated forwarded proposal would be applied twice.
		DisableProposalForwarding: true,
	}
	var err error
	n.raft, err = raft.NewRawNode(config)
	check(err)
}

func (n *node) take(in input) {
	switch {
	case in.Timer == "tick":
		n.raft.Tick()
		n.leave()
	case in.Delivery != nil && in.Delivery.Delivered:
		n.raft.ReportSnapshot(in.Delivery.To, raft.SnapshotFinish)
	case in.Delivery != nil:
		n.raft.ReportSnapshot(in.Delivery.To, raft.SnapshotFailure)
	case in.Message != nil:
		var m pb.Message
		check(m.Unmarshal(in.Message.Body))
		// A rejected message is equivalent to a lost one.
		_ = n.raft.Step(m)
	case in.Request != nil:
		n.ask(*in.Request)
	case in.Failure != nil:
		// Halt before any other effect: the library believes that the failed write is durable.
		n.effects = []interface{}{object{"halt": object{"reason": "disk-failed"}}}
	case in.Stop != nil:
		n.effect("halt", object{"reason": "stopped"})
	}
}

func (n *node) ask(r request) {
	n.number++
	if !n.members.has(n.ID) {
		n.effect("reply", object{"id": r.ID, "refused": "stopping"})
		return
	}
	if r.Op == "get" {
		n.asked[n.number] = r
		n.raft.ReadIndex([]byte(fmt.Sprint(n.ID, n.Incarnation, n.number)))
		return
	}
	data, err := json.Marshal(proposal{n.ID, n.Incarnation, n.number, r})
	check(err)
	if r.Op == "reconfigure" && n.raft.BasicStatus().RaftState == raft.StateLeader {
		n.reconfigure(r, data)
		return
	}
	if n.raft.Propose(data) != nil {
		leader := n.raft.BasicStatus().Lead
		n.effect("reply", object{"id": r.ID, "refused": "not-leader", "leader": leader})
		return
	}
	n.writes[n.number] = r
}

// ready processes the library's output in the required order: save, send, apply.
func (n *node) ready() {
	for n.raft.HasReady() {
		rd := n.raft.Ready()
		n.save(rd)
		for _, m := range rd.Messages {
			n.send(m)
		}
		for _, e := range rd.CommittedEntries {
			n.apply(e)
		}
		for _, s := range rd.ReadStates {
			var id, incarnation, number uint64
			fmt.Sscan(string(s.RequestCtx), &id, &incarnation, &number)
			if r, waits := n.asked[number]; waits && id == n.ID && incarnation == n.Incarnation {
				delete(n.asked, number)
				n.reads = append(n.reads, read{s.Index, r})
			}
		}
		n.answerReads()
		if rd.SoftState != nil && rd.RaftState != raft.StateLeader {
			n.giveUp()
		}
		n.raft.Advance(rd)
		n.compact()
	}
}

func (n *node) apply(e pb.Entry) {
	n.applied = e.Index
	if e.Type == pb.EntryConfChangeV2 {
		n.applyChange(e)
	}
	if e.Type != pb.EntryNormal || len(e.Data) == 0 {
		return
	}
	var p proposal
	check(json.Unmarshal(e.Data, &p))
	answer := n.change(p.Request)
	if r, waits := n.writes[p.Number]; waits && p.Node == n.ID && p.Incarnation == n.Incarnation {
		delete(n.writes, p.Number)
		answer["id"], answer["index"] = r.ID, e.Index
		n.effect("reply", answer)
	}
}

func main() {
	flag.Parse()
	// The protocol is sequential, so extra threads would only spin.
	runtime.GOMAXPROCS(1)
	lines, out := bufio.NewReader(stdin), json.NewEncoder(stdout)
	var n *node
	for {
		line, err := lines.ReadBytes('\n')
		if err != nil {
			return
		}
		var hostLine struct {
			Describe *struct{}
			Boot     *boot
			Inputs   []input
		}
		check(json.Unmarshal(line, &hostLine))
		switch {
		case hostLine.Describe != nil:
			check(out.Encode(object{
				"name": "etcd-raft", "version": "3.4", "links": "datagrams", "restart": "durable",
				"offers": []string{"delete", "cas", "append", "undisturbed", "membership", "joint", "learners"},
				"honors": []string{"election_timeout", "heartbeat_interval", "pre_vote", "check_quorum", "snapshot_every"},
				"fixed":  object{"catch_up_entries": 0, "read_mode": "read-index"},
			}))
			continue
		case hostLine.Boot != nil:
			n = start(*hostLine.Boot)
		}
		for _, in := range hostLine.Inputs {
			n.take(in)
		}
		n.ready()
		check(out.Encode(n.answer()))
	}
}
