// Package fence keeps a command that a producer has given up from undoing a later one, in topics with replace or unique.
//
// A producer that gives up commands whose result is in doubt begins a new epoch. Each command carries its epoch to the
// topic's home, which refuses the earlier epochs from then on. It also lets their writes end before it begins one of
// the new epoch. So however long a node stalls, and wherever, an old command is stored before the new ones or never.
//
// Only memory has the epochs. Nodes gossip the latest (gossip.go), so that the next leader of a home knows them too.
package fence

import (
	"errors"
	"strconv"
	"sync"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// Epoch is a fencing token. The zero value is that of a client without epochs, whose commands are never refused.
type Epoch struct {
	// Producer is a random number, other than 0, that identifies the producer.
	Producer uint64

	// Number counts how often the producer has given up commands.
	Number uint64
}

// These errors continue a sentence that begins with the name of the command or argument.
var (
	errProducer = errors.New("needs a producer of up to 16 hex digits, other than 0")
	errNumber   = errors.New("needs a decimal number after the producer")
)

// ParseEpoch reads an epoch as clients write it: the producer in hex, and the number in decimal.
func ParseEpoch(producer, number string) (Epoch, error) {
	id, err := strconv.ParseUint(producer, 16, 64)
	if err != nil || id == 0 {
		return Epoch{}, errProducer
	}
	n, err := strconv.ParseUint(number, 10, 64)
	if err != nil {
		return Epoch{}, errNumber
	}
	return Epoch{Producer: id, Number: n}, nil
}

// AppliesUnder reports whether the epoch matters in a topic with a policy, which may be nil.
func (e Epoch) AppliesUnder(p *policy.Limits) bool {
	return e.Producer != 0 && p != nil && (!p.Replace.IsZero() || !p.Unique.IsZero())
}

// ErrGivenUp refuses a command of an earlier epoch. Nothing was stored, and no other node is worth a try.
var ErrGivenUp = errors.New("given up: the producer has begun a later epoch")

// generationSize limits the memory to about 2 MB. A producer is forgotten when that many others, or twice as many, have
// begun an epoch since its last command.
const generationSize = 1 << 14

// Fences holds the latest epoch of each producer that has given up commands.
type Fences struct {
	// mu guards all fields.
	mu sync.Mutex

	// recent and older hold the latest epochs by producer, in two generations. When recent is full it
	// replaces older, which bounds the memory.
	recent, older map[uint64]latest

	// writing holds the writes that are under way. Those of a later epoch wait for them.
	writing map[writer]writes

	// written signals that an entry has left writing.
	written sync.Cond

	gossip gossip
}

// latest is the highest epoch that is known of a producer.
type latest struct {
	number uint64

	// announced is set if this node has gossiped the epoch itself, and has not just learnt it from another.
	announced bool
}

// writer is a producer in one topic.
type writer struct {
	producer uint64
	topic    string
}

// writes counts the commands of a writer that have passed the fence, and have not ended. All have the same epoch.
type writes struct {
	epoch uint64
	count int
}

// New returns Fences that share their epochs with other nodes on a board.
func New(b Board) *Fences {
	f := &Fences{recent: map[uint64]latest{}, writing: map[writer]writes{}, gossip: gossip{board: b}}
	f.written.L = &f.mu
	return f
}

// Put is queue.Topic.Put for a publish of an epoch. It may return ErrGivenUp.
func (f *Fences) Put(e Epoch, t *queue.Topic, batch []message.Message) error {
	if !e.AppliesUnder(t.Policy()) {
		return t.Put(batch)
	}
	return f.pass(e, t.Name(), func() error { return t.Put(batch) })
}

// Cancel is queue.Topic.Cancel, or Interrupt, for a cancel of an epoch. It may return ErrGivenUp.
func (f *Fences) Cancel(e Epoch, t *queue.Topic, id string, interrupt bool) (outcome message.Cancellation, err error) {
	cancel := t.Cancel
	if interrupt {
		cancel = t.Interrupt
	}
	if !e.AppliesUnder(t.Policy()) {
		return cancel(id)
	}
	err = f.pass(e, t.Name(), func() (err error) {
		outcome, err = cancel(id)
		return err
	})
	return outcome, err
}

// pass calls write, unless the epoch is over. When write returns, the journal must have ordered it or refused it.
func (f *Fences) pass(e Epoch, topic string, write func() error) error {
	w := writer{e.Producer, topic}
	if err := f.beginWrite(w, e); err != nil {
		return err
	}
	defer f.endWrite(w)
	return write()
}

// beginWrite admits a write of the epoch e, or returns ErrGivenUp if its producer has begun a later
// one. It blocks while w has writes of an earlier epoch under way, so that those cannot be stored
// after this one. After a success, the caller must call endWrite.
func (f *Fences) beginWrite(w writer, e Epoch) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	// The producer may have begun a later epoch at another node, such as the home's last leader.
	for _, heard := range f.gossip.changedEpochs() {
		if heard.Number > f.latestOf(heard.Producer).number {
			f.remember(heard.Producer, latest{number: heard.Number})
		}
	}
	for {
		// This is checked again after each wait, during which a later epoch may have begun.
		if !f.advance(e) {
			return ErrGivenUp
		}
		if others := f.writing[w]; others.count == 0 || others.epoch == e.Number {
			f.writing[w] = writes{e.Number, others.count + 1}
			return nil
		}
		f.written.Wait()
	}
}

// endWrite ends a write that beginWrite has admitted. The last one wakes the writes of later
// epochs.
func (f *Fences) endWrite(w writer) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if all := f.writing[w]; all.count > 1 {
		f.writing[w] = writes{all.epoch, all.count - 1}
		return
	}
	delete(f.writing, w)
	f.written.Broadcast()
}

// advance makes the epoch of a command the latest, or returns false if a later one is known. f.mu is held.
func (f *Fences) advance(e Epoch) bool {
	known, next := f.latestOf(e.Producer), latest{number: e.Number, announced: true}
	if e.Number < known.number {
		return false
	}
	if e.Number == 0 { // most producers never give up a command, and take no memory
		return true
	}
	if known != next {
		f.gossip.announce(e)
	}
	f.remember(e.Producer, next)
	return true
}

// latestOf returns the zero value for an unknown producer. f.mu is held.
func (f *Fences) latestOf(producer uint64) latest {
	if l, found := f.recent[producer]; found {
		return l
	}
	return f.older[producer]
}

// remember stores the latest epoch of a producer, and may forget the older generation. f.mu is held.
func (f *Fences) remember(producer uint64, l latest) {
	f.recent[producer] = l
	if len(f.recent) == generationSize {
		f.recent, f.older = map[uint64]latest{}, f.recent
	}
}
