//go:build go1.27

package wal

import (
	"slices"
	"testing"
)

// threeRecords returns a file, and the offset of its last record.
func threeRecords() (data []byte, last int) {
	for _, record := range []string{"first", "", "third"} {
		last = len(data)
		data = append(data, frame(last, []byte(record))...)
	}
	return data, last
}

func TestTornRecordIsDropped(t *testing.T) {
	data, last := threeRecords()
	for size := last; size < len(data); size++ {
		if records, dropped, err := parse(data[:size]); len(records) != 2 || dropped != size-last || err != nil {
			t.Errorf("%q: got %q, %d, %v", data[:size], records, dropped, err)
		}
	}
}

func TestRecordWithALostSectorIsDropped(t *testing.T) {
	// Vary the alignment, so that the header straddles two sectors too.
	for last := 490; last <= 512; last++ {
		data := slices.Concat(frame(0, make([]byte, last-headerSize)), frame(last, slices.Repeat([]byte{1}, 700)))
		for sector := last / 512 * 512; sector < len(data); sector += 512 {
			torn := slices.Clone(data)
			clear(torn[max(sector, last):min(sector+512, len(torn))])
			if records, _, err := parse(torn); len(records) != 1 || err != nil {
				t.Errorf("record at %d, sector at %d: got %d records, %v", last, sector, len(records), err)
			}
		}
	}
}

func TestFlippedBitIsCorruption(t *testing.T) {
	data, _ := threeRecords()
	for offset := range data {
		damaged := slices.Clone(data)
		damaged[offset] ^= 1
		if records, _, err := parse(damaged); err == nil {
			t.Errorf("a flipped bit at offset %d gives %q", offset, records)
		}
	}
}
