// The program whose goroutines the tests in functions.rs park.
package main

import (
	"runtime"
	"sync/atomic"
	"time"
	_ "unsafe"
)

//go:linkname procPin runtime.procPin
func procPin() int

//go:linkname procUnpin runtime.procUnpin
func procUnpin()

//go:linkname throw runtime.throw
func throw(string)

var collections atomic.Int64

// The variable gives isLate a body, although it is also inlined.
var indirect = isLate

func isLate(seen int64) bool { return collections.Load() > seen+1 }

//go:noinline
func allocate(value int64) *[8]int64 { return &[8]int64{value} }

//go:noinline
func verify(onHeap *[8]int64, half float64, seen int64) {
	if onHeap[0] != seen || half != 0.5 {
		panic("the arguments are corrupt")
	}
	if isLate(seen) {
		println("overtaken")
	}
}

//go:noinline
func whilePinned() { indirect(0) }

//go:noinline
func breakRuntime(seen int64) {
	if isLate(seen) {
		throw("the scheduler is corrupt")
	}
}

func main() {
	go func() {
		for range time.Tick(10 * time.Millisecond) {
			runtime.GC()
			collections.Add(1)
		}
	}()

	println("ready")
	for range time.Tick(7 * time.Millisecond) {
		seen := collections.Load()
		verify(allocate(seen), 0.5, seen)
		breakRuntime(collections.Load())

		procPin()
		whilePinned()
		procUnpin()
	}
}
