//go:build go1.27

package hashiraft

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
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
	{ID: "keep-last-deleted", About: "DeleteRange treats its upper bound as exclusive"},
}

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

// A fileStore is the default [raft.LogStore] and [raft.StableStore], and behaves like raft-boltdb. Each call
// is one transaction, which blocks its caller until it is durable and only then becomes visible. A call that
// fails has no visible effect. The log may have gaps.
//
// With the option separate-stable-store, the stable store has a file of its own, so a node whose log has
// failed can still take part in elections.
type fileStore struct {
	contents
	node *squall.Node
	// file holds the log, and the values as of the node's start.
	file *wal.File
	// stable holds all values once one of them has changed, if the stable store is separate.
	stable *wal.File
	writer sync.Mutex
	// hasFailed is set if the latest write to file failed, which leaves the end of the file unknown.
	hasFailed bool
}

func openFileStore(node *squall.Node) (raft.LogStore, raft.StableStore, error) {
	file, records, err := wal.Open(node, "wal")
	if err != nil {
		return nil, nil, err
	}
	stable, values, err := wal.Open(node, "stable")
	if err != nil {
		return nil, nil, err
	}
	stable.Background = true
	s := &fileStore{contents: newContents(), node: node, file: file, stable: stable}
	for _, record := range slices.Concat(records, values) {
		var tx transaction
		if err := decode(record, &tx); err != nil {
			return nil, nil, err
		}
		s.apply(&tx)
	}
	if node.HasBug("forget-vote") {
		delete(s.values, candidateKey)
	}
	if node.HasBug("lose-last-entry") && s.last > bootstrapIndex {
		s.apply(&transaction{DeleteFrom: s.last, DeleteThrough: s.last})
	}
	return s, s, nil
}

// finishRecovery saves the recovered state, with the changes from bootstrapping, in one atomic write.
func (s *fileStore) finishRecovery() {
	s.file.Replace(encode(s.after(0)))
	s.file.Background = true
}

// after returns a transaction that recreates the store without the entries up to an index.
func (s *fileStore) after(deleted uint64) *transaction {
	tx := &transaction{}
	for _, index := range slices.Sorted(maps.Keys(s.entries)) {
		if index > deleted {
			tx.Entries = append(tx.Entries, s.entries[index])
		}
	}
	tx.Values = s.valuesExcept("")
	return tx
}

func (s *fileStore) valuesExcept(omitted string) (values []keyValue) {
	for _, key := range slices.Sorted(maps.Keys(s.values)) {
		if key != omitted {
			values = append(values, keyValue{key, s.values[key]})
		}
	}
	return values
}

func (s *fileStore) update(tx *transaction) error {
	s.writer.Lock()
	defer s.writer.Unlock()
	var err error
	switch {
	case !s.file.Background:
		// finishRecovery saves the change.
	case len(tx.Values) > 0 && (s.node.Bool("separate-stable-store") || s.node.Files["stable"] != nil):
		values := &transaction{Values: append(s.valuesExcept(tx.Values[0].Key), tx.Values...)}
		if err = s.stable.TryReplace(encode(values)); err == nil {
			s.apply(tx)
		}
		return err
	case s.hasFailed:
		next := fileStore{contents: newContents()}
		next.apply(s.after(0))
		next.apply(tx)
		err = s.file.TryReplace(encode(next.after(0)))
	case tx.DeleteThrough > 0 && tx.DeleteFrom <= s.first:
		// Reclaim the space of a deleted prefix.
		err = s.file.TryReplace(encode(s.after(tx.DeleteThrough)))
	default:
		err = s.file.TryAppend(encode(tx))
	}
	s.hasFailed = err != nil
	if err == nil {
		s.apply(tx)
	}
	return err
}

func (s *fileStore) IsMonotonic() bool           { return s.node.Bool("monotonic-log") }
func (s *fileStore) FirstIndex() (uint64, error) { return s.first, nil }
func (s *fileStore) LastIndex() (uint64, error)  { return s.last, nil }

func (s *fileStore) GetLog(index uint64, out *raft.Log) error {
	entry := s.entries[index]
	if entry == nil {
		return raft.ErrLogNotFound
	}
	*out = *entry
	return nil
}

func (s *fileStore) StoreLog(entry *raft.Log) error      { return s.StoreLogs([]*raft.Log{entry}) }
func (s *fileStore) StoreLogs(entries []*raft.Log) error { return s.update(storing(entries)) }

func (s *fileStore) DeleteRange(from, through uint64) error {
	if s.node.HasBug("keep-last-deleted") {
		through--
	}
	return s.update(&transaction{DeleteFrom: from, DeleteThrough: through})
}

func (s *fileStore) Get(key []byte) ([]byte, error) {
	if value, ok := s.values[string(key)]; ok {
		return value, nil
	}
	return nil, errors.New(notFound)
}

func (s *fileStore) GetUint64(key []byte) (uint64, error) {
	_, err := s.Get(key)
	return s.number(string(key)), err
}

func (s *fileStore) SetUint64(key []byte, value uint64) error {
	return s.Set(key, binary.BigEndian.AppendUint64(nil, value))
}

func (s *fileStore) Set(key, value []byte) error { return s.update(setting(key, value)) }

const (
	snapshotFile = "snapshot"
	// partialFile receives the buffers that a sink flushes before it is closed. It is never read.
	partialFile = "snapshot.part"
	// sinkBufferBytes is the size of the buffer in the library's FileSnapshotSink.
	sinkBufferBytes = 4096
)

// A snapshotStore is a [raft.SnapshotStore] that retains the snapshot with the highest term and index.
type snapshotStore struct {
	reporter *reporter
	file     *wal.File
	writer   sync.Mutex
	latest   *snapshot
	// received is the last snapshot that came from a leader. It may be older than latest.
	received *snapshot
	// covered is the index of the newest snapshot that the state machine has taken or restored. It stays
	// behind latest if Restore fails.
	covered uint64
	// pendingDigest is the digest of the state machine when it last began a snapshot.
	pendingDigest uint64
	created       int
}

type snapshot struct {
	Meta raft.SnapshotMeta
	Data []byte
}

func openSnapshotStore(r *reporter) (*snapshotStore, error) {
	file, records, err := wal.Open(r.node, snapshotFile)
	if err != nil {
		return nil, err
	}
	s := &snapshotStore{reporter: r, file: file}
	if len(records) > 0 {
		err = decode(records[0], &s.latest)
	}
	s.covered = s.latestMeta().Index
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
			return new(found.Meta), io.NopCloser(&snapshotReader{node: s.reporter.node, rest: found.Data}), nil
		}
	}
	return nil, nil, fmt.Errorf("snapshot %s doesn't exist", id)
}

func (s *snapshotStore) Create(version raft.SnapshotVersion, index, term uint64, members raft.Configuration, membersIndex uint64, _ raft.Transport) (raft.SnapshotSink, error) {
	if index > 0 && index == s.covered && s.reporter.node.WorksAround(skipSameSnapshot.Key) {
		return nil, raft.ErrNothingNewToSnapshot
	}
	s.created++
	id := fmt.Sprintf("%d-%d-%d.%d", term, index, s.reporter.node.Incarnation, s.created)
	meta := raft.SnapshotMeta{Version: version, ID: id, Index: index, Term: term, Configuration: members, ConfigurationIndex: membersIndex}
	return &snapshotSink{store: s, snapshot: snapshot{Meta: meta}}, nil
}

// A snapshotReader behaves like a buffered file. A read stops at the end of the buffer, and refilling the
// buffer can fail. Test snapshots are small, so each refill is a random part of the remaining data.
type snapshotReader struct {
	node         *squall.Node
	buffer, rest []byte
}

func (r *snapshotReader) Read(out []byte) (int, error) {
	if len(r.buffer) == 0 {
		if len(r.rest) == 0 {
			return 0, io.EOF
		}
		if err := r.node.CheckRead(snapshotFile); err != nil {
			return 0, err
		}

		// A third of the refills reach the end.
		size := min(1+rand.N(len(r.rest)*3/2), len(r.rest))
		r.buffer, r.rest = r.rest[:size], r.rest[size:]
	}

	n := copy(out, r.buffer)
	r.buffer = r.buffer[n:]
	return n, nil
}

// A snapshotSink behaves like the library's FileSnapshotSink. A write fails if it has to flush the buffer and
// the disk fails, and so do all later writes and Close.
type snapshotSink struct {
	store    *snapshotStore
	snapshot snapshot
	// isLocal is set if the snapshot comes from the node's own state machine and not from a leader.
	isLocal, isClosed bool
	// lost is the reason why the sink was closed without a snapshot, if it was.
	lost string
	// flushed is the length of the data that has left the buffer.
	flushed int
	err     error
}

func (s *snapshotSink) ID() string { return s.snapshot.Meta.ID }

func (s *snapshotSink) Write(data []byte) (int, error) {
	s.snapshot.Data = append(s.snapshot.Data, data...)
	if buffered := s.snapshot.Data[s.flushed:]; len(buffered) > sinkBufferBytes && s.err == nil {
		s.flushed = len(s.snapshot.Data)
		s.err = s.store.reporter.node.Submit(squall.WriteFile(partialFile, 0, buffered), squall.RemoveFile(partialFile))
	}
	if s.err != nil {
		return 0, s.err
	}
	return len(data), nil
}

func (s *snapshotSink) Cancel() error {
	if !s.isClosed {
		s.isClosed, s.lost = true, "its snapshot was cancelled"
	}
	return nil
}

func (s *snapshotSink) Close() error {
	if s.isClosed {
		return nil
	}
	s.isClosed = true
	err := s.store.reporter.call("SnapshotSink.Close", s.save, nil)
	if err != nil {
		s.lost = "SnapshotSink.Close had failed"
	}
	return err
}

// save makes the snapshot durable, unless the store has a newer one.
func (s *snapshotSink) save() error {
	if s.err != nil {
		return s.err
	}
	store, meta := s.store, &s.snapshot.Meta
	meta.Size = int64(len(s.snapshot.Data))
	store.writer.Lock()
	defer store.writer.Unlock()
	if latest := store.latestMeta(); cmp.Or(cmp.Compare(meta.Term, latest.Term), cmp.Compare(meta.Index, latest.Index)) >= 0 {
		if err := store.file.TryReplace(encode(&s.snapshot)); err != nil {
			return err
		}
		store.latest = &s.snapshot
	}
	if s.isLocal {
		store.covered = max(store.covered, meta.Index)
		store.reporter.poll()
		store.reporter.node.Emit(squall.SnapshotTaken{Index: meta.Index, Term: meta.Term, Digest: store.pendingDigest})
	} else {
		store.received = &s.snapshot
	}
	return nil
}
