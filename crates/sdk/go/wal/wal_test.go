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
		zeroed := slices.Concat(data[:size], make([]byte, len(data)-size))
		for _, torn := range [][]byte{data[:size], zeroed} {
			if records, dropped, err := parse(torn); len(records) != 2 || dropped != len(torn)-last || err != nil {
				t.Errorf("%q: got %q, %d, %v", torn, records, dropped, err)
			}
		}
	}
}

func TestDamageBeforeTheLastRecordIsCorruption(t *testing.T) {
	data, last := threeRecords()
	for offset := range last {
		damaged := slices.Clone(data)
		damaged[offset] ^= 1
		if records, _, err := parse(damaged); err == nil {
			t.Errorf("a flipped bit at offset %d gives %q", offset, records)
		}
	}
}
