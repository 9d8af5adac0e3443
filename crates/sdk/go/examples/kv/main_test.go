//go:build go1.26

package main

import (
	"testing"

	"squall/squalltest"
)

// seeds is the number of runs of each scenario. Set SQUALL_SEEDS=100 to run more.
const seeds = 1

func TestSimulation(t *testing.T) {
	if testing.Short() {
		t.Skip("this test runs simulations")
	}
	program := squalltest.Build(t, ".")
	for _, scenario := range []string{"crashes", "snapshot-storm", "membership-storm"} {
		t.Run(scenario, func(t *testing.T) { program.Check(t, scenario, seeds) })
	}
}
