package main

import (
	"errors"

	"github.com/hashicorp/raft"
)

// A logStore adds the variations to a correct store.
type logStore struct{ raft.LogStore }

func (s logStore) StoreLogs(entries []*raft.Log) error {
	// Such a store must implement IsMonotonic. Otherwise, a node that has installed a snapshot can't append again.
	if has("rejects-gaps") {
		if last := must(s.LastIndex()); last > 0 && entries[0].Index > last+1 {
			return errors.New("the entries are not consecutive")
		}
	}
	return s.LogStore.StoreLogs(entries)
}

// A stableStore adds the variations to a correct store.
type stableStore struct {
	raft.StableStore
	snapshots raft.SnapshotStore
}

func (s stableStore) Set(key, value []byte) error {
	// The library only uses this method for its vote.
	if has("cannot-vote-after-snapshot") && len(must(s.snapshots.List())) > 0 {
		return errors.New("the store is closed")
	}
	return s.StableStore.Set(key, value)
}
