// The program with which a test in cost.rs checks that Go's monitor thread works when it is needed.
package main

import (
	"os"
	"sync/atomic"
	"syscall"
	"time"
)

func main() {
	var ticks atomic.Int64
	go func() {
		for range time.Tick(10*time.Millisecond + 300*time.Microsecond) {
			ticks.Add(1)
		}
	}()
	println("ready")

	// Each step keeps the only processor for 100 ms, unless the monitor takes it away.
	step := func(name string, hold func()) {
		time.Sleep(time.Second)
		before := ticks.Load()
		hold()
		println("ticks during", name, ticks.Load()-before >= 3)
	}
	step("sync", func() {
		file, _ := os.Create("file")
		file.WriteString("data")
		file.Sync()
	})
	step("spin", func() {
		for start := time.Now(); time.Since(start) < 100*time.Millisecond; {
			syscall.Getppid()
		}
	})
	select {}
}
