// The key-value store and pending client requests.

package main

import "sort"

type read struct {
	index   uint64
	request request
}

func (n *node) change(r request) object {
	held, exists := n.state[r.Key]
	switch r.Op {
	case "put":
		n.state[r.Key] = r.Value
	case "append":
		n.state[r.Key] = held + r.Value
	case "delete":
		delete(n.state, r.Key)
	case "cas":
		swaps := exists && r.Expect != nil && *r.Expect == held || !exists && r.Expect == nil
		if swaps {
			n.state[r.Key] = r.Value
		}
		return object{"swapped": swaps}
	}
	return object{"done": true}
}

func (n *node) answerReads() {
	waits := n.reads[:0]
	for _, r := range n.reads {
		if r.index > n.applied {
			waits = append(waits, r)
			continue
		}
		var value interface{}
		if held, exists := n.state[r.request.Key]; exists {
			value = held
		}
		n.effect("reply", object{"id": r.request.ID, "value": value, "index": n.applied, "path": "read-index"})
	}
	n.reads = waits
}

// giveUp replies "unknown" to a deposed leader's pending proposals, which may still commit.
func (n *node) giveUp() {
	numbers := []uint64{}
	for number := range n.writes {
		numbers = append(numbers, number)
	}
	sort.Slice(numbers, func(i, j int) bool { return numbers[i] < numbers[j] })
	for _, number := range numbers {
		n.effect("reply", object{"id": n.writes[number].ID, "unknown": true})
		delete(n.writes, number)
	}
}
