//go:build go1.27

package hashiraft

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"squall"
)

// The keys that the library uses in its stable store.
const (
	termKey      = "CurrentTerm"
	voteTermKey  = "LastVoteTerm"
	candidateKey = "LastVoteCand"
)

// initializedKey is set in the stable store once the node's first start is complete. It tells a new or
// partly bootstrapped node from one that has run before.
const initializedKey = "SquallInitialized"

// notFound is the only error text that the library accepts for a missing key.
const notFound = "not found"

// contents is the state of a log store and a stable store.
type contents struct {
	entries     map[uint64]*raft.Log
	first, last uint64
	values      map[string][]byte
}

// A transaction deletes a range of entries, and then stores entries and values.
type transaction struct {
	DeleteFrom, DeleteThrough uint64
	Entries                   []*raft.Log
	Values                    []keyValue
}

type keyValue struct {
	Key   string
	Value []byte
}

func storing(entries []*raft.Log) *transaction {
	tx := &transaction{}
	for _, entry := range entries {
		tx.Entries = append(tx.Entries, new(*entry))
	}
	return tx
}

func setting(key, value []byte) *transaction {
	return &transaction{Values: []keyValue{{string(key), bytes.Clone(value)}}}
}

func newContents() contents {
	return contents{entries: map[uint64]*raft.Log{}, values: map[string][]byte{}}
}

func (c *contents) apply(tx *transaction) {
	if tx.DeleteThrough > 0 {
		c.first, c.last = 0, 0
		for index := range c.entries {
			if tx.DeleteFrom <= index && index <= tx.DeleteThrough {
				delete(c.entries, index)
			} else {
				c.include(index)
			}
		}
	}
	for _, entry := range tx.Entries {
		c.entries[entry.Index] = entry
		c.include(entry.Index)
	}
	for _, pair := range tx.Values {
		c.values[pair.Key] = pair.Value
	}
}

func (c *contents) include(index uint64) {
	c.first, c.last = min(cmp.Or(c.first, index), index), max(c.last, index)
}

// number returns a value that was stored with SetUint64, or 0 if there is none.
func (c *contents) number(key string) uint64 {
	if value := c.values[key]; value != nil {
		return binary.BigEndian.Uint64(value)
	}
	return 0
}

// A logStore wraps the application's log store and stable store, and reports the library's writes as events.
//
// It tracks what the stores must contain, and reads each write back. A store that breaks its contract
// therefore halts the node with the name of the method at fault, before the damage reaches other nodes.
type logStore struct {
	raft.LogStore
	raft.StableStore
	contents
	reporter *reporter
	// vote is the last complete vote. The library stores its term and candidate in two calls.
	vote squall.Voted
	// started and finished count the writes.
	started, finished int
	// unverified names the calls that have finished since the stores were last verified.
	unverified []string
	// progressed is the time at which a write last started or finished.
	progressed time.Time
}

// observeStores reads the recovered contents of the stores.
func observeStores(r *reporter, logs raft.LogStore, stable raft.StableStore) (*logStore, error) {
	s := &logStore{LogStore: logs, StableStore: stable, contents: newContents(), reporter: r}
	first, err := logs.FirstIndex()
	last, lastErr := logs.LastIndex()
	if err := errors.Join(err, lastErr); err != nil {
		return nil, fmt.Errorf("LogStore.FirstIndex or LastIndex failed: %w", err)
	}
	for index := max(first, 1); index <= last; index++ {
		entry := &raft.Log{}
		switch err := logs.GetLog(index, entry); {
		case err == nil && entry.Index == index:
			s.apply(&transaction{Entries: []*raft.Log{entry}})
		// The library leaves a gap when it installs a snapshot.
		case err != raft.ErrLogNotFound || index == first || index == last:
			return nil, fmt.Errorf("the log has the indexes %d to %d, but LogStore.GetLog(%d) returned index %d and error %v", first, last, index, entry.Index, err)
		}
	}
	for _, key := range []string{termKey, voteTermKey, candidateKey, initializedKey} {
		if s.values[key], err = s.read(key); err != nil {
			return nil, err
		}
	}
	s.loadVote()
	return s, nil
}

// read returns a value from the stable store, in the encoding of [contents].
func (s *logStore) read(key string) (value []byte, err error) {
	method := "Get"
	if key == candidateKey {
		value, err = s.Get([]byte(key))
	} else {
		var number uint64
		number, err = s.GetUint64([]byte(key))
		method, value = "GetUint64", binary.BigEndian.AppendUint64(nil, number)
	}
	if err != nil && err.Error() != notFound {
		return nil, fmt.Errorf("StableStore.%s(%q) returned the error %q; for a missing key, the library requires nil or %q", method, key, err, notFound)
	}
	return value, nil
}

// A writeEvents reports the stages of a write as Raft events. Each function may be nil.
type writeEvents struct {
	// started is called before the write, and durable after it has succeeded.
	started, durable func()
	// failed retracts the events of started. If it is nil, the node halts when the write fails.
	failed func()
}

// update calls write, which performs tx with the given method, and reports events unless the node is still
// recovering.
//
// If the disk fails, the library gets the error, provided that the store has rolled the write back.
func (s *logStore) update(method string, tx *transaction, write func() error, events writeEvents) error {
	r := s.reporter
	report := func(stage func()) {
		if r.raft != nil && stage != nil {
			stage()
		}
	}
	report(r.poll)
	report(events.started)
	s.started, s.progressed = s.started+1, time.Now()
	name, _, _ := strings.Cut(method, "(")
	err := r.call(name, write, nil)
	s.finished, s.progressed = s.finished+1, time.Now()
	if err != nil {
		if events.failed == nil || !r.node.HasDiskFailed() || s.verify(&transaction{}) != nil {
			s.halt(fmt.Sprintf("%s failed: %v", method, err))
		}
		report(events.failed)
		report(r.poll)
		return err
	}
	report(r.poll)
	s.apply(tx)
	report(events.durable)
	// A concurrent write may or may not be visible, so a difference only counts if there is none.
	s.unverified = append(s.unverified, method)
	if started := s.started; started == s.finished {
		methods := strings.Join(s.unverified, " and ")
		s.unverified = nil
		if err := s.verify(tx); err != nil && s.started == started {
			s.halt(fmt.Sprintf("after %s, %v", methods, err))
		}
	}
	return nil
}

func (s *logStore) halt(detail string) {
	node, reason := s.reporter.node, squall.Inconsistent
	if node.HasDiskFailed() {
		// Squall decides whether this is still a response to that error.
		reason = squall.Exited
	}
	node.Halt(reason, detail)
	select {}
}

// verify checks that the stores reflect a transaction.
func (s *logStore) verify(tx *transaction) error {
	for _, pair := range tx.Values {
		if value, err := s.read(pair.Key); err != nil {
			return err
		} else if !bytes.Equal(value, pair.Value) {
			return fmt.Errorf("the StableStore returned %x for %q instead of %x", value, pair.Key, pair.Value)
		}
	}
	for _, index := range []uint64{tx.DeleteFrom, tx.DeleteThrough} {
		// A deleted entry may stay readable. The library compares the error with ==, so it must not be wrapped.
		if tx.DeleteThrough > 0 {
			if err := s.GetLog(index, &raft.Log{}); err != nil && err != raft.ErrLogNotFound {
				return fmt.Errorf("LogStore.GetLog(%d) returned %v instead of raft.ErrLogNotFound", index, err)
			}
		}
	}
	for _, want := range tx.Entries {
		var got raft.Log
		if err := s.GetLog(want.Index, &got); err != nil {
			return fmt.Errorf("LogStore.GetLog(%d) failed: %w", want.Index, err)
		}
		if got.Index != want.Index || got.Term != want.Term || got.Type != want.Type || !bytes.Equal(got.Data, want.Data) || !bytes.Equal(got.Extensions, want.Extensions) {
			return fmt.Errorf("LogStore.GetLog(%d) returned an entry that differs from the stored one", want.Index)
		}
	}
	if first, err := s.FirstIndex(); first != s.first || err != nil {
		return fmt.Errorf("LogStore.FirstIndex returned (%d, %v) instead of %d", first, err, s.first)
	}
	if last, err := s.LastIndex(); last != s.last || err != nil {
		return fmt.Errorf("LogStore.LastIndex returned (%d, %v) instead of %d", last, err, s.last)
	}
	return nil
}

// IsMonotonic makes the library delete the whole log after it has installed a snapshot.
func (s *logStore) IsMonotonic() bool {
	return s.rejectsGaps() || s.reporter.node.WorksAround(resetLog.Key)
}

func (s *logStore) rejectsGaps() bool {
	store, ok := s.LogStore.(raft.MonotonicLogStore)
	return ok && store.IsMonotonic()
}

func (s *logStore) StoreLog(entry *raft.Log) error { return s.StoreLogs([]*raft.Log{entry}) }

func (s *logStore) StoreLogs(entries []*raft.Log) error {
	// The store would be right to fail here, so this error goes to the library.
	if s.last > 0 && entries[0].Index != s.last+1 && s.rejectsGaps() {
		return fmt.Errorf("non-monotonic log entries: index %d follows %d", entries[0].Index, s.last)
	}
	r := s.reporter
	write := func() error { return s.LogStore.StoreLogs(entries) }
	events := writeEvents{
		started: func() {
			for _, entry := range entries {
				r.appended(entry)
			}
		},
		durable: func() {
			r.persisted()
			for _, entry := range entries {
				if entry.Type == raft.LogConfiguration {
					r.adopted(entry)
				}
			}
		},
		failed: func() { r.unstored = entries[0].Index },
	}
	if entries[0].Type == raft.LogConfiguration && r.role.Role == squall.Leader && r.node.WorksAround(haltOnLostConfig.Key) {
		events.failed = nil
	}
	return s.update("LogStore.StoreLogs", storing(entries), write, events)
}

func (s *logStore) DeleteRange(from, through uint64) error {
	r := s.reporter
	events := writeEvents{durable: func() { r.compacted(through) }, failed: func() {}}
	// The library uses this one method both to truncate a conflicting suffix and to compact a prefix.
	if through > r.snapshots.latestMeta().Index {
		events = writeEvents{
			started: func() { r.truncated(from) },
			durable: func() {
				if r.members.Index >= from {
					r.reportMembers(r.snapshots.latestMeta())
				}
			},
		}
	} else if through >= s.last {
		// The reported log already depends on this deletion, which follows the installation of a snapshot.
		events.failed = nil
	}
	method := fmt.Sprintf("LogStore.DeleteRange(%d, %d)", from, through)
	write := func() error { return s.LogStore.DeleteRange(from, through) }
	return s.update(method, &transaction{DeleteFrom: from, DeleteThrough: through}, write, events)
}

func (s *logStore) SetUint64(key []byte, value uint64) error {
	r := s.reporter
	events := writeEvents{durable: r.persisted, failed: func() {}}
	if string(key) == termKey {
		// The library panics if it can't store its term, which ends the process just as halting does.
		events = writeEvents{durable: r.storedTerm}
	}
	tx := setting(key, binary.BigEndian.AppendUint64(nil, value))
	write := func() error { return s.StableStore.SetUint64(key, value) }
	return s.update("StableStore.SetUint64", tx, write, events)
}

// Set stores the candidate of a vote, which is the library's only value that is not a number.
func (s *logStore) Set(key, value []byte) error {
	write := func() error { return s.StableStore.Set(key, value) }
	return s.update("StableStore.Set", setting(key, value), write, writeEvents{
		started: func() {
			s.reporter.voted(squall.Voted{Term: s.number(voteTermKey), Candidate: nodeID(value)})
		},
		durable: func() {
			s.loadVote()
			s.reporter.persisted()
		},
	})
}

func (s *logStore) loadVote() {
	s.vote = squall.Voted{Term: s.number(voteTermKey), Candidate: nodeID(s.values[candidateKey])}
}

// term returns the stored term. It is also the library's current term, which the library sets as soon as
// the write returns.
func (s *logStore) term() uint64 { return s.number(termKey) }

// currentVote returns the vote in the stored term, or 0 if there is none.
func (s *logStore) currentVote() squall.NodeID {
	if s.vote.Term != s.term() {
		return 0
	}
	return s.vote.Candidate
}
