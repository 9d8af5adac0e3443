//go:build go1.27

package hashiraft

import (
	"math/rand/v2"
	"time"

	"squall"
)

// storageMethods lists the methods that change state or handle a snapshot. Apply also stands for
// ApplyBatch and StoreConfiguration.
var storageMethods = []string{
	"LogStore.StoreLogs", "LogStore.DeleteRange", "StableStore.Set", "StableStore.SetUint64",
	"FSM.Apply", "FSM.Snapshot", "FSM.Restore", "FSMSnapshot.Persist", "SnapshotSink.Close",
}

var pauseCalls = squall.BoolOption("pause-calls", false, "Whether other goroutines sometimes run just before and after a call to the stores or the FSM.")

// call runs and reports a call of one of the storageMethods, and may pause before and after it. If the call
// succeeds, done (unless it is nil) reports its effect before any other goroutine can see that.
func (r *reporter) call(method string, body func() error, done func()) error {
	r.pause(method)
	if err := r.node.StorageCall(method, body); err != nil {
		return err
	}
	if done != nil {
		done()
	}
	r.pause(method)
	return nil
}

// pause may suspend the calling goroutine, as a preemption would. A method pauses at most once per election
// timeout, so a rare one pauses in most of its calls, and a frequent one doesn't slow the node down.
func (r *reporter) pause(method string) {
	if r.raft == nil || r.pausedAt == nil {
		return
	}
	timeout := r.node.ElectionTimeout()
	if time.Since(r.pausedAt[method]) < timeout || rand.N(2) == 0 {
		return
	}

	r.pausedAt[method] = time.Now()
	time.Sleep(rand.N(timeout/8 + 1))
	r.poll()
}
