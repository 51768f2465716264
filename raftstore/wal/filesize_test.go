package wal

import (
	"math/rand/v2"
	"testing"

	"github.com/nsqmesh/nsqmesh/internal/testing/simdisk"
)

func TestSmallFilesDoNotFillTheListOfSegments(t *testing.T) {
	s, err := Open("x", Options{Disk: simdisk.New(rand.New(rand.NewPCG(1, 1))), FileSize: 1 << 20})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	s.SetFileSize(1 << 10)
	for n := 1; n <= 500; n++ {
		if _, err := s.Append(make([]byte, 1<<10)); err != nil {
			t.Fatal(err)
		}
		if want := min(n, mostSmallFiles); s.Segments() != want {
			t.Fatalf("%d entries are in %d files, want %d", n, s.Segments(), want)
		}
	}
}
