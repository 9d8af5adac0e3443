//go:build go1.27

// Command probe reports everything that varies between runs of an ordinary Go program, as the reason for
// halting. Its bugs try to leave the simulation.
package main

import (
	crypto "crypto/rand"
	"fmt"
	"math/rand"
	randv2 "math/rand/v2"
	"os"
	"os/signal"
	"runtime"
	"sync"
	"syscall"
	"time"

	"squall"
)

var garbage []byte

var (
	initialRandom = crypto.Text()
	initialTime   = time.Now().UnixNano()
)

func draw() string { return fmt.Sprint(rand.Int(), randv2.Int(), crypto.Text()) }

func unrelatedDraw() { draw() }

func main() {
	squall.Main(squall.System{Name: "probe", Version: "1", Start: func(node *squall.Node) (squall.Handler, error) {
		switch {
		case node.HasBug("file"):
			os.WriteFile("data", nil, 0o600)
		case node.HasBug("directory"):
			os.MkdirAll("data", 0o700)
		case node.HasBug("remove"):
			os.Remove("kept")
		case node.HasBug("remove-all"):
			os.RemoveAll("kept")
		case node.HasBug("rename"):
			os.Rename("kept", "data")
		case node.HasBug("truncate"):
			os.Truncate("kept", 0)
		case node.HasBug("symlink"):
			os.Symlink("kept", "data")
		case node.HasBug("socket"):
			syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM, 0)
		}
		signal.Notify(make(chan os.Signal, 1), syscall.SIGTERM)
		signal.Reset(syscall.SIGHUP)
		threads, _ := runtime.ThreadCreateProfile(nil)

		start := time.Now()
		// Allocate enough for a collection between the two turns.
		for range 20 {
			garbage = make([]byte, 1<<20)
		}
		time.Sleep(time.Hour)
		for range node.Incarnation {
			unrelatedDraw()
		}
		var order []int
		var workers sync.WaitGroup
		pointers, ready := map[*int]bool{}, make(chan int)
		close(ready)
		for i := range 30 {
			pointers[&i] = true
			workers.Go(func() {
				select {
				case <-ready:
					order = append(order, i)
				case <-ready:
				}
			})
		}
		workers.Wait()
		for pointer := range pointers {
			order = append(order, *pointer)
		}
		return nil, fmt.Errorf("initial-random=%v initial-time=%v slept %v, env %v, %v thread: %v %v, random %v",
			initialRandom, initialTime, time.Since(start), os.Environ(), threads, start.UnixNano(), order, draw())
	}})
}
