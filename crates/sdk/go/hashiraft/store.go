//go:build go1.26

package hashiraft

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"sync"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/raft"

	"squall"
	"squall/wal"
)

var storeBugs = []squall.Bug{
	{ID: "forget-vote", About: "the stable store doesn't recover the vote"},
	{ID: "lose-last-entry", About: "the log store doesn't recover its last entry"},
}

// The keys that the library uses in its stable store.
const (
	termKey      = "CurrentTerm"
	voteTermKey  = "LastVoteTerm"
	candidateKey = "LastVoteCand"
)

// errNotFound has the text that the library expects for a missing key.
var errNotFound = errors.New("not found")

var (
	msgpack = &codec.MsgpackHandle{}
	encoder = codec.NewEncoderBytes(new([]byte), msgpack)
	decoder = codec.NewDecoderBytes(nil, msgpack)
)

func init() {
	msgpack.StructToArray = true
}

func encode(value any) []byte {
	data := make([]byte, 0, 256)
	encoder.ResetBytes(&data)
	encoder.MustEncode(value)
	return data
}

func decode(data []byte, value any) error {
	decoder.ResetBytes(data)
	return decoder.Decode(value)
}

// A logStore is a [raft.LogStore] and a [raft.StableStore] that behaves like raft-boltdb. Each call is one
// transaction, which blocks its caller until it is durable and only then becomes visible. The log may have
// gaps.
type logStore struct {
	reporter *reporter
	file     *wal.File
	// isNew is set if the node started without a log file.
	isNew     bool
	monotonic bool
	writer    sync.Mutex

	entries     map[uint64]*raft.Log
	first, last uint64
	values      map[string][]byte
	// vote is the last complete vote. The library stores its term and candidate in two transactions.
	vote squall.Voted
}

// A transaction is a record in the log file. It deletes a range of entries, and then stores the rest.
type transaction struct {
	DeleteFrom, DeleteThrough uint64
	Entries                   []*raft.Log
	Values                    []keyValue
}

type keyValue struct {
	Key   string
	Value []byte
}

func openLogStore(r *reporter) (*logStore, error) {
	file, records, err := wal.Open(r.node, "wal")
	if err != nil {
		return nil, err
	}
	s := &logStore{
		reporter: r, file: file, isNew: len(records) == 0, monotonic: r.node.Bool("monotonic-log"),
		entries: map[uint64]*raft.Log{}, values: map[string][]byte{},
	}
	for _, record := range records {
		var tx transaction
		if err := decode(record, &tx); err != nil {
			return nil, err
		}
		s.apply(&tx)
	}
	if r.node.HasBug("forget-vote") {
		delete(s.values, candidateKey)
	}
	if r.node.HasBug("lose-last-entry") && s.last > bootstrapIndex {
		s.apply(&transaction{DeleteFrom: s.last, DeleteThrough: s.last})
	}
	s.loadVote()
	return s, nil
}

// finishRecovery saves the recovered state, with the changes from bootstrapping, in one atomic write.
func (s *logStore) finishRecovery() {
	s.file.Replace(encode(s.contents()))
	s.file.Background = true
}

// contents returns a transaction that recreates the store.
func (s *logStore) contents() *transaction {
	tx := &transaction{}
	for _, index := range slices.Sorted(maps.Keys(s.entries)) {
		tx.Entries = append(tx.Entries, s.entries[index])
	}
	for _, key := range slices.Sorted(maps.Keys(s.values)) {
		tx.Values = append(tx.Values, keyValue{key, s.values[key]})
	}
	return tx
}

func (s *logStore) apply(tx *transaction) {
	if tx.DeleteThrough > 0 {
		s.first, s.last = 0, 0
		for index := range s.entries {
			if tx.DeleteFrom <= index && index <= tx.DeleteThrough {
				delete(s.entries, index)
			} else {
				s.include(index)
			}
		}
	}
	for _, entry := range tx.Entries {
		s.entries[entry.Index] = entry
		s.include(entry.Index)
	}
	for _, pair := range tx.Values {
		s.values[pair.Key] = pair.Value
	}
}

func (s *logStore) include(index uint64) {
	s.first, s.last = min(cmp.Or(s.first, index), index), max(s.last, index)
}

// update runs a transaction. Unless the node is still recovering, it calls before when the write starts and
// after once the transaction is durable and visible.
func (s *logStore) update(tx *transaction, before, after func()) error {
	if s.reporter.raft == nil {
		s.apply(tx)
		return nil
	}
	s.writer.Lock()
	defer s.writer.Unlock()
	s.reporter.poll()
	before()
	if tx.DeleteThrough > 0 && tx.DeleteFrom <= s.first {
		// Reclaim the space of a deleted prefix.
		remaining := s.contents()
		remaining.Entries = slices.DeleteFunc(remaining.Entries, func(entry *raft.Log) bool { return entry.Index <= tx.DeleteThrough })
		s.file.Replace(encode(remaining))
	} else {
		s.file.Append(encode(tx))
	}
	s.reporter.poll()
	s.apply(tx)
	after()
	return nil
}

func (s *logStore) IsMonotonic() bool           { return s.monotonic }
func (s *logStore) FirstIndex() (uint64, error) { return s.first, nil }
func (s *logStore) LastIndex() (uint64, error)  { return s.last, nil }

func (s *logStore) GetLog(index uint64, out *raft.Log) error {
	entry := s.entries[index]
	if entry == nil {
		return raft.ErrLogNotFound
	}
	*out = *entry
	return nil
}

func (s *logStore) StoreLog(entry *raft.Log) error { return s.StoreLogs([]*raft.Log{entry}) }

func (s *logStore) StoreLogs(entries []*raft.Log) error {
	if s.monotonic && s.last > 0 && entries[0].Index != s.last+1 {
		return fmt.Errorf("non-monotonic log entries: index %d follows %d", entries[0].Index, s.last)
	}
	r, tx := s.reporter, &transaction{}
	for _, entry := range entries {
		tx.Entries = append(tx.Entries, new(*entry))
	}
	return s.update(tx, func() {
		for _, entry := range entries {
			r.appended(entry)
		}
	}, func() {
		r.persisted()
		for _, entry := range entries {
			if entry.Type == raft.LogConfiguration {
				r.adopted(entry)
			}
		}
	})
}

func (s *logStore) DeleteRange(from, through uint64) error {
	r := s.reporter
	// The library uses this one method both to truncate a conflicting suffix and to compact a prefix.
	isSuffix := through > r.snapshots.latestMeta().Index
	return s.update(&transaction{DeleteFrom: from, DeleteThrough: through}, func() {
		if isSuffix {
			r.truncated(from)
		}
	}, func() {
		if !isSuffix {
			r.compacted(through)
		} else if r.members.Index >= from {
			r.reportMembers(r.snapshots.latestMeta())
		}
	})
}

func (s *logStore) Get(key []byte) ([]byte, error) {
	if value, ok := s.values[string(key)]; ok {
		return value, nil
	}
	return nil, errNotFound
}

func (s *logStore) GetUint64(key []byte) (uint64, error) {
	value, err := s.Get(key)
	if err != nil {
		return 0, err
	}
	return binary.BigEndian.Uint64(value), nil
}

func (s *logStore) SetUint64(key []byte, value uint64) error {
	return s.Set(key, binary.BigEndian.AppendUint64(nil, value))
}

func (s *logStore) Set(key, value []byte) error {
	isVote := string(key) == candidateKey
	return s.update(&transaction{Values: []keyValue{{string(key), bytes.Clone(value)}}}, func() {
		if isVote {
			term, _ := s.GetUint64([]byte(voteTermKey))
			s.reporter.voted(squall.Voted{Term: term, Candidate: nodeID(value)})
		}
	}, func() {
		if isVote {
			s.loadVote()
		}
		s.reporter.persisted()
	})
}

func (s *logStore) loadVote() {
	s.vote.Term, _ = s.GetUint64([]byte(voteTermKey))
	s.vote.Candidate = nodeID(s.values[candidateKey])
}

// term returns the stored term. It is also the library's current term, which the library sets as soon as
// the write returns.
func (s *logStore) term() uint64 {
	term, _ := s.GetUint64([]byte(termKey))
	return term
}

// currentVote returns the vote in the stored term, or 0 if there is none.
func (s *logStore) currentVote() squall.NodeID {
	if s.vote.Term != s.term() {
		return 0
	}
	return s.vote.Candidate
}

// A snapshotStore is a [raft.SnapshotStore] that retains the snapshot with the highest term and index.
type snapshotStore struct {
	reporter *reporter
	file     *wal.File
	writer   sync.Mutex
	latest   *snapshot
	// received is the last snapshot that came from a leader. It may be older than latest.
	received *snapshot
	// pendingDigest is the digest of the state machine when it last began a snapshot.
	pendingDigest uint64
	created       int
}

type snapshot struct {
	Meta raft.SnapshotMeta
	Data []byte
}

func openSnapshotStore(r *reporter) (*snapshotStore, error) {
	file, records, err := wal.Open(r.node, "snapshot")
	if err != nil {
		return nil, err
	}
	s := &snapshotStore{reporter: r, file: file}
	if len(records) > 0 {
		err = decode(records[0], &s.latest)
	}
	return s, err
}

// finishRecovery makes the recovered snapshot durable, in case a crash interrupted its directory sync.
func (s *snapshotStore) finishRecovery() {
	if s.latest != nil {
		s.reporter.node.Write(squall.SyncDir(""))
	}
	s.file.Background = true
}

// latestMeta returns the metadata of the retained snapshot, which is all zero if there is none.
func (s *snapshotStore) latestMeta() *raft.SnapshotMeta {
	if s.latest == nil {
		return &raft.SnapshotMeta{}
	}
	return new(s.latest.Meta)
}

func (s *snapshotStore) List() ([]*raft.SnapshotMeta, error) {
	if s.latest == nil {
		return nil, nil
	}
	return []*raft.SnapshotMeta{s.latestMeta()}, nil
}

func (s *snapshotStore) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	for _, found := range []*snapshot{s.latest, s.received} {
		if found != nil && found.Meta.ID == id {
			return new(found.Meta), io.NopCloser(bytes.NewReader(found.Data)), nil
		}
	}
	return nil, nil, fmt.Errorf("snapshot %s doesn't exist", id)
}

func (s *snapshotStore) Create(version raft.SnapshotVersion, index, term uint64, members raft.Configuration, membersIndex uint64, _ raft.Transport) (raft.SnapshotSink, error) {
	s.created++
	id := fmt.Sprintf("%d-%d-%d.%d", term, index, s.reporter.node.Incarnation, s.created)
	meta := raft.SnapshotMeta{Version: version, ID: id, Index: index, Term: term, Configuration: members, ConfigurationIndex: membersIndex}
	return &snapshotSink{store: s, snapshot: snapshot{Meta: meta}}, nil
}

type snapshotSink struct {
	store    *snapshotStore
	snapshot snapshot
	// isLocal is set if the snapshot comes from the node's own state machine and not from a leader.
	isLocal, isClosed bool
}

func (s *snapshotSink) ID() string { return s.snapshot.Meta.ID }

func (s *snapshotSink) Write(data []byte) (int, error) {
	s.snapshot.Data = append(s.snapshot.Data, data...)
	return len(data), nil
}

func (s *snapshotSink) Cancel() error {
	s.isClosed = true
	return nil
}

func (s *snapshotSink) Close() error {
	if s.isClosed {
		return nil
	}
	s.isClosed = true
	store, meta := s.store, &s.snapshot.Meta
	meta.Size = int64(len(s.snapshot.Data))
	store.writer.Lock()
	defer store.writer.Unlock()
	if latest := store.latestMeta(); cmp.Or(cmp.Compare(meta.Term, latest.Term), cmp.Compare(meta.Index, latest.Index)) >= 0 {
		store.file.Replace(encode(&s.snapshot))
		store.latest = &s.snapshot
	}
	if s.isLocal {
		store.reporter.poll()
		store.reporter.node.Emit(squall.SnapshotTaken{Index: meta.Index, Term: meta.Term, Digest: store.pendingDigest})
	} else {
		store.received = &s.snapshot
	}
	return nil
}
