package wal

import (
	"errors"
	"testing"
)

func TestDenseReaderReadsWhatWasWritten(t *testing.T) {
	const entries = 1500 // in several blocks, and across their ends
	d := newDisk()
	s := open(t, d, Options{FileSize: 2 * blockSize, Lazy: true})
	s.append(t, 1, entries)
	r := s.NewDenseReader()
	defer r.Close()
	read := func(i int) Place {
		t.Helper()
		at, _ := s.PlaceOf(uint64(i))
		b := make([]byte, len(entry(i)))
		if err := r.Read(at, b); err != nil || string(b) != entry(i) {
			t.Fatalf("entry %d is %q: %v", i, b, err)
		}
		return at
	}
	d.Unreadable.Store(1) // the first block that it wants
	for i := entries; i > 0; i-- {
		read(i)
	}
	if err := r.Read(Place{read(1).File, 10 * blockSize}, make([]byte, 1)); !errors.Is(err, ErrDamaged) {
		t.Errorf("beyond the end: %v", err)
	}
	d.Unreadable.Store(100)
	read(2)
}
