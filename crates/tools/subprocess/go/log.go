// The write-ahead log: one file with a checksummed record per line. The first record contains the snapshot.

package main

import (
	"flag"
	"fmt"
	"hash/crc32"
	"math"
	"strings"

	"go.etcd.io/etcd/raft"
	pb "go.etcd.io/etcd/raft/raftpb"
)

const logFile, nextFile = "log", "log.next"

var noSync = flag.Bool("no-sync", false, "inject a bug: never sync log appends")

// A record holds the durable state from one Ready.
type record struct {
	Snapshot *pb.Snapshot `json:",omitempty"`
	State    pb.HardState
	Entries  []pb.Entry
}

// content is the data of a snapshot: the store and the index of the last membership change.
type content struct {
	State   map[string]string
	Members uint64
}

func encode(value interface{}) []byte {
	text, err := json.Marshal(value)
	check(err)
	return text
}

func line(text []byte) string {
	return fmt.Sprintf("%08x %s\n", crc32.ChecksumIEEE(text), text)
}

// recover replays the log and rewrites it, because data that is readable may not be durable.
func (n *node) recover(log string) {
	if log == "" && n.HasLived {
		n.effect("halt", object{"reason": "inconsistent"})
	} else if log == "" && len(n.Voters) > 0 {
		founders := pb.SnapshotMetadata{Index: 1, Term: 1, ConfState: pb.ConfState{Voters: n.Voters, Learners: n.Learners}}
		n.keep(record{&pb.Snapshot{Metadata: founders, Data: encode(content{n.state, 0})}, pb.HardState{Term: 1, Commit: 1}, nil})
	}
	for isFirst := true; log != ""; isFirst = false {
		next, rest, isWhole := strings.Cut(log, "\n")
		_, text, _ := strings.Cut(next, " ")
		if !isWhole || line([]byte(text)) != next+"\n" {
			// Only the last appended line can be torn. It is then truncated or contains zeroed sectors.
			if isFirst || rest != "" || isWhole && !strings.Contains(next, "\x00") {
				n.effect("halt", object{"reason": "corrupt"})
			}
			break
		}
		var rec record
		check(json.Unmarshal([]byte(text), &rec))
		n.keep(rec)
		log = rest
	}
	n.rewrite()
}

// keep applies a record to the in-memory storage.
func (n *node) keep(rec record) {
	if rec.Snapshot != nil && !raft.IsEmptySnap(*rec.Snapshot) {
		var held content
		check(json.Unmarshal(rec.Snapshot.Data, &held))
		check(n.storage.ApplySnapshot(*rec.Snapshot))
		n.state, n.applied = held.State, rec.Snapshot.Metadata.Index
		n.enter(held.Members, rec.Snapshot.Metadata.ConfState)
	}
	check(n.storage.Append(rec.Entries))
	if !raft.IsEmptyHardState(rec.State) {
		check(n.storage.SetHardState(rec.State))
	}
}

func (n *node) save(rd raft.Ready) {
	n.keep(record{&rd.Snapshot, rd.HardState, rd.Entries})
	if !raft.IsEmptySnap(rd.Snapshot) {
		n.rewrite()
	} else if len(rd.Entries) > 0 || !raft.IsEmptyHardState(rd.HardState) {
		data := []byte(line(encode(record{nil, rd.HardState, rd.Entries})))
		n.effects = append(n.effects, frequent{Append: &file{logFile, data}})
		if !*noSync {
			n.effects = append(n.effects, frequent{Sync: &file{Path: logFile}})
		}
	}
}

// compact takes a snapshot if one is due, and after every membership change, because a node ignores a
// snapshot whose configuration does not include it.
func (n *node) compact() {
	if first, _ := n.storage.FirstIndex(); (n.SnapshotEvery > 0 && n.applied >= first+n.SnapshotEvery) || n.members.index >= first {
		_, err := n.storage.CreateSnapshot(n.applied, &n.members.ConfState, encode(content{n.state, n.members.index}))
		check(err)
		check(n.storage.Compact(n.applied))
		n.rewrite()
	}
}

// rewrite replaces the file with a single record. The ignored errors only indicate an empty log.
func (n *node) rewrite() {
	snapshot, _ := n.storage.Snapshot()
	state, _, _ := n.storage.InitialState()
	last, _ := n.storage.LastIndex()
	entries, _ := n.storage.Entries(snapshot.Metadata.Index+1, last+1, math.MaxUint64)
	n.effect("remove", object{"path": nextFile})
	n.effect("append", object{"path": nextFile, "data": []byte(line(encode(record{&snapshot, state, entries})))})
	n.effect("sync", object{"path": nextFile})
	n.effect("rename", object{"from": nextFile, "to": logFile})
	n.effect("sync_dir", object{})
}
