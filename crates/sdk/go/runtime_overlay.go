//go:build go1.27 && squall

package squall

import (
	"runtime"
	"runtime/debug"
	"time"
)

// minGarbage is the number of bytes that may be allocated between two garbage collections, in addition to
// the size of the live heap.
const minGarbage = 8 << 20

// overlayRuntime calls the functions that package squall/overlay adds to the Go runtime.
type overlayRuntime struct {
	collectAt uint64
}

func newRuntime() scheduler {
	// A concurrent collection would preempt goroutines, so collect only between turns.
	debug.SetGCPercent(-1)
	return &overlayRuntime{collectAt: minGarbage}
}

func (r *overlayRuntime) begin(wall, monotonic int64, seed, turn uint64) {
	if runtime.SquallHeapBytes() > r.collectAt {
		runtime.GC()
		r.collectAt = 2*runtime.SquallHeapBytes() + minGarbage
	}
	runtime.SquallBegin(wall, monotonic, seed, turn)
}

func (*overlayRuntime) settle() time.Duration {
	return time.Duration(runtime.SquallSettle())
}

func (*overlayRuntime) onEscape(report func(string)) { runtime.SquallOnEscape = report }
