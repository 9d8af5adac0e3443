// Command server is a small key-value store that builds with every series of the library. Its last
// argument selects a variant of the Ready loop, which may have a mistake.
//
// Usage: server ID ADDRESS,ADDRESS,... VARIANT
package main

import (
	"bytes"
	"context"
	"encoding/json"
	"hash/crc32"
	"io"
	"log"
	"math/rand/v2"
	"net/http"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

// The library's types differ between its series, but their JSON doesn't. These types have the fields
// that the server reads.
type (
	entry struct {
		Index uint64
		Type  raftpb.EntryType
		Data  []byte
	}
	snapshot  struct{ Data []byte }
	message   struct{ To uint64 }
	hardState struct{ Term, Vote, Commit uint64 }
)

// A record is one line of the write-ahead log.
type record struct {
	State hardState
	// Snapshot is only set for a leader's snapshot. The node's own stay in memory.
	Snapshot json.RawMessage `json:",omitempty"`
	Entries  json.RawMessage
}

// A command reads a key, or writes it if Value is set.
type command struct {
	ID    uint64
	Key   string
	Value []byte
}

// A write is a row of the state machine's second table.
type write struct {
	Key    string
	Number int
}

type server struct {
	variant string
	node    raft.Node
	storage *raft.MemoryStorage
	wal     *os.File
	peers   []chan []byte
	values  map[string][]byte
	// lastWrite is not part of a snapshot, so it is only reported by variants that have none.
	lastWrite write
	// waiting maps the ID of a command to the channel for its result.
	waiting sync.Map
	// unapplied is the queue of the state machine's goroutine, in the variant "restores-slowly".
	unapplied chan raft.Ready
	// members is the argument for MemoryStorage.CreateSnapshot.
	members *raftpb.ConfState
}

// Only the variant "restores-slowly" has snapshots. While its state machine restores one, the Ready
// loop may accept further entries and snapshots.
const (
	snapshotEntries = 8
	restoreTime     = 3 * time.Second
)

func main() {
	id := must(strconv.ParseUint(os.Args[1], 10, 64))
	s := &server{variant: os.Args[3], storage: raft.NewMemoryStorage(), values: map[string][]byte{}}
	s.recover()

	// The IDs differ from Squall's on purpose.
	var members []raft.Peer
	var voters []uint64
	for i, address := range strings.Split(os.Args[2], ",") {
		members = append(members, raft.Peer{ID: raftID(uint64(i + 1))})
		voters = append(voters, raftID(uint64(i+1)))
		s.peers = append(s.peers, connect(address))
	}
	s.members = convert[*raftpb.ConfState](map[string][]uint64{"voters": voters})
	config := &raft.Config{
		ID: raftID(id), ElectionTick: 5, HeartbeatTick: 1, Storage: s.storage,
		MaxSizePerMsg: 1 << 20, MaxInflightMsgs: 64, CheckQuorum: true,
	}
	if must(s.storage.LastIndex()) == 0 {
		s.node = raft.StartNode(config, members)
	} else {
		s.node = raft.RestartNode(config)
	}

	if s.variant == "restores-slowly" {
		s.unapplied = make(chan raft.Ready, 1<<12)
		go s.runStateMachine()
	}
	go s.loop()
	http.HandleFunc("POST /raft", func(_ http.ResponseWriter, request *http.Request) {
		if body, err := io.ReadAll(request.Body); err == nil {
			step(s.node.Step, body)
		}
	})
	http.HandleFunc("/keys/{key}", s.serveKey)
	log.Fatal(http.ListenAndServe(strings.Split(os.Args[2], ",")[id-1], nil))
}

const idOffset = 0xabc000000000

func raftID(position uint64) uint64 { return idOffset + position }

// recover loads the write-ahead log, and removes a torn record from its end.
func (s *server) recover() {
	s.wal = must(os.OpenFile("wal", os.O_RDWR|os.O_CREATE|os.O_APPEND, 0o600))
	var length int64
	for line := range bytes.Lines(must(io.ReadAll(s.wal))) {
		var saved record
		if !bytes.HasSuffix(line, []byte("\n")) || json.Unmarshal(line, &saved) != nil {
			break
		}
		length += int64(len(line))

		if s.variant == "forgets-vote" {
			saved.State.Vote = 0
		}
		if saved.Snapshot != nil {
			check(callWith(s.storage.ApplySnapshot, saved.Snapshot))
			s.restore(saved.Snapshot)
		}
		if saved.State.Term != 0 {
			check(callWith(s.storage.SetHardState, saved.State))
		}
		check(callWith(s.storage.Append, saved.Entries))
	}
	check(s.wal.Truncate(length))
	check(s.wal.Sync())
	check(must(os.Open(".")).Sync())
}

func (s *server) loop() {
	for ticks := time.Tick(100 * time.Millisecond); ; {
		select {
		case <-ticks:
			s.node.Tick()
			if s.variant == "restores-slowly" {
				s.finishSnapshots()
			}
		case ready := <-s.node.Ready():
			s.handle(ready)
			s.node.Advance()
		}
	}
}

// finishSnapshots resumes the replication to each peer, in case a snapshot for it has been lost.
func (s *server) finishSnapshots() {
	for i := range s.peers {
		s.node.ReportSnapshot(raftID(uint64(i+1)), raft.SnapshotFinish)
	}
}

func (s *server) handle(ready raft.Ready) {
	switch s.variant {
	case "sends-before-saving":
		s.send(ready)
		time.Sleep(50 * time.Millisecond)
		s.save(ready)
		check(s.storage.Append(ready.Entries))
	case "applies-before-saving":
		s.apply(ready)
		s.save(ready)
		check(s.storage.Append(ready.Entries))
		s.send(ready)
		return
	case "appends-before-saving":
		check(s.storage.Append(ready.Entries))
		s.save(ready)
		s.send(ready)
	case "appends-only-entries":
		s.save(ready)
		if len(ready.Entries) > 0 {
			check(s.storage.Append(ready.Entries))
		}
		s.send(ready)
	case "restores-slowly":
		s.save(ready)
		if !raft.IsEmptySnap(ready.Snapshot) {
			check(s.storage.ApplySnapshot(ready.Snapshot))
		}
		check(s.storage.Append(ready.Entries))
		s.send(ready)
		s.unapplied <- ready
		return
	default:
		s.save(ready)
		check(s.storage.Append(ready.Entries))
		s.send(ready)
	}
	s.apply(ready)
}

func (s *server) save(ready raft.Ready) {
	hasSnapshot := !raft.IsEmptySnap(ready.Snapshot)
	if hasSnapshot || len(ready.Entries) > 0 || !raft.IsEmptyHardState(ready.HardState) {
		saved := record{State: convert[hardState](ready.HardState), Entries: must(json.Marshal(ready.Entries))}
		if hasSnapshot {
			saved.Snapshot = must(json.Marshal(ready.Snapshot))
		}
		must(s.wal.Write(append(must(json.Marshal(saved)), '\n')))
	}
	if (ready.MustSync || hasSnapshot) && s.variant != "never-syncs" {
		check(s.wal.Sync())
	}
	reportPersisted(s.node, ready)
}

func (s *server) send(ready raft.Ready) {
	for _, outgoing := range ready.Messages {
		select {
		case s.peers[convert[message](outgoing).To-idOffset-1] <- must(json.Marshal(outgoing)):
		default:
		}
	}
}

func (s *server) runStateMachine() {
	for ready := range s.unapplied {
		if !raft.IsEmptySnap(ready.Snapshot) {
			time.Sleep(restoreTime)
			s.restore(ready.Snapshot)
		}
		s.apply(ready)
	}
}

// restore replaces the values with those of a snapshot, which has the library's type or is its JSON.
func (s *server) restore(from any) {
	s.values = convert[map[string][]byte](json.RawMessage(convert[snapshot](from).Data))
}

// compact replaces the log up to index with a snapshot, unless one from a leader has overtaken it.
func (s *server) compact(index uint64) {
	_, err := s.storage.CreateSnapshot(index, s.members, must(json.Marshal(s.values)))
	if err == nil {
		err = s.storage.Compact(index)
	}
	if err != raft.ErrSnapOutOfDate && err != raft.ErrCompacted {
		check(err)
	}
}

func (s *server) apply(ready raft.Ready) {
	for _, committed := range convert[[]entry](ready.CommittedEntries) {
		if committed.Type == raftpb.EntryConfChange {
			// The only changes are those of StartNode, which adds the members in order.
			s.node.ApplyConfChange(convert[*raftpb.ConfChange](map[string]uint64{"node_id": raftID(committed.Index)}))
		} else if len(committed.Data) > 0 {
			s.execute(convert[command](json.RawMessage(committed.Data)))
		}

		s.reportApplied(committed.Index)
		if s.variant == "restores-slowly" && committed.Index%snapshotEntries == 0 {
			s.compact(committed.Index)
		}
	}
}

func (s *server) reportApplied(index uint64) {
	values := must(json.Marshal(s.values))
	if !strings.HasPrefix(s.variant, "tables") {
		if observed, ok := s.node.(interface{ SquallApplied(uint64, []byte) }); ok {
			observed.SquallApplied(index, values)
		}
		return
	}

	if observed, ok := s.node.(interface{ SquallAppliedTables(uint64, []byte) }); ok {
		tables := map[string]any{"keys": crc32.ChecksumIEEE(values), "writes": map[string]write{"last": s.lastWrite}}
		observed.SquallAppliedTables(index, must(json.MarshalIndent(tables, "", " ")))
	}
}

// recordWrite updates lastWrite. One variant has a bug for each of its fields.
func (s *server) recordWrite(key string) {
	hasBugs := s.variant == "tables-with-two-bugs"
	s.lastWrite.Number++
	if hasBugs && os.Args[1] == "1" {
		s.lastWrite.Number++
	}
	if !hasBugs || os.Args[1] != "2" {
		s.lastWrite.Key = key
	}
}

func (s *server) execute(c command) {
	result, isWaiting := s.waiting.LoadAndDelete(c.ID)
	if c.Value != nil {
		s.values[c.Key] = c.Value
		s.recordWrite(c.Key)
	}
	if isWaiting && s.variant == "diverges" {
		s.values["last request"] = []byte(c.Key)
	}
	if isWaiting {
		result.(chan []byte) <- s.values[c.Key]
	}
}

func (s *server) serveKey(response http.ResponseWriter, request *http.Request) {
	c := command{ID: rand.Uint64(), Key: request.PathValue("key")}
	if request.Method == http.MethodPut {
		var err error
		if c.Value, err = io.ReadAll(request.Body); err != nil {
			return
		}
	}
	result := make(chan []byte, 1)
	s.waiting.Store(c.ID, result)
	defer s.waiting.Delete(c.ID)

	// A proposal that fails simply times out.
	ctx, cancel := context.WithTimeout(request.Context(), time.Second)
	defer cancel()
	s.node.Propose(ctx, must(json.Marshal(c)))
	select {
	case <-ctx.Done():
		response.WriteHeader(http.StatusServiceUnavailable)
	case value := <-result:
		if value == nil {
			response.WriteHeader(http.StatusNotFound)
		}
		response.Write(value)
	}
}

// connect returns a queue whose messages are sent to address.
func connect(address string) chan []byte {
	queue := make(chan []byte, 64)
	go func() {
		client := http.Client{Timeout: 300 * time.Millisecond}
		for body := range queue {
			if response, err := client.Post("http://"+address+"/raft", "", bytes.NewReader(body)); err == nil {
				response.Body.Close()
			}
		}
	}()
	return queue
}

// step passes a message in JSON to Node.Step. That blocks on a proposal while there is no leader.
func step[T any](function func(context.Context, T) error, body []byte) {
	ctx, cancel := context.WithTimeout(context.Background(), 50*time.Millisecond)
	defer cancel()
	function(ctx, convert[T](json.RawMessage(body)))
}

// callWith converts argument to the type that function takes, and calls it.
func callWith[T any](function func(T) error, argument any) error {
	return function(convert[T](argument))
}

// convert returns the value of type T that has the same JSON as from.
func convert[T any](from any) T {
	var to T
	check(json.Unmarshal(must(json.Marshal(from)), &to))
	return to
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
