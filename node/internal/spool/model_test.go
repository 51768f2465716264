package spool

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/node/message"
)

// model is a queue as one would write it without any files: random operations on both must agree.
type model struct {
	t       *testing.T
	r       *rand.Rand
	q       *Queue
	all     []message.ID // that were ever stored
	read    int          // how many of them were taken
	history []string
}

func TestQueueMatchesModel(t *testing.T) {
	for name, c := range map[string]struct {
		disk  func(*testing.T) string
		seeds uint64
	}{
		"roomy disk": {func(t *testing.T) string { return t.TempDir() }, 3}, // which may take long to sync
		"small disk": {func(t *testing.T) string { return smallFileSystem(t, 256<<10) }, 60},
	} {
		t.Run(name, func(t *testing.T) {
			if testing.Short() {
				c.seeds = min(c.seeds, 9)
			}
			for seed := range c.seeds {
				o := testOptions(t)
				o.Dir, o.SyncEvery = c.disk(t), 100
				o.MaxBytesPerFile = []int64{0, 3000, 300}[seed%3]
				m := &model{t: t, r: rand.New(rand.NewPCG(seed, 5)), q: Open("q", o, nil)}
				m.note("seed %d", seed)
				for range 300 {
					m.step()
				}
				m.take(len(m.all))
				if m.read != len(m.all) {
					m.fatalf("%d messages are missing", len(m.all)-m.read)
				}
				if err := m.q.Remove(); err != nil {
					t.Error(err)
				}
			}
		})
	}
}

func (m *model) note(format string, args ...any) {
	m.history = append(m.history, fmt.Sprintf(format, args...))
}

func (m *model) fatalf(format string, args ...any) {
	m.t.Helper()
	m.t.Fatalf(format+"\nafter %s", append(args, strings.Join(m.history[max(0, len(m.history)-20):], ", "))...)
}

func (m *model) step() {
	n := 1 + m.r.IntN([]int{2, 20, 80}[m.r.IntN(3)])
	switch m.r.IntN(20) {
	case 0, 1, 2, 3, 4, 5, 6:
		m.put(n)
	case 7, 8, 9, 10, 11, 12, 13:
		m.take(n)
	case 14:
		m.note("close idle")
		closeAsIdle(m.t, m.q)
	case 15:
		m.peek(n)
	case 16:
		m.restart()
	case 17:
		m.crash()
	case 18:
		if m.r.IntN(5) == 0 {
			m.note("empty")
			if err := m.q.Empty(); err != nil {
				m.fatalf("empty: %v", err)
			}
			m.read = len(m.all)
		}
	default:
		if strings.Contains(m.q.files.dir, "small") {
			m.note("full disk")
			fill(m.t, m.q.files.dir)
		}
	}
	if got := m.q.Depth(); got != int64(len(m.all)-m.read) {
		m.fatalf("depth is %d, want %d", got, len(m.all)-m.read)
	}
}

func (m *model) put(n int) {
	batch := numbered(message.ID(len(m.all)+1), n)
	for i := range batch {
		batch[i].Body = strings.Repeat("x", m.r.IntN(100))
	}
	before := m.q.Depth()
	err := m.q.Put(batch)
	stored := m.q.Depth() - before
	m.note("put %d of %d", stored, n)
	if err == nil && stored != int64(n) {
		m.fatalf("Put returned no error but stored only part of the batch")
	}
	if err != nil && stored != 0 {
		m.fatalf("Put returned an error but stored part of the batch")
	}
	if err != nil {
		_ = os.Remove(m.q.files.dir + "/other")
	}
	m.all = append(m.all, message.IDs(batch[:stored])...)
}

func (m *model) take(n int) {
	m.note("take %d", n)
	m.wantNext(message.IDs(takeFrom(m.t, m.q, n)), n)
}

func (m *model) wantNext(got []message.ID, n int) {
	m.t.Helper()
	if want := m.all[m.read:min(m.read+n, len(m.all))]; !slices.Equal(got, want) {
		m.fatalf("got %d, want %d", got, want)
	}
	m.read += len(got)
}

func (m *model) peek(n int) {
	m.note("peek %d", n)
	batch, remove, err := m.q.Peek(n, 1000)
	if err != nil || (len(batch) == 0 && m.read < len(m.all)) {
		m.fatalf("peeked at %d: %v", len(batch), err)
	}
	if m.r.IntN(2) == 0 {
		m.note("remove")
		if err := remove(); err != nil {
			m.fatalf("remove: %v", err)
		}
		m.wantNext(message.IDs(batch), len(batch))
	}
}

func (m *model) restart() {
	m.note("restart")
	if err := m.q.Close(nil); err != nil {
		m.fatalf("close: %v", err)
	}
	m.q = Open("q", m.q.options(), nil)
}

// crash goes on with the files as they are. Messages that were taken since the last sync are read again.
func (m *model) crash() {
	m.note("crash")
	dead := m.q
	dead.mu.Lock()
	dead.closed = true
	dead.closeAll()
	dead.mu.Unlock()
	m.q = Open("q", dead.options(), nil)
	again := int(m.q.Depth()) - (len(m.all) - m.read)
	if again < 0 || again > m.read {
		m.fatalf("depth is %d, want at least %d", m.q.Depth(), len(m.all)-m.read)
	}
	m.read -= again
}
