//go:build go1.27

// Command max tests a state machine that is not a key-value store: it remembers the largest number that has
// been offered for each key. A [squall.Model] tells Squall how the object should behave.
package main

import (
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"strconv"
	"strings"

	"github.com/hashicorp/raft"

	"squall"
	"squall/hashiraft"
)

var model = squall.Model{
	Name:  "max",
	About: "the largest number that has been offered",
	Calls: []squall.ModelCall{{Name: "offer", ReturnsValue: true}},
	Step: func(state, _, argument string) (next, result string) {
		current, _ := strconv.Atoi(state)
		offered, _ := strconv.Atoi(argument)
		next = strconv.Itoa(max(current, offered))
		return next, next
	},
	Generate: func(random *rand.Rand, _, number uint64) string {
		return fmt.Sprint("offer ", number+random.Uint64N(50))
	},
}

// A command offers a number, or reads the key if the number is 0.
type command struct {
	Key    string
	Number int
}

type fsm struct {
	largest map[string]int
	// keepsLatest turns on a bug.
	keepsLatest bool
}

func (f *fsm) Apply(entry *raft.Log) any {
	var c command
	if err := json.Unmarshal(entry.Data, &c); err != nil {
		panic(err)
	}
	if c.Number > f.largest[c.Key] || f.keepsLatest && c.Number > 0 {
		f.largest[c.Key] = c.Number
	}
	return f.largest[c.Key]
}

// ApplyBatch makes the state machine a [raft.BatchingFSM].
func (f *fsm) ApplyBatch(entries []*raft.Log) []any {
	responses := make([]any, len(entries))
	for i, entry := range entries {
		if entry.Type == raft.LogCommand {
			responses[i] = f.Apply(entry)
		}
	}
	return responses
}

func (f *fsm) Snapshot() (raft.FSMSnapshot, error) {
	data, err := json.Marshal(f.largest)
	return snapshot(data), err
}

func (f *fsm) Restore(source io.ReadCloser) error {
	clear(f.largest)
	return json.NewDecoder(source).Decode(&f.largest)
}

type snapshot []byte

func (s snapshot) Persist(sink raft.SnapshotSink) error {
	_, err := sink.Write(s)
	return err
}

func (snapshot) Release() {}

func main() {
	system := hashiraft.App[*fsm]{
		Name: "hashicorp-max",
		NewFSM: func(node *squall.Node) *fsm {
			return &fsm{largest: map[string]int{}, keepsLatest: node.HasBug("keep-latest")}
		},
		Encode: func(op squall.Op) []byte {
			// The value is "max.offer NUMBER" or "max.read".
			number, _ := strconv.Atoi(strings.TrimPrefix(string(op.Value), "max.offer "))
			data, _ := json.Marshal(command{string(op.Key), number})
			return data
		},
		Decode: func(_ squall.Op, response any) squall.Result {
			if response == 0 {
				return squall.Value(nil)
			}
			return squall.Value(fmt.Append(nil, response))
		},
	}.System()
	system.Models, system.OnlyModel = []squall.Model{model}, model.Name
	system.Bugs = append(system.Bugs, squall.Bug{ID: "keep-latest", About: "a smaller number replaces a larger one"})
	squall.Main(system)
}
