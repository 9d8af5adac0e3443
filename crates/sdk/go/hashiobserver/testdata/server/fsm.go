package main

import (
	"encoding/json"
	"hash/crc32"
	"io"
	"maps"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// tables is the replicated state. No request returns anything but Values.
type tables struct {
	Values map[string]string
	// Writes counts the writes to each key, so repeating an entry changes it.
	Writes map[string]int64
	// LastWrite describes the most recent write.
	LastWrite write `json:",omitzero"`
	// Applied is the index of the last command, if the state machine keeps track of that.
	Applied uint64
}

type write struct {
	Key    string
	Number int
}

func emptyTables() tables {
	return tables{Values: map[string]string{}, Writes: map[string]int64{}}
}

type store struct {
	mu sync.Mutex
	tables
}

const databasePath = "state.json"

func openStore() *store {
	s := &store{tables: emptyTables()}
	contents, err := os.ReadFile(databasePath)
	if !os.IsNotExist(err) {
		check(err)
		check(json.Unmarshal(contents, &s.tables))
	}
	return s
}

// save replaces the database, if there is one. The caller holds the lock.
func (s *store) save() {
	if !has("on-disk") {
		return
	}
	file := must(os.Create(databasePath + ".new"))
	check(json.NewEncoder(file).Encode(s.tables))
	check(file.Sync())
	check(file.Close())
	check(os.Rename(databasePath+".new", databasePath))

	directory := must(os.Open("."))
	check(directory.Sync())
	check(directory.Close())
}

func (s *store) get(key string) (string, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	value, exists := s.Values[key]
	return value, exists
}

func (s *store) encode() []byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	return must(json.Marshal(s.tables))
}

func (s *store) SquallState(index uint64) []byte {
	if s.Applied > index {
		return nil
	}
	return s.encode()
}

// Apply performs the put "KEY=VALUE", or the deletion "KEY".
func (s *store) Apply(entry *raft.Log) any {
	s.mu.Lock()
	defer s.mu.Unlock()
	if has("skips-applied") {
		if entry.Index <= s.Applied {
			return nil
		}
		s.Applied = entry.Index
	}

	key, value, isPut := strings.Cut(string(entry.Data), "=")
	if isPut {
		s.Values[key] = value
	} else {
		delete(s.Values, key)
	}

	if has("reads-clock") {
		s.Writes[key] = time.Now().UnixNano()
	} else if !has("idempotent") {
		s.Writes[key]++
	}
	if has("tables") {
		s.recordWrite(key)
	}
	s.save()
	return nil
}

// recordWrite updates LastWrite, with a bug for each of its fields. The caller holds the lock.
func (s *store) recordWrite(key string) {
	s.LastWrite.Number++
	if has("miscounts") && os.Args[1] == "127.0.0.11" {
		s.LastWrite.Number++
	}
	if !has("loses-key") || os.Args[1] != "127.0.0.12" {
		s.LastWrite.Key = key
	}
}

// A snapshot returns its contents.
type snapshot func() []byte

func (s snapshot) Persist(sink raft.SnapshotSink) error {
	_, err := sink.Write(s())
	return err
}

func (snapshot) Release() {}

func (s *store) Snapshot() (raft.FSMSnapshot, error) {
	if has("persists-live-state") {
		return snapshot(s.encode), nil
	}

	contents := s.encode()
	if has("omits-table") {
		contents = must(json.Marshal(tables{Values: s.Values}))
	}
	if has("omits-session") {
		saved := s.tables
		saved.Values = maps.Clone(s.Values)
		delete(saved.Values, "session")
		contents = must(json.Marshal(saved))
	}
	return snapshot(func() []byte { return contents }), nil
}

func (s *store) Restore(source io.ReadCloser) error {
	var saved tables
	if err := json.NewDecoder(source).Decode(&saved); err != nil {
		return err
	}
	if has("restores-slowly") {
		time.Sleep(2 * time.Second)
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	if !has("merges-snapshot") {
		s.tables = emptyTables()
	}
	maps.Copy(s.Values, saved.Values)
	maps.Copy(s.Writes, saved.Writes)
	s.LastWrite = saved.LastWrite
	s.Applied = saved.Applied
	s.save()
	return nil
}

// restoreIfBehind finishes the installation of a snapshot that a crash has interrupted.
func (s *store) restoreIfBehind(snapshots raft.SnapshotStore) {
	known := must(snapshots.List())
	if len(known) == 0 || known[0].Index <= s.Applied {
		return
	}
	_, source, err := snapshots.Open(known[0].ID)
	check(err)
	check(s.Restore(source))
	check(source.Close())
}

type batchingStore struct{ *store }

func (s batchingStore) ApplyBatch(entries []*raft.Log) []any {
	for _, entry := range entries {
		if entry.Type == raft.LogCommand {
			s.Apply(entry)
		}
	}
	return make([]any, len(entries))
}

// A tableStore has SquallTables instead of SquallState.
type tableStore struct {
	raft.FSM
	state *store
}

func (s tableStore) SquallTables(uint64) []byte {
	s.state.mu.Lock()
	defer s.state.mu.Unlock()
	return must(json.MarshalIndent(map[string]any{
		"keys":   crc32.ChecksumIEEE(must(json.Marshal(s.state.Values))),
		"writes": map[string]write{"last": s.state.LastWrite},
	}, "", " "))
}
