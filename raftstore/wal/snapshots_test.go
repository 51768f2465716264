package wal

import (
	"errors"
	"io"
	"math/rand/v2"
	"path"
	"testing"

	"github.com/nsqmesh/nsqmesh/internal/testing/simdisk"
)

func TestPowerCutBringsNoSnapshotBackWithoutItsContent(t *testing.T) {
	write := func(w io.Writer) error {
		_, err := io.WriteString(w, "state")
		return err
	}
	for seed := range uint64(32) {
		d := simdisk.New(rand.New(rand.NewPCG(seed, 1)))
		s := open(t, d, Options{})
		s.append(t, 1, 2)
		if err := errors.Join(s.Save(1, write), s.Save(2, write)); err != nil {
			t.Fatal(err)
		}
		old := s.Snapshots()[1]
		removeErr := s.Remove(path.Join(path.Dir(old.File), descriptionName)) // RemoveSnapshot is killed before its sync
		d = d.Restart(true)
		if err := errors.Join(removeErr, open(t, d, Options{}).Remove(old.File)); err != nil {
			t.Fatal(err)
		}
		if all := open(t, d.Restart(false), Options{}).Snapshots(); len(all) != 1 {
			t.Fatalf("seed %d: got %d snapshots", seed, len(all))
		}
	}
}
