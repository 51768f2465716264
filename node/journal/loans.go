package journal

import (
	"iter"
	"slices"

	"github.com/nsqmesh/nsqmesh/node/message"
)

// loan is a message that the cursor has lent to its channel: it is in the channel's memory, or in flight.
type loan struct {
	pending
	id message.ID

	// published is the message's timestamp. It tells a second copy from another message with the same
	// id.
	published int64

	// lastChange is the serial number of the message's latest change; see Cursor.recordLoan.
	lastChange uint64

	// unlogged is set if the log did not list the message as unfinished before its latest change
	// (lastChange). If it is finished before that change is proposed, the log need never list it.
	unlogged bool

	// revoked is set if a replace or cancel has finished the message in the log while the channel
	// holds it.
	revoked bool

	// running is set if the log lists the revoked message as one that a consumer may be running.
	running bool

	// next is the next slot in the same hash chain or in the free list, or 0.
	next uint32
}

// loans holds the loans of a cursor by id. The zero value is empty.
//
// It is a chained hash table of its own, and replaces a map, which was a seventh of the cost of consuming a backlog.
type loans struct {
	// slots stores the loans. slots[0] is never used, so that 0 can end a chain. A free slot has the
	// sequence number 0.
	slots []loan

	// chains has the first slot of each hash chain. Its length is a power of two.
	chains []uint32

	// free is the first slot of the free list, or 0 if the table is full.
	free uint32

	count int

	// byNumber chains the same slots by sequence number. Only topics whose jobs have ids need that, so
	// the first call of at after each growth builds it.
	byNumber numberChains

	// scans counts the passes over all slots. A call about one job must make none.
	scans int

	// revoked has the details of each loan that is marked as revoked. It is allocated on first use.
	revoked map[message.ID]*RevokedCopy
}

// numberChains is a second set of hash chains through the slots of loans. The zero value is not built.
type numberChains struct {
	// heads has the first slot of each chain, and next the one that follows each slot, or 0.
	heads, next []uint32
}

func (c *numberChains) head(number uint64) *uint32 {
	return &c.heads[number*0x9e3779b97f4a7c15>>32&uint64(len(c.heads)-1)]
}

func (c *numberChains) add(number uint64, slot uint32) {
	if c.heads != nil {
		head := c.head(number)
		c.next[slot], *head = *head, slot
	}
}

func (c *numberChains) remove(number uint64, slot uint32) {
	if c.heads != nil {
		link := c.head(number)
		for *link != slot {
			link = &c.next[*link]
		}
		*link = c.next[slot]
	}
}

// chain returns the head of the chain that an id belongs to.
func (t *loans) chain(id message.ID) *uint32 {
	return &t.chains[id.Hash()&uint64(len(t.chains)-1)]
}

// get returns a loan, or nil. It is valid until the next add.
func (t *loans) get(id message.ID) *loan {
	if t.count == 0 {
		return nil
	}
	for n := *t.chain(id); n != 0; n = t.slots[n].next {
		if t.slots[n].id == id {
			return &t.slots[n]
		}
	}
	return nil
}

// at is like get for a sequence number.
func (t *loans) at(number uint64) *loan {
	if t.count == 0 {
		return nil
	}
	if t.byNumber.heads == nil {
		t.byNumber = numberChains{heads: make([]uint32, len(t.slots)), next: make([]uint32, len(t.slots))}
		t.scans++
		for n := range t.slots {
			if lent := t.slots[n].number; lent != 0 {
				t.byNumber.add(lent, uint32(n))
			}
		}
	}
	for n := *t.byNumber.head(number); n != 0; n = t.byNumber.next[n] {
		if t.slots[n].number == number {
			return &t.slots[n]
		}
	}
	return nil
}

// between returns the loans with sequence numbers in [from, to), in no order.
func (t *loans) between(from, to uint64) iter.Seq[*loan] {
	return func(yield func(*loan) bool) {
		if isNarrow := to < from+uint64(t.count); isNarrow {
			for number := from; number < to; number++ {
				if l := t.at(number); l != nil && !yield(l) {
					return
				}
			}
			return
		}
		for l := range t.all() {
			if from <= l.number && l.number < to && !yield(l) {
				return
			}
		}
	}
}

// add adds a loan with an id that no other has.
func (t *loans) add(l loan) {
	if t.free == 0 {
		t.grow()
	}
	n, chain := t.free, t.chain(l.id)
	t.free, l.next = t.slots[n].next, *chain
	t.slots[n], *chain = l, n
	t.byNumber.add(l.number, n)
	t.count++
}

// grow doubles the full table. It rehashes the old slots, and puts the new ones on the free list.
func (t *loans) grow() {
	old := t.slots
	t.slots = make([]loan, max(2*len(old), 8))
	t.chains, t.byNumber = make([]uint32, len(t.slots)), numberChains{}
	copy(t.slots, old)
	for n := len(t.slots) - 1; n > 0; n-- { // slot 0 stays unused, because 0 ends a chain
		chain := &t.free
		if n < len(old) {
			chain = t.chain(old[n].id)
		}
		t.slots[n].next, *chain = *chain, uint32(n)
	}
}

// remove removes a loan that get or all has returned.
func (t *loans) remove(l *loan) {
	if l.revoked {
		delete(t.revoked, l.id)
	}
	link := t.chain(l.id)
	for &t.slots[*link] != l {
		link = &t.slots[*link].next
	}
	n := *link
	*link = l.next
	t.byNumber.remove(l.number, n)
	*l, t.free = loan{next: t.free}, n
	t.count--
}

// appendTo appends the state of each message that the channel holds, in no order. It leaves out
// those that a replace or cancel has already finished in the log.
func (t *loans) appendTo(list []pending) []pending {
	list = slices.Grow(list, t.count)
	for l := range t.all() {
		if !l.revoked {
			list = append(list, l.pending)
		}
	}
	return list
}

// all returns the loans in no order. They may be removed meanwhile.
func (t *loans) all() iter.Seq[*loan] {
	return func(yield func(*loan) bool) {
		t.scans++
		for n := range t.slots {
			if t.slots[n].number != 0 && !yield(&t.slots[n]) {
				return
			}
		}
	}
}
