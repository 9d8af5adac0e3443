//go:build go1.27

// Command localreads is an application that reads its local state on any node. It declares that,
// unless its bug is injected.
package main

import (
	"encoding/json"
	"io"
	"time"

	"github.com/hashicorp/raft"

	"squall"
	"squall/hashiraft"
)

// An fsm is a map without snapshots.
type fsm map[string]squall.Bytes

func (fsm) Snapshot() (raft.FSMSnapshot, error) { return nil, raft.ErrNothingNewToSnapshot }
func (fsm) Restore(io.ReadCloser) error         { return nil }

func (f fsm) Apply(entry *raft.Log) any {
	var op squall.Op
	if err := json.Unmarshal(entry.Data, &op); err != nil {
		panic(err)
	}
	f[string(op.Key)] = op.Value
	return nil
}

func execute(node *raft.Raft, f fsm, op squall.Op) (squall.Result, error) {
	if op.Kind == squall.Get {
		return squall.Value(f[string(op.Key)]), nil
	}
	command, err := json.Marshal(op)
	if err != nil {
		panic(err)
	}
	return squall.Done(), node.Apply(command, time.Second).Error()
}

func system(isDeclared bool) squall.System {
	return hashiraft.App[fsm]{
		Name:       "localreads",
		NewFSM:     func(*squall.Node) fsm { return fsm{} },
		Execute:    execute,
		StaleReads: isDeclared,
	}.System()
}

func main() {
	either := system(true)
	either.Bugs = append(either.Bugs, squall.Bug{ID: "undeclared", About: "the stale reads are not declared"})
	either.Start = func(node *squall.Node) (squall.Handler, error) {
		return system(!node.HasBug("undeclared")).Start(node)
	}
	squall.Main(either)
}
