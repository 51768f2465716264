package raftstore

import (
	"bytes"
	"errors"
	"io"
	"testing"
)

// tape is a machine whose state is the commands it was given.
type tape struct{ applied []byte }

func (m *tape) Apply(cmds ...[]byte) [][]byte {
	m.applied = appendBlocks(m.applied, cmds...)
	return cmds
}

func (m *tape) Snapshot() func(io.Writer) error {
	said := bytes.Clone(m.applied)
	return func(w io.Writer) error {
		_, err := w.Write(said)
		return err
	}
}

func (m *tape) Restore(r io.Reader) error {
	b, err := io.ReadAll(r)
	if err == nil && bytes.HasPrefix(b, []byte("bad")) {
		err = errors.New("bad")
	}
	if err == nil {
		m.applied = b
	}
	return err
}

func newTape(t *testing.T) *replica {
	t.Helper()
	r, err := newReplica(&tape{})
	if err != nil {
		t.Fatal(err)
	}
	r.adoptIdentity(identity{Cluster: "c", Generation: 1})
	r.apply(2, encodeCommands(requestID{1}, []byte("one")))
	return r
}

func snapshotBytes(t *testing.T, r *replica) []byte {
	t.Helper()
	_, b, err := r.bytes()
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func FuzzEntries(f *testing.F) {
	f.Add(encodeCommands(requestID{1}, []byte("again")), encodeCommands(requestID{2}, []byte("two")))
	f.Add(encodeIdentity(identity{Cluster: "other", Generation: 3}), encodeSwitch(entryOff))
	f.Add([]byte{entryVersion + 1, entryCommands}, []byte{})
	f.Fuzz(func(t *testing.T, first, second []byte) {
		a, b := newTape(t), newTape(t)
		for n, entry := range [][]byte{first, second, first} {
			x, y := a.apply(uint64(n+3), entry), b.apply(uint64(n+3), entry)
			if !bytes.Equal(x, y) {
				t.Errorf("two answers to one entry: %q and %q", x, y)
			}
			b.apply(uint64(n+3), entry) // a second time, as after a delayart
		}
		if !bytes.Equal(snapshotBytes(t, a), snapshotBytes(t, b)) {
			t.Error("the same entries make two states")
		}
	})
}

func FuzzSnapshot(f *testing.F) {
	r, err := newReplica(&tape{})
	if err != nil {
		f.Fatal(err)
	}
	r.adoptIdentity(identity{Cluster: "c", Generation: 2})
	r.apply(9, encodeCommands(requestID{1}, []byte("one")))
	_, b, _ := r.bytes()
	f.Add(b)
	f.Add(append(bytes.Clone(b), "bad"...))
	f.Add([]byte(snapshotMagic))
	f.Fuzz(func(t *testing.T, b []byte) {
		r := newTape(t)
		before := snapshotBytes(t, r)
		if r.restore(bytes.NewReader(b), false) != nil {
			if !bytes.Equal(snapshotBytes(t, r), before) {
				t.Error("a malformed snapshot changed the state")
			}
			return
		}
		again, err := newReplica(&tape{})
		if err != nil {
			t.Fatal(err)
		}
		if err := again.restore(bytes.NewReader(snapshotBytes(t, r)), false); err != nil {
			t.Fatalf("its own snapshot is refused: %v", err)
		}
		if again.position() != (position{}) && !bytes.Equal(snapshotBytes(t, again), snapshotBytes(t, r)) {
			t.Error("its own snapshot does not restore it")
		}
	})
}
