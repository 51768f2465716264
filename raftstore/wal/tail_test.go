package wal

import "testing"

func TestOnlySmallWritesGetZerosAhead(t *testing.T) {
	for size, zeroed := range map[int]bool{100: true, smallWrite: false} {
		d := newDisk()
		s := open(t, d, Options{FileSize: defaultFileSize})
		for range 2 * zeroAfter {
			if _, err := s.Append(make([]byte, size)); err != nil {
				t.Fatal(err)
			}
		}
		if extra := d.Written.Load() - s.tail.end; extra >= zeroAhead != zeroed || extra >= 2*zeroAhead {
			t.Errorf("entries of %d bytes have cost %d more", size, extra)
		}
	}
}

func TestEntriesAmongZerosSurviveAPowerCut(t *testing.T) {
	const each = 3 * zeroAfter
	d := newDisk()
	for round := range 3 {
		s := open(t, d, Options{FileSize: defaultFileSize})
		if lost := s.unreadable(t, round*each); len(lost) > 0 {
			t.Fatalf("entries %v are lost", lost)
		}
		s.append(t, round*each+1, (round+1)*each)
		d = d.Restart(false)
	}
}
