// Command etcdraft is a key-value store on etcd's own Raft library, as a system under test of Squall. It has no clock,
// network or disk: it reads a line for everything that happens, and answers with a line of effects.
// ../README.md has the lines; every one of them is used here.
//
// The log is one file, of which each line is a Ready: a checksum, and what had to be saved before messages left.
package main

import (
	"bufio"
	"encoding/json"
	"flag"
	"fmt"
	"hash/crc32"
	"math/rand"
	"os"
	"runtime"
	"sort"
	"strconv"
	"strings"
	"sync"
	_ "unsafe" // For go:linkname.

	"go.etcd.io/etcd/raft"
	pb "go.etcd.io/etcd/raft/raftpb"
)

// The library draws election timeouts from a source that is seeded by the clock. Here it follows from the seed of
// the run.
//
//go:linkname globalRand go.etcd.io/etcd/raft.globalRand
var globalRand *lockedRand

// As the library has it.
type lockedRand struct {
	mu   sync.Mutex
	rand *rand.Rand
}

const logFile, nextFile = "log", "log.next"

var noSync = flag.Bool("no-sync", false, "never sync the log: a mistake that Squall must find")

type object = map[string]interface{}

type boot struct {
	ID             uint64
	Incarnation    uint64
	Voters         []uint64
	Seed           string
	Tick           uint64
	ElectionTicks  int  `json:"election_ticks"`
	HeartbeatTicks int  `json:"heartbeat_ticks"`
	HasLived       bool `json:"has_lived"`
	Files          map[string][]byte
}

type input struct {
	Timer   string
	Message *struct{ Body []byte }
	Request *request
	Stop    *struct{}
	Failure *struct{} `json:"disk_failed"`
}

type request struct {
	ID     uint64
	Op     string
	Key    string
	Value  string
	Expect *string
}

// A proposal names the request that it is for, so that only the node that was asked answers.
type proposal struct {
	Node, Incarnation, Number uint64
	Request                   request
}

// A record is what a Ready wants to be durable.
type record struct {
	State   pb.HardState
	Entries []pb.Entry
}

// The voters never change, and no snapshot has them.
type storage struct {
	*raft.MemoryStorage
	voters []uint64
}

func (s storage) InitialState() (pb.HardState, pb.ConfState, error) {
	state, _, err := s.MemoryStorage.InitialState()
	return state, pb.ConfState{Voters: s.voters}, err
}

type read struct {
	index   uint64
	request request
}

type node struct {
	boot
	raft    *raft.RawNode
	storage storage
	effects []object
	state   map[string]string
	applied uint64
	number  uint64
	// Requests that wait for their entry, and for their index, by number.
	writes, asked map[uint64]request
	// Reads whose index is known and not applied yet.
	reads []read
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func (n *node) effect(kind string, fields object) {
	n.effects = append(n.effects, object{kind: fields})
}

func start(b boot) *node {
	seed, err := strconv.ParseUint(b.Seed, 10, 64)
	check(err)
	*globalRand = lockedRand{rand: rand.New(rand.NewSource(int64(seed)))}
	n := &node{boot: b, state: map[string]string{}, writes: map[uint64]request{}, asked: map[uint64]request{}}
	n.storage = storage{raft.NewMemoryStorage(), b.Voters}
	n.recover(string(b.Files[logFile]))
	config := &raft.Config{
		ID: b.ID, ElectionTick: b.ElectionTicks, HeartbeatTick: b.HeartbeatTicks, Storage: n.storage,
		MaxSizePerMsg: 1 << 20, MaxInflightMsgs: 256, PreVote: true, CheckQuorum: true,
		// Without sessions, a request that is forwarded twice would happen twice.
		DisableProposalForwarding: true,
	}
	n.raft, err = raft.NewRawNode(config)
	check(err)
	n.effect("set_timer", object{"name": "tick", "after": b.Tick, "periodic": true})
	return n
}

// recover replays the log up to the first line that a loss of power has torn, and writes it anew without the rest:
// what can be read need not be durable.
func (n *node) recover(log string) {
	whole := 0
	for _, line := range strings.SplitAfter(log, "\n") {
		var sum uint32
		var rec record
		if _, err := fmt.Sscanf(line, "%08x ", &sum); err != nil || !strings.HasSuffix(line, "\n") {
			break
		}
		text := line[9 : len(line)-1]
		if crc32.ChecksumIEEE([]byte(text)) != sum {
			break
		}
		check(json.Unmarshal([]byte(text), &rec))
		check(n.storage.Append(rec.Entries))
		if !raft.IsEmptyHardState(rec.State) {
			check(n.storage.SetHardState(rec.State))
		}
		whole += len(line)
	}
	// Only the last line can be torn: it is too short, or has sectors of zeros.
	line, more, isWhole := strings.Cut(log[whole:], "\n")
	if more != "" || isWhole && !strings.Contains(line, "\x00") {
		n.effect("halt", object{"reason": "corrupt"})
	}
	if _, exists := n.Files[logFile]; n.HasLived && !exists {
		n.effect("halt", object{"reason": "inconsistent"})
	}
	n.effect("remove", object{"path": nextFile})
	n.effect("append", object{"path": nextFile, "data": []byte(log[:whole])})
	n.effect("sync", object{"path": nextFile})
	n.effect("rename", object{"from": nextFile, "to": logFile})
	n.effect("sync_dir", object{})
}

func (n *node) sync() {
	if !*noSync {
		n.effect("sync", object{"path": logFile})
	}
}

func (n *node) take(in input) {
	switch {
	case in.Timer == "tick":
		n.raft.Tick()
	case in.Message != nil:
		var m pb.Message
		check(m.Unmarshal(in.Message.Body))
		// The library refuses what it does not want; a lost message is no error here.
		_ = n.raft.Step(m)
	case in.Request != nil:
		n.ask(*in.Request)
	case in.Failure != nil:
		// Before all else: the library believes that it has saved what the disk may have lost.
		n.effects = []object{{"halt": object{"reason": "disk-failed"}}}
	case in.Stop != nil:
		n.effect("halt", object{"reason": "stopped"})
	}
}

func (n *node) ask(r request) {
	n.number++
	if r.Op == "get" {
		n.asked[n.number] = r
		n.raft.ReadIndex([]byte(fmt.Sprint(n.ID, n.Incarnation, n.number)))
		return
	}
	data, err := json.Marshal(proposal{n.ID, n.Incarnation, n.number, r})
	check(err)
	if n.raft.Propose(data) != nil {
		leader := n.raft.BasicStatus().Lead
		n.effect("reply", object{"id": r.ID, "refused": "not-leader", "leader": leader})
		return
	}
	n.writes[n.number] = r
}

// ready does what the library asks for, in its order: save, send, apply.
func (n *node) ready() {
	for n.raft.HasReady() {
		rd := n.raft.Ready()
		if len(rd.Entries) > 0 || !raft.IsEmptyHardState(rd.HardState) {
			n.save(record{rd.HardState, rd.Entries})
		}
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
	}
}

func (n *node) save(rec record) {
	check(n.storage.Append(rec.Entries))
	if !raft.IsEmptyHardState(rec.State) {
		check(n.storage.SetHardState(rec.State))
	}
	text, err := json.Marshal(rec)
	check(err)
	line := fmt.Sprintf("%08x %s\n", crc32.ChecksumIEEE(text), text)
	n.effect("append", object{"path": logFile, "data": []byte(line)})
	n.sync()
}

// The names that the library's messages have in figure 2 of the Raft paper and in traces.
var kinds = map[pb.MessageType]string{
	pb.MsgApp: "Append", pb.MsgAppResp: "AppendResp", pb.MsgVote: "Vote", pb.MsgVoteResp: "VoteResp",
	pb.MsgPreVote: "PreVote", pb.MsgPreVoteResp: "PreVoteResp", pb.MsgHeartbeat: "Heartbeat",
	pb.MsgHeartbeatResp: "HeartbeatResp", pb.MsgSnap: "Snapshot", pb.MsgReadIndex: "ReadIndex",
	pb.MsgReadIndexResp: "ReadIndexResp", pb.MsgTimeoutNow: "TimeoutNow",
}

func (n *node) send(m pb.Message) {
	body, err := m.Marshal()
	check(err)
	n.effect("send", object{
		"to": m.To, "body": body, "kind": kinds[m.Type], "term": m.Term, "index": m.Index, "log_term": m.LogTerm,
		"commit": m.Commit, "reject": m.Reject, "entries": len(m.Entries), "bytes": len(body),
	})
}

func (n *node) apply(e pb.Entry) {
	n.applied = e.Index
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

func (n *node) change(r request) object {
	held, exists := n.state[r.Key]
	switch r.Op {
	case "put":
		n.state[r.Key] = r.Value
	case "append":
		n.state[r.Key] = held + r.Value
	case "delete":
		delete(n.state, r.Key)
	case "cas":
		swaps := exists && r.Expect != nil && *r.Expect == held || !exists && r.Expect == nil
		if swaps {
			n.state[r.Key] = r.Value
		}
		return object{"swapped": swaps}
	}
	return object{"done": true}
}

func (n *node) answerReads() {
	waits := n.reads[:0]
	for _, r := range n.reads {
		if r.index > n.applied {
			waits = append(waits, r)
			continue
		}
		var value interface{}
		if held, exists := n.state[r.request.Key]; exists {
			value = held
		}
		n.effect("reply", object{"id": r.request.ID, "value": value, "index": n.applied, "path": "read-index"})
	}
	n.reads = waits
}

// giveUp answers the proposals of a leader that is none any more: they may still be committed.
func (n *node) giveUp() {
	numbers := []uint64{}
	for number := range n.writes {
		numbers = append(numbers, number)
	}
	sort.Slice(numbers, func(i, j int) bool { return numbers[i] < numbers[j] })
	for _, number := range numbers {
		n.effect("reply", object{"id": n.writes[number].ID, "unknown": true})
		delete(n.writes, number)
	}
}

var roles = map[raft.StateType]string{
	raft.StateFollower: "follower", raft.StatePreCandidate: "pre-candidate", raft.StateCandidate: "candidate",
	raft.StateLeader: "leader",
}

// answer writes the effects and how the node stands.
func (n *node) answer(out *bufio.Writer) {
	n.ready()
	status := n.raft.BasicStatus()
	last, err := n.storage.LastIndex()
	check(err)
	check(json.NewEncoder(out).Encode(object{"effects": n.effects, "view": object{
		"role": roles[status.RaftState], "term": status.Term, "vote": status.Vote, "leader": status.Lead,
		"commit": status.Commit, "applied": n.applied, "last": last,
	}}))
	n.effects = nil
	check(out.Flush())
}

func main() {
	flag.Parse()
	// One line at a time: more threads would only spin.
	runtime.GOMAXPROCS(1)
	lines, out := bufio.NewReader(os.Stdin), bufio.NewWriter(os.Stdout)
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
			check(json.NewEncoder(out).Encode(object{
				"name": "etcd-raft", "version": "3.4", "links": "datagrams", "restart": "durable",
				"offers": []string{"delete", "cas", "append", "undisturbed"},
			}))
			check(out.Flush())
			continue
		case hostLine.Boot != nil:
			n = start(*hostLine.Boot)
		}
		for _, in := range hostLine.Inputs {
			n.take(in)
		}
		n.answer(out)
	}
}
