package durable

import (
	"crypto/sha256"
	"fmt"
	"time"

	"github.com/nsqmesh/nsqmesh/node/field"
	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue"
	"github.com/nsqmesh/nsqmesh/node/seeded"
	"github.com/nsqmesh/nsqmesh/node/sleep"
)

// A topic with dedupe retains its messages for the window, and the ids are an index of them that only memory has. Whoever takes the topic's
// publishes next builds it again from the journal. So an id is known if, and only if, its message was committed, and there is no second
// record that could disagree with the first.

// MaxIDs is how many ids a topic remembers. Beyond that the window is shorter than its policy says.
const MaxIDs = 1_000_000

// digest stands for an id, however long that is.
type digest [16]byte

// window holds the ids that were stored lately.
type window struct {
	field  field.Field
	length time.Duration
	clock  *message.Clock

	mu      sleep.Mutex // held while the journal is read; guards what follows
	loaded  bool
	stored  map[digest]struct{}
	byAge   []storedID
	pending map[digest]chan struct{} // being stored; closed when the outcome is known
	expires bool                     // a timer will call expire
}

type storedID struct {
	digest
	published int64
}

func digestOf(f field.Field, body string) (d digest, found bool) {
	id, found := f.Of(body)
	if !found || id == "" { // an empty id is a missing one, or all such messages would be one
		return d, false
	}
	sum := sha256.Sum256([]byte(id))
	return digest(sum[:]), true
}

// PublishOnce implements queue.Stream.
func (s *stream) PublishOnce(batch []message.Message) (queue.Once, error) {
	w := s.window.Load()
	if w == nil { // the policy is changing
		return queue.Once{Stored: batch}, s.stored.Publish(batch)
	}
	once, ids := queue.Once{}, make([]digest, len(batch))
	for i := range batch {
		var found bool
		if ids[i], found = digestOf(w.field, batch[i].Body); !found {
			once.WithoutID++
		}
	}
	done := make(chan struct{})
	defer close(done)
	fresh, claimed, err := w.claim(s.topic, batch, ids, done)
	if err == nil && len(fresh) > 0 {
		err = s.stored.Publish(fresh)
		w.settle(claimed, err == nil || seeded.Sometimes(seeded.RememberUnstored, 1))
	}
	once.Stored = fresh
	return once, err
}

// claim returns the messages of a batch that are not stored yet, and marks their ids as pending. If another publisher is storing one of
// them, it first waits for the outcome. A zero digest is no id.
func (w *window) claim(t *Topic, batch []message.Message, ids []digest, done chan struct{}) (fresh []message.Message, claimed []storedID, _ error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if err := w.load(t); err != nil {
		return nil, nil, fmt.Errorf("read the ids of recent messages: %w", err)
	}
	for i := 0; i < len(ids); i++ {
		if other := w.pending[ids[i]]; other != nil {
			w.mu.Unlock()
			<-other
			w.mu.Lock()
			i = -1
		}
	}
	w.forgetOld()
	fresh = make([]message.Message, 0, len(batch))
	for i, id := range ids {
		if id != (digest{}) {
			if _, stored := w.stored[id]; stored || w.pending[id] != nil {
				continue
			}
			w.pending[id], claimed = done, append(claimed, storedID{id, batch[i].Timestamp})
		}
		fresh = append(fresh, batch[i])
	}
	return fresh, claimed, nil
}

// settle ends a claim.
func (w *window) settle(claimed []storedID, stored bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, id := range claimed {
		if delete(w.pending, id.digest); stored {
			w.remember(id)
		}
	}
}

func (w *window) remember(id storedID) {
	if _, known := w.stored[id.digest]; known {
		return
	}
	if len(w.byAge) >= MaxIDs {
		w.forgetFirst()
	}
	w.stored[id.digest], w.byAge = struct{}{}, append(w.byAge, id)
	if !w.expires {
		w.expires = true
		time.AfterFunc(w.length, w.expire)
	}
}

func (w *window) forgetFirst() {
	delete(w.stored, w.byAge[0].digest)
	w.byAge = w.byAge[1:]
}

func (w *window) forgetOld() {
	for oldest := w.clock.Now() - int64(w.length); len(w.byAge) > 0 && w.byAge[0].published <= oldest; {
		w.forgetFirst()
	}
}

// expire gives the memory back once a topic has been quiet for a window.
func (w *window) expire() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.forgetOld(); len(w.byAge) > 0 {
		time.AfterFunc(w.length, w.expire)
	} else {
		w.clear()
		w.expires = false
	}
}

func (w *window) clear() { w.stored, w.byAge = map[digest]struct{}{}, nil }

// load reads the ids of the window from the topic's journals, once. w.mu is held.
func (w *window) load(t *Topic) error {
	if w.loaded {
		return nil
	}
	w.clear()
	w.pending = map[digest]chan struct{}{}
	since := w.clock.Now() - int64(w.length)
	for _, s := range t.streams() {
		first, err := s.stored.Find(journal.Point{Time: since})
		if err != nil {
			return err
		}
		end, _ := s.stored.Find(journal.Point{End: true}) // reads nothing
		_, err = s.stored.History(max(first, end-min(end, MaxIDs)), func(_ uint64, m *message.Message) bool {
			if id, found := digestOf(w.field, m.Body); found && m.Timestamp > since {
				w.remember(storedID{id, m.Timestamp})
			}
			return true
		})
		if err != nil {
			return err
		}
	}
	w.loaded = true
	return nil
}

// setWindows gives the stream that takes publishes the window that the policy asks for, and the others none. t.opening is held.
func (t *Topic) setWindows() {
	now := t.now.Load()
	for _, s := range now.streams {
		p, w := now.policy, s.window.Load()
		switch {
		case p == nil || p.Dedupe.IsZero() || s.journal != now.growing || s.kind != shared:
			s.window.Store(nil)
		case w == nil || w.field != p.Dedupe || w.length != p.DedupeWindow:
			s.window.Store(&window{field: p.Dedupe, length: p.DedupeWindow, clock: t.js.broker.Clock()})
		}
	}
}
