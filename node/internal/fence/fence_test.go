package fence

import (
	"errors"
	"maps"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/nsqmesh/nsqmesh/internal/testing/wiretest"
)

// mesh has the notes of all nodes, as if gossip took no time.
type mesh struct {
	notes   map[string]string
	version uint64
}

type board struct {
	*mesh
	node string
}

func (b board) Announce(note []byte) {
	b.notes[b.node] = string(note)
	b.version++
}

func (b board) Version() uint64          { return b.version }
func (b board) Notes() map[string]string { return maps.Clone(b.notes) }

func newMesh() *mesh { return &mesh{notes: map[string]string{}} }

func (m *mesh) start(node string) *Fences { return New(board{m, node}) }

func (f *Fences) admits(e Epoch) bool { return f.pass(e, "t", func() error { return nil }) == nil }

func TestOnlyEarlierEpochsOfTheSameProducerAreRefused(t *testing.T) {
	f := newMesh().start("a")
	for i, step := range []struct {
		Epoch
		want bool
	}{{Epoch{1, 0}, true}, {Epoch{1, 0}, true}, {Epoch{1, 2}, true}, {Epoch{1, 0}, false}, {Epoch{1, 1}, false}, {Epoch{2, 0}, true}, {Epoch{1, 2}, true}} {
		if got := f.admits(step.Epoch); got != step.want {
			t.Errorf("step %d: %v is admitted: %v", i, step.Epoch, got)
		}
	}
}

func TestWriteWaitsForThoseOfEarlierEpochs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, wake, order := newMesh().start("a"), make(chan struct{}), make(chan string, 10)
		start := func(name string, e Epoch, topic string) {
			go func() {
				err := f.pass(e, topic, func() error {
					if name == "stalled" {
						<-wake
					}
					order <- name
					return nil
				})
				if errors.Is(err, ErrGivenUp) != (name == "given up while it waits") {
					t.Errorf("%s: %v", name, err)
				}
			}()
			synctest.Wait()
		}
		start("stalled", Epoch{1, 0}, "t")
		start("same epoch", Epoch{1, 0}, "t")
		start("given up while it waits", Epoch{1, 1}, "t")
		start("latest", Epoch{1, 2}, "t")
		start("other topic", Epoch{1, 2}, "u")
		start("other producer", Epoch{2, 1}, "t")
		close(wake)
		synctest.Wait()
		close(order)
		var got []string
		for name := range order {
			got = append(got, name)
		}
		if want := []string{"same epoch", "other topic", "other producer", "stalled", "latest"}; !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
		if len(f.writing) > 0 {
			t.Errorf("%v is left", f.writing)
		}
	})
}

func TestEpochsOutliveTheNodeThatSawThem(t *testing.T) {
	m := newMesh()
	m.start("entry").admits(Epoch{1, 1})
	m.start("home").admits(Epoch{1, 1})
	delete(m.notes, "entry")
	if m.start("next").admits(Epoch{1, 0}) {
		t.Error("the next leader admits an epoch that is over")
	}
}

func TestMemoryAndGossipAreBounded(t *testing.T) {
	m := newMesh()
	f, busy := m.start("a"), Epoch{1, 1}
	f.admits(Epoch{Producer: 1})
	if len(f.recent) > 0 || m.version > 0 {
		t.Error("a producer that has given nothing up is remembered")
	}
	f.admits(busy)
	f.admits(busy)
	if m.version != 1 {
		t.Errorf("one epoch was announced %d times", m.version)
	}
	for i := range uint64(maxNoted) {
		f.admits(Epoch{2 + i, 1})
	}
	if got := parseNote(m.notes["a"]); len(got) != maxNoted || got[0].Producer != 2 {
		t.Errorf("the note has %d epochs from %v on", len(got), got[0])
	}
	for i := range uint64(3 * generationSize) {
		f.remember(2+i, latest{number: 1})
		if i%(generationSize/2) == 0 {
			f.admits(busy)
		}
	}
	if n := len(f.recent) + len(f.older); n > 2*generationSize || f.admits(Epoch{Producer: 1}) {
		t.Errorf("%d producers are remembered, and the busy one as %v", n, f.latestOf(1))
	}
}

func TestNotesKeepTheirFormat(t *testing.T) {
	read := func(b []byte) ([]Epoch, error) { return parseNote(string(b)), nil }
	wiretest.Codec(t, []Epoch{{1, 2}, {3, 4}}, formatNote, read, "0000000000000001 0000000000000002 0000000000000003 0000000000000004")
}

func FuzzNote(f *testing.F) {
	f.Add(string(formatNote([]Epoch{{1, 2}})) + "rest")
	f.Fuzz(func(t *testing.T, note string) {
		if got := formatNote(parseNote(note)); string(got) != note[:len(note)-len(note)%epochSize] {
			t.Errorf("got %q", got)
		}
	})
}
