//go:build go1.27

package main

import (
	"testing"

	"squall/squalltest"
)

// Set SQUALL_SEEDS=100 to run more seeds.
func TestSimulation(t *testing.T) {
	if testing.Short() {
		t.Skip("this test runs simulations")
	}
	program := squalltest.Build(t, ".")

	// These seeds are cheap, and their nodes often build, send and restore snapshots.
	t.Run("small-cluster", func(t *testing.T) {
		program.Check(t, "swarm", 10,
			"--set=cluster.nodes=3",
			"--set=cluster.clients=3",
			"--set=workload.pace.closed.think=60ms",
			"--set=node.snapshot-every=5",
			"--set=node.catch-up-entries=0",
			"--set=allow.swarm-share=0.3",
			"--set=limits.duration=5s")
	})

	// Nodes lead after they have restored a snapshot. The extra fault makes the first Restore fail.
	t.Run("restored-leaders", func(t *testing.T) {
		program.Check(t, "restored-leaders", 3,
			"--set=fault=[{ disk = { when.call = 'FSM.Restore', what = 'io-error', target = 'subject', for = '5ms' }, optional = true }]")
	})

	// Here, the seed also chooses the cluster, the settings and the workload.
	t.Run("all-faults", func(t *testing.T) { program.Check(t, "swarm", 1) })
}
