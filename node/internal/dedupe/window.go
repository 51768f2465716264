package dedupe

import (
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"
	"weak"

	"github.com/nsqmesh/nsqmesh/internal/seeded"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/node/internal/field"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// Settings holds the parts of a policy that a Window follows.
type Settings struct {
	// Field is the part of a body that holds its id.
	Field field.Field

	// Length is how long an id is remembered.
	Length time.Duration

	// MaxIDs is the most ids to remember. Beyond it, the oldest are forgotten early.
	MaxIDs int64
}

// History returns the stored messages that were published since a timestamp, or at least the last most of them, the oldest first.
type History func(since, most int64) ([]Piece, error)

// Piece calls yield with a part of a History, until that returns false. Several pieces are read at once.
type Piece func(yield func(*message.Message) bool) error

// Window holds the ids that a topic has stored lately.
type Window struct {
	Settings
	history History

	// clock judges the age of the timestamps in the history.
	clock *message.Clock

	// began is the zero of the table's times, which are on the monotonic clock.
	began time.Time

	// count is the length of stored, so that Len needs no lock.
	count atomic.Int64

	// mu guards the fields below, and is held while the history is read.
	mu sleep.Mutex

	// stored holds the ids of stored messages. It is nil until the history has been read.
	stored *table

	// pending holds the ids that publishers are storing now. Others with the same ids wait for the outcome.
	pending map[ID]reservation

	// timerSet is set while a timer is pending that will call expire.
	timerSet bool
}

// reservation says that a publisher is storing a message.
type reservation struct {
	// body is the message's Digest.Body.
	body uint32

	// done is closed when the outcome is known.
	done chan struct{}
}

// New returns a Window that reads its history at the first publish.
func New(settings Settings, clock *message.Clock, history History) *Window {
	return &Window{Settings: settings, history: history, clock: clock, began: time.Now(), pending: map[ID]reservation{}}
}

// Len returns how many ids the window holds. It does not wait.
func (w *Window) Len() int64 { return w.count.Load() }

// ErrHistory means that a publish has stored nothing, because the History could not be read. The next one tries again.
var ErrHistory = errors.New("read the ids of recent messages")

// Result says what Publish has done.
type Result struct {
	// Stored holds the messages of the batch that were no repeats.
	Stored []message.Message

	// WithoutID counts those of them that have no id.
	WithoutID int

	// Forgotten counts the ids that MaxIDs has evicted before their window had ended.
	Forgotten int
}

// Publish calls store with the messages of a batch that are no repeats. If that succeeds, it sets the message.Repeat of each.
func (w *Window) Publish(batch []message.Message, store func([]message.Message) error) (Result, error) {
	digests := make([]Digest, len(batch))
	for i := range batch {
		batch[i].SetRepeat(message.NoRepeat)
		digests[i] = DigestOf(w.Field, batch[i].Body)
	}
	done := make(chan struct{})
	defer close(done)
	repeats, err := w.reserve(digests, done)
	if err != nil {
		return Result{}, err
	}
	r := Result{Stored: make([]message.Message, 0, len(batch))}
	reserved := digests[:0]
	for i, d := range digests {
		if repeats[i] != message.NoRepeat {
			continue
		}
		r.Stored = append(r.Stored, batch[i])
		if d.HasID() {
			reserved = append(reserved, d)
		}
	}
	r.WithoutID = len(r.Stored) - len(reserved)
	if len(r.Stored) > 0 {
		err = store(r.Stored)
		r.Forgotten = w.release(reserved, err == nil || seeded.Sometimes(seeded.RememberUnstored, 1))
	}
	if err != nil {
		return Result{}, err
	}
	for i := range batch {
		batch[i].SetRepeat(repeats[i])
	}
	return r, nil
}

// reserve says which messages of a batch are repeats. It reserves the ids of the others, so that concurrent publishers
// of the same ids wait until done is closed.
func (w *Window) reserve(digests []Digest, done chan struct{}) ([]message.Repeat, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.stored == nil {
		if err := w.load(); err != nil {
			return nil, fmt.Errorf("%w: %w", ErrHistory, err)
		}
	}
	w.awaitOthers(digests)
	now, repeats := time.Since(w.began), make([]message.Repeat, len(digests))
	for i, d := range digests {
		if !d.HasID() {
			continue
		}
		first, known := w.stored.find(d.ID, now)
		if earlier, inBatch := w.pending[d.ID]; inBatch {
			first.Body, known = earlier.body, true
		}
		switch {
		case !known:
			w.pending[d.ID] = reservation{d.Body, done}
		case first.Body == d.Body:
			repeats[i] = message.SameBody
		default:
			repeats[i] = message.OtherBody
		}
	}
	return repeats, nil
}

// awaitOthers returns when no publisher is storing one of the ids. It gives up w.mu meanwhile.
func (w *Window) awaitOthers(digests []Digest) {
	for {
		i := slices.IndexFunc(digests, func(d Digest) bool { return w.pending[d.ID].done != nil })
		if i < 0 || seeded.Sometimes(seeded.AckRepeatEarly, 1) {
			return
		}
		other := w.pending[digests[i].ID]
		w.mu.Unlock()
		<-other.done
		w.mu.Lock()
	}
}

// release ends a reservation. If the messages were stored it remembers their ids, and returns how many older ids were evicted.
func (w *Window) release(reserved []Digest, stored bool) (forgotten int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, d := range reserved {
		delete(w.pending, d.ID)
	}
	if !stored {
		return 0
	}
	now := time.Since(w.began)
	w.stored.expire(now)
	for _, d := range reserved {
		if displaced := w.stored.add(d, now); displaced {
			forgotten++
		}
	}
	w.changed()
	return forgotten
}

// changed publishes the number of ids, and sets a timer so that they expire even without publishes. w.mu is held.
func (w *Window) changed() {
	w.count.Store(int64(w.stored.len()))
	if w.timerSet || w.stored.len() == 0 {
		return
	}
	w.timerSet = true
	self := weak.Make(w) // the timer must not keep the table of a topic that has gone to another node
	time.AfterFunc(w.Length/4, func() {
		if w := self.Value(); w != nil {
			w.expire()
		}
	})
}

// expire runs on a timer, and frees the ids that are older than the dedupe window.
func (w *Window) expire() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.stored.expire(time.Since(w.began))
	w.timerSet = false
	w.changed()
}

// aged is the digest of a stored message.
type aged struct {
	Digest
	age time.Duration
}

// maxReaders limits the pieces that are read at once.
const maxReaders = 16

// load rebuilds the table of recent ids from the stored messages, on several cores because publishers wait. w.mu is
// held.
func (w *Window) load() error {
	clock, elapsed := w.clock.State(), time.Since(w.began)
	pieces, err := w.history(clock.Earliest(w.Length), w.MaxIDs)
	if err != nil {
		return err
	}
	stored := newTable(w.Length, w.MaxIDs)
	found := make([][]aged, min(runtime.GOMAXPROCS(0), maxReaders))
	for round := range slices.Chunk(pieces, len(found)) {
		var readers sync.WaitGroup
		errs := make([]error, len(round))
		for i, piece := range round {
			readers.Go(func() { found[i], errs[i] = w.read(found[i][:0], piece, clock, elapsed) })
		}
		readers.Wait()
		if err := errors.Join(errs...); err != nil {
			return err
		}
		for i := range round {
			for _, one := range found[i] {
				stored.push(one.Digest, elapsed-one.age)
			}
		}
	}
	stored.rehash()
	w.stored = stored
	w.changed()
	return nil
}

// read appends the digests of those stored messages that are still within the dedupe window, with their ages. elapsed
// is the time since the Window was created.
func (w *Window) read(found []aged, piece Piece, clock message.ClockState, elapsed time.Duration) ([]aged, error) {
	err := piece(func(m *message.Message) bool {
		age := clock.Age(m.Timestamp, w.Length)
		if age < -message.Tolerance { // stamped by a clock that was ahead
			age = elapsed // the least possible age, since the message was stored before the Window was created
		}
		if age >= w.Length {
			return true
		}
		if d := DigestOf(w.Field, m.Body); d.HasID() {
			found = append(found, aged{d, max(age, 0)})
		}
		return true
	})
	return found, err
}
