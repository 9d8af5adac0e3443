//go:build go1.27

// Command callbacks is an application whose injected bugs each break the contract of a callback.
package main

import (
	"io"

	"github.com/hashicorp/raft"

	"squall"
	"squall/hashiraft"
)

// An fsm has no state, and is its own snapshot.
type fsm struct{ node *squall.Node }

func (fsm) Apply(*raft.Log) any         { return nil }
func (fsm) Restore(io.ReadCloser) error { return nil }
func (fsm) Release()                    {}

func (f fsm) ApplyBatch(entries []*raft.Log) []any {
	if f.node.HasBug("no-responses") {
		return nil
	}
	return make([]any, len(entries))
}

func (f fsm) Snapshot() (raft.FSMSnapshot, error) {
	if f.node.HasBug("no-snapshot") {
		return nil, nil
	}
	return f, nil
}

func (f fsm) Persist(sink raft.SnapshotSink) error {
	// This is harmless once the sink has been closed.
	defer sink.Cancel()
	if f.node.HasBug("cancelled") {
		return nil
	}
	if err := sink.Close(); !f.node.HasBug("ignored-error") {
		return err
	}
	return nil
}

func main() {
	system := hashiraft.App[fsm]{
		Name:   "callbacks",
		NewFSM: func(node *squall.Node) fsm { return fsm{node} },
		Encode: func(squall.Op) []byte { return nil },
		Decode: func(squall.Op, any) squall.Result { return squall.Value(nil) },
	}.System()
	for _, id := range []string{"no-responses", "no-snapshot", "cancelled", "ignored-error"} {
		system.Bugs = append(system.Bugs, squall.Bug{ID: id, About: "a callback breaks its contract"})
	}
	squall.Main(system)
}
