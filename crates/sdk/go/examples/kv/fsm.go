//go:build go1.27

package main

import (
	"bytes"
	"encoding/gob"
	"encoding/json"
	"io"
	"maps"
	"sync"

	"github.com/hashicorp/raft"
)

// A Command is an entry in the Raft log.
type Command struct {
	Op                 string
	Key, Value, Expect []byte
}

// An FSM is an ordinary state machine for hashicorp/raft. It doesn't depend on Squall.
type FSM struct {
	mu   sync.Mutex
	data map[string][]byte
	// These flags turn on two common bugs.
	sharesSnapshot, mergesRestore bool
}

// Get returns the value of a key, or nil if it is absent.
func (f *FSM) Get(key []byte) []byte {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.data[string(key)]
}

// Apply executes a [Command]. It returns the value for "get", and whether it succeeded for "cas".
func (f *FSM) Apply(entry *raft.Log) any {
	var command Command
	if err := json.Unmarshal(entry.Data, &command); err != nil {
		panic(err)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	key := string(command.Key)
	current, exists := f.data[key]
	switch command.Op {
	case "get":
		return current
	case "put":
		f.data[key] = command.Value
	case "append":
		f.data[key] = append(append([]byte{}, current...), command.Value...)
	case "delete":
		delete(f.data, key)
	case "cas":
		matches := exists == (command.Expect != nil) && bytes.Equal(current, command.Expect)
		if matches {
			f.data[key] = command.Value
		}
		return matches
	}
	return nil
}

// Snapshot captures the current state. The library saves it while later commands are being applied.
func (f *FSM) Snapshot() (raft.FSMSnapshot, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.sharesSnapshot {
		return snapshot(f.data), nil
	}
	return snapshot(maps.Clone(f.data)), nil
}

// Restore replaces the state with a snapshot.
func (f *FSM) Restore(source io.ReadCloser) error {
	var data map[string]string
	if err := gob.NewDecoder(source).Decode(&data); err != nil {
		return err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.mergesRestore {
		f.data = map[string][]byte{}
	}
	for key, value := range data {
		f.data[key] = []byte(value)
	}
	return nil
}

type snapshot map[string][]byte

func (s snapshot) Persist(sink raft.SnapshotSink) error {
	// Unlike byte slices, strings don't turn into nil when they are empty.
	data := map[string]string{}
	for key, value := range s {
		data[key] = string(value)
	}
	return gob.NewEncoder(sink).Encode(data)
}

func (snapshot) Release() {}
