//go:build go1.27

// Command kv tests a key-value store that is built on hashicorp/raft.
//
// The application's state machine is in fsm.go. This file connects it to Squall.
package main

import (
	"encoding/json"

	"squall"
	"squall/hashiraft"
)

func main() {
	system := hashiraft.App[*FSM]{
		Name:       "hashicorp-kv",
		Operations: []squall.Capability{squall.CanDelete, squall.CanCAS, squall.CanAppend, squall.ConservesResources},
		Values:     squall.AnyBytes,
		NewFSM: func(node *squall.Node) *FSM {
			return &FSM{
				data:           map[string][]byte{},
				sharesSnapshot: node.HasBug("shared-snapshot"),
				mergesRestore:  node.HasBug("merge-on-restore"),
			}
		},
		Encode: func(op squall.Op) []byte {
			data, _ := json.Marshal(Command{Op: string(op.Kind), Key: op.Key, Value: op.Value, Expect: op.Expect})
			return data
		},
		Decode: func(op squall.Op, response any) squall.Result {
			switch op.Kind {
			case squall.Get:
				return squall.Value(response.([]byte))
			case squall.CAS:
				return squall.Swapped(response.(bool))
			}
			return squall.Done()
		},
		Read: func(fsm *FSM, op squall.Op) squall.Result {
			return squall.Value(fsm.Get(op.Key))
		},
		Digest: func(fsm *FSM) uint64 {
			digest := squall.Digest()
			for key, value := range fsm.data {
				digest += squall.Digest([]byte(key), value)
			}
			return digest
		},
	}.System()
	system.Bugs = append(system.Bugs,
		squall.Bug{ID: "shared-snapshot", About: "a snapshot refers to the live state instead of a copy"},
		squall.Bug{ID: "merge-on-restore", About: "restoring a snapshot keeps the keys that it doesn't contain"},
	)
	squall.Main(system)
}
