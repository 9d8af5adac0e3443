//go:build go1.27

package hashiraft

import (
	"cmp"
	"math"
	"os"
	"reflect"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"squall"
)

// configOptions are the options that set a field of [raft.Config]. Their defaults are the library's, with
// durations scaled to the scenario's election timeout.
var configOptions = []struct {
	squall.Option
	field string
}{
	{squall.IntOption("max-append-entries", 64, 1, 1024, "Maximum number of entries in one AppendEntries request."), "MaxAppendEntries"},
	{squall.IntOption("lease-divisor", 2, 1, 2, "The election timeout divided by LeaderLeaseTimeout."), "LeaderLeaseTimeout"},
	{squall.IntOption("commit-divisor", 20, 3, 20, "The election timeout divided by CommitTimeout."), "CommitTimeout"},
	{squall.BoolOption("shutdown-on-remove", true, "Whether a leader shuts down when it is removed or demoted (ShutdownOnRemove)."), "ShutdownOnRemove"},
	{squall.BoolOption("batch-apply", false, "Whether proposals wait in a buffered channel (BatchApplyCh)."), "BatchApplyCh"},
}

// fixed returns the value that App.Configure gives a field of [raft.Config], or nil if the field keeps
// the scenario's value. It finds out by calling Configure on two configurations that differ in the field.
func (app App[F]) fixed(name string) any {
	if app.Configure == nil {
		return nil
	}
	var results [2]any
	for i := range results {
		config := raft.DefaultConfig()
		value := field(reflect.ValueOf(config), name)
		if value.Kind() == reflect.Bool {
			value.SetBool(i == 0)
		} else {
			value.Set(reflect.ValueOf(i + 1).Convert(value.Type()))
		}
		app.Configure(config)
		results[i] = value.Interface()
	}
	if results[0] != results[1] {
		return nil
	}
	return results[0]
}

// declareSettings adds the settings and options that the application leaves to the scenario. Squall reports
// the others as unsupported.
func (app App[F]) declareSettings(system *squall.System) {
	system.Fixed = map[string]any{"check_quorum": true}
	// The library derives its heartbeat interval from HeartbeatTimeout, which is a follower's election timeout.
	for _, setting := range [][2]string{
		{"election_timeout", "HeartbeatTimeout"}, {"pre_vote", "PreVoteDisabled"},
		{"snapshot_every", "SnapshotThreshold"}, {"catch_up_entries", "TrailingLogs"},
	} {
		switch value := app.fixed(setting[1]).(type) {
		case nil:
			system.Honors = append(system.Honors, setting[0])
		case bool:
			system.Fixed[setting[0]] = !value
		default:
			system.Fixed[setting[0]] = value
		}
	}
	if system.Fixed["pre_vote"] != false {
		system.Capabilities = append(system.Capabilities, squall.ToleratesPartialPartitions)
	}
	for _, option := range configOptions {
		if app.fixed(option.field) == nil {
			system.Options = append(system.Options, option.Option)
		}
	}
}

func (app App[F]) config(node *squall.Node) *raft.Config {
	config := raft.DefaultConfig()
	timeout := max(node.ElectionTimeout(), 20*time.Millisecond)
	config.LocalID = serverID(node.ID)
	config.HeartbeatTimeout, config.ElectionTimeout = timeout, timeout
	// With the default of two minutes, no run would be long enough for a snapshot.
	config.SnapshotInterval = timeout / 2
	config.SnapshotThreshold = cmp.Or(node.SnapshotEvery, math.MaxUint64)
	config.TrailingLogs = node.CatchUpEntries
	config.PreVoteDisabled = !node.PreVote
	config.Logger = hclog.New(&hclog.LoggerOptions{Level: hclog.Info, Output: os.Stderr, DisableTime: true})
	for _, option := range configOptions {
		if app.fixed(option.field) != nil {
			continue
		}
		switch value := field(reflect.ValueOf(config), option.field).Addr().Interface().(type) {
		case *bool:
			*value = node.Bool(option.Key)
		case *int:
			*value = node.Int(option.Key)
		case *time.Duration:
			*value = timeout / time.Duration(node.Int(option.Key))
		}
	}
	if app.Configure != nil {
		app.Configure(config)
	}
	return config
}
