//go:build go1.27

// Package wal stores checksummed records in a file on a node's simulated disk.
//
// A record is atomic: after a crash, it is either recovered completely or not at all. Each record is synced
// before the next one is written, so only the last one can be torn, and damage anywhere else is corruption.
package wal

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"slices"

	"squall"
)

// Bugs lists the bugs that can be injected into a [File]. Add them to [squall.System.Bugs].
var Bugs = []squall.Bug{
	{ID: "no-fsync", About: "appended records are never synced"},
	{ID: "no-dir-sync", About: "the directory is not synced after a file is replaced"},
}

// A record's header has the length of its payload, the checksum of the payload, and a checksum of these
// two and of the record's offset, which detects misdirected writes.
const headerSize = 12

// sectorSize is the smallest unit that a disk writes atomically.
const sectorSize = 512

// A File is a sequence of records. Only one goroutine may write to it at a time.
//
// If the disk fails, [File.Append] and [File.Replace] halt the node. An application that handles disk errors
// uses [File.TryAppend] and [File.TryReplace] instead.
type File struct {
	// Background selects how writes wait for the disk. If it is set, they block only the calling goroutine,
	// like [squall.Node.Submit]. Otherwise they pause the whole node, like [squall.Node.Write].
	Background bool

	node *squall.Node
	name string
	size int
}

// Open returns the top-level file with the given name, and the records that it held when the node started.
// The error is a [*squall.Halt] if the file is corrupt.
//
// Call [File.Replace] before the first [File.Append]. This creates the file, removes a torn record, and
// syncs records that only survived in the page cache.
func Open(node *squall.Node, name string) (*File, [][]byte, error) {
	records, torn, err := parse(node.Files[name])
	if err != nil {
		return nil, nil, &squall.Halt{Reason: squall.Corrupt, Detail: fmt.Sprintf("%s: %v", name, err)}
	}
	if torn > 0 {
		node.Emit(squall.TornTail{Bytes: torn})
	}
	return &File{node: node, name: name}, records, nil
}

// Append durably adds a record.
func (f *File) Append(record []byte) { f.haltOn(f.TryAppend(record)) }

// Replace durably and atomically replaces the file with one that holds a single record.
func (f *File) Replace(record []byte) { f.haltOn(f.TryReplace(record)) }

// TryAppend is like [File.Append], but returns the error of a background write. The record may then be
// durable or not, and the next write must replace the file.
func (f *File) TryAppend(record []byte) error {
	data := frame(f.size, record)
	f.size += len(data)
	ops := []squall.FileOp{squall.AppendFile(f.name, data)}
	if !f.node.HasBug("no-fsync") {
		ops = append(ops, squall.SyncFile(f.name))
	}
	return f.perform(ops)
}

// TryReplace is like [File.Replace], but returns the error of a background write. The file may then have
// its old or its new contents, and the next write must replace it again.
func (f *File) TryReplace(record []byte) error {
	data, temporary := frame(0, record), f.name+".tmp"
	f.size = len(data)
	ops := []squall.FileOp{
		squall.RemoveFile(temporary),
		squall.AppendFile(temporary, data),
		squall.SyncFile(temporary),
		squall.RenameFile(temporary, f.name),
	}
	if !f.node.HasBug("no-dir-sync") {
		ops = append(ops, squall.SyncDir(""))
	}
	return f.perform(ops)
}

func (f *File) perform(ops []squall.FileOp) error {
	if f.Background {
		return f.node.Submit(ops...)
	}
	f.node.Write(ops...)
	return nil
}

func (f *File) haltOn(err error) {
	if err != nil {
		f.node.Halt(squall.DiskFailed, err.Error())
		select {}
	}
}

func frame(offset int, record []byte) []byte {
	data := make([]byte, 0, headerSize+len(record))
	data = binary.LittleEndian.AppendUint32(data, uint32(len(record)))
	data = binary.LittleEndian.AppendUint32(data, crc32.ChecksumIEEE(record))
	data = binary.LittleEndian.AppendUint32(data, crc32.Update(uint32(offset), crc32.IEEETable, data))
	return append(data, record...)
}

// sizeAt returns the payload size in the header at offset, if there is a valid header.
func sizeAt(data []byte, offset int) (size int, ok bool) {
	rest := data[offset:]
	if len(rest) < headerSize || binary.LittleEndian.Uint32(rest[8:]) != crc32.Update(uint32(offset), crc32.IEEETable, rest[:8]) {
		return 0, false
	}
	return int(binary.LittleEndian.Uint32(rest)), true
}

// recordAt returns the record that starts at offset, if there is a valid one.
func recordAt(data []byte, offset int) (record []byte, ok bool) {
	rest := data[offset:]
	size, ok := sizeAt(data, offset)
	if !ok || size > len(rest)-headerSize {
		return nil, false
	}
	record = rest[headerSize : headerSize+size]
	return record, crc32.ChecksumIEEE(record) == binary.LittleEndian.Uint32(rest[4:])
}

// isTorn reports whether a torn write explains the invalid record at offset: either the file ends before the
// record does, or one of its sectors was never written and reads as zeros.
func isTorn(data []byte, offset int) bool {
	size, _ := sizeAt(data, offset)
	end := offset + headerSize + size
	if end > len(data) {
		return true
	}
	for start := offset; start < end; {
		next := (start/sectorSize + 1) * sectorSize
		if slices.Max(data[start:min(next, len(data))]) == 0 {
			return true
		}
		start = next
	}
	return false
}

// parse returns the valid records in data, and the size of the torn record after them.
func parse(data []byte) (records [][]byte, torn int, err error) {
	offset := 0
	for record, ok := recordAt(data, 0); ok; record, ok = recordAt(data, offset) {
		records = append(records, record)
		offset += headerSize + len(record)
	}
	// The first record was synced before the file got its name, so it cannot be torn.
	corrupt := offset == 0 && data != nil || !isTorn(data, offset)
	for later := offset + 1; later < len(data) && !corrupt; later++ {
		_, corrupt = recordAt(data, later)
	}
	if corrupt {
		return nil, 0, fmt.Errorf("the record at offset %d is damaged", offset)
	}
	return records, len(data) - offset, nil
}
