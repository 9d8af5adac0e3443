//go:build go1.27

package hashiraft

import (
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"squall"
)

func TestSettingsThatTheApplicationOverridesAreDeclaredAsFixed(t *testing.T) {
	system := App[raft.FSM]{Configure: func(config *raft.Config) {
		config.HeartbeatTimeout, config.PreVoteDisabled, config.ShutdownOnRemove = time.Second, true, false
	}}.System()
	if want := (map[string]any{"check_quorum": true, "election_timeout": time.Second, "pre_vote": false}); !reflect.DeepEqual(system.Fixed, want) {
		t.Errorf("Fixed is %v, want %v", system.Fixed, want)
	}
	if want := []string{"snapshot_every", "catch_up_entries", "read_mode"}; !slices.Equal(system.Honors, want) {
		t.Errorf("Honors is %v, want %v", system.Honors, want)
	}
	for key, want := range map[string]bool{"shutdown-on-remove": false, "batch-apply": true} {
		if slices.ContainsFunc(system.Options, func(option squall.Option) bool { return option.Key == key }) != want {
			t.Errorf("the option %s is declared: %v", key, !want)
		}
	}
}

func TestContractIsStricterThanTheDefault(t *testing.T) {
	system := App[raft.FSM]{}.System()
	if system.Variations == nil || slices.Contains(system.Variations, squall.UnclassifiedMessages) {
		t.Errorf("Variations is %v", system.Variations)
	}
	if !slices.Contains(system.Capabilities, squall.ToleratesPartialPartitions) {
		t.Error("partial partitions are exempt")
	}

	system = App[raft.FSM]{Configure: func(config *raft.Config) { config.PreVoteDisabled = true }}.System()
	if slices.Contains(system.Capabilities, squall.ToleratesPartialPartitions) {
		t.Error("partial partitions must be tolerated without pre-vote")
	}
}
