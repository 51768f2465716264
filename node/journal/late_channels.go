package journal

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
)

// A node that is out of touch with another cannot know of the channels that are created there. So the messages that it
// takes meanwhile stay on disk after they are finished, from header.keptFrom on, and a channel that arrives late begins
// among them. Unlike retained messages, nobody else can read or count them.

const (
	// keptShare is the part of the disk's room that the kept messages of a journal may take. They give way
	// long before a publish is refused.
	keptShare = 10

	// recallStep is the most messages that a cursor takes back at a time, because each costs it memory.
	recallStep = 1 << 16

	// mostRemoved is the most entries of header.removedAt. Beyond it, the kept messages go instead.
	mostRemoved = 1000
)

// KeepRule says when and how much a node keeps for late channels. Its methods are quick.
type KeepRule interface {
	// MayLackChannels reports whether another node may have a channel of which this one cannot know.
	MayLackChannels() bool

	// MostKeptBytes limits the kept messages of a journal, whatever room the disk has.
	MostKeptBytes() int64
}

// KeepBy makes the topic keep the messages that are published in doubt, and all later ones, until StopKeeping.
func (t *Topic) KeepBy(rule KeepRule) { t.keepRule.Store(&rule) }

// keepIfInDoubt precedes each publish. It leaves out topics whose messages are replaced or cancelled, because a late
// channel would get those too.
func (t *Topic) keepIfInDoubt() {
	if rule := t.keepRule.Load(); rule == nil || t.revocable.Load() || !(*rule).MayLackChannels() {
		return
	}
	defer t.lockToPropose()()
	if t.publishesInDoubt++; t.keptFrom == 0 {
		t.keepFrom(t.last + 1)
	}
}

// keepFrom changes header.keptFrom. The locks of lockToPropose are held.
func (t *Topic) keepFrom(number uint64) {
	next := t.header
	next.keptFrom = number
	t.changeHeader(kindRetain, next.appendRetain(nil))
}

// noteRemoved records that a channel's cursor is removed. The messages so far were that channel's, so a later one of
// its name must not get them.
func (h *header) noteRemoved(channel string) {
	if h.keptFrom != 0 && h.keptFrom <= h.released {
		next := map[string]uint64{}
		maps.Copy(next, h.removedAt)
		next[strings.Clone(channel)], h.removedAt = h.released+1, next
	}
}

// forgetRemoved drops the entries of removedAt that protect no kept message.
func (h *header) forgetRemoved() {
	next := maps.Clone(h.removedAt)
	maps.DeleteFunc(next, func(_ string, at uint64) bool { return h.keptFrom == 0 || at <= h.keptFrom })
	h.removedAt = next
}

// appendRemoved encodes removedAt for a snapshot, or nothing if it is empty.
func (h *header) appendRemoved(b []byte) []byte {
	if len(h.removedAt) == 0 {
		return b
	}
	b = appendUints(b, uint64(len(h.removedAt)))
	for channel, at := range h.removedAt {
		b = appendUints(message.AppendText(b, channel), at)
	}
	return b
}

// readRemoved reads the output of appendRemoved, if there is any.
func (h *header) readRemoved(r *reader) {
	if len(r.Rest) == 0 {
		return
	}
	const smallestEntry = 2 // bytes, for the name and the number
	h.removedAt = map[string]uint64{}
	for range r.count(smallestEntry) {
		channel := r.string()
		h.removedAt[channel] = r.Uint()
	}
}

// KeptMark stands for the messages that a topic was keeping at one moment.
type KeptMark struct{ last, publishesInDoubt uint64 }

// Keeping reports whether the topic keeps messages for late channels, and returns a mark for StopKeeping.
func (t *Topic) Keeping() (KeptMark, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return KeptMark{t.last, t.publishesInDoubt}, t.keptFrom != 0
}

// StopKeeping gives up the messages of a mark. The topic goes on keeping later ones if any was published in doubt.
func (t *Topic) StopKeeping(m KeptMark) {
	defer t.lockToPropose()()
	switch {
	case t.keptFrom == 0:
	case t.publishesInDoubt == m.publishesInDoubt:
		t.keepFrom(0)
	case t.keptFrom <= m.last:
		t.keepFrom(m.last + 1)
	}
}

// MayHaveMissed reports whether the topic keeps messages from before the cursor's beginning.
func (c *Cursor) MayHaveMissed() bool {
	_, exist := c.missable()
	return exist
}

// missable returns where such messages begin, and whether there are any.
func (c *Cursor) missable() (first uint64, exist bool) {
	c.topic.mu.Lock()
	defer c.topic.mu.Unlock()
	first = c.firstMissable()
	return first, first < c.began
}

// firstMissable returns the first kept message that no channel of the cursor's name has had. Topic.mu is held.
func (c *Cursor) firstMissable() uint64 {
	return max(cmp.Or(c.topic.keptFrom, noNumber), c.topic.removedAt[c.channel])
}

// Backdate gives the channel the kept messages that were published between its creation, in Unix nanoseconds, and the
// beginning of its cursor. 0 is before all messages. A channel that has read later ones gets them in steps, so call it
// again unless it is done. One goroutine calls it at a time.
func (c *Cursor) Backdate(created int64) (isDone bool, _ error) {
	first, exist := c.missable() // earlier messages must not end the search, because a faster clock may have dated them
	if !exist {
		return true, nil
	}
	own, earliest := c.topic.lowestStampsSince(created)
	if c.isBackdated && earliest > c.backdatedTo-int64(time.Millisecond) {
		return true, nil
	}
	from, err := c.topic.findFrom(first, Point{Time: earliest})
	if isOwn := from > c.topic.inherited; err == nil && isOwn && earliest != own { // this clock has dated the rest
		from, err = c.topic.findFrom(first, Point{Time: own})
	}
	if err != nil || !c.recall(from) {
		return false, err
	}
	c.isBackdated, c.backdatedTo = true, earliest
	return true, nil
}

// lowestStampsSince returns the lowest timestamp that a message may have which was published since a time of this node's
// clock: by that clock, which may have been set since, and by the clock of any earlier leader.
func (t *Topic) lowestStampsSince(at int64) (own, anyLeader int64) {
	if at == 0 {
		return 0, 0
	}
	if own = t.clock().LowestSince(at); !t.Replicated() {
		return own, own
	}
	clock := t.clock().State()
	return own, min(own, clock.Earliest(time.Duration(clock.Now-at)))
}

// recall moves the cursor's beginning back towards a sequence number, and reports whether it can go no further. It
// repeats no message that the channel has had.
func (c *Cursor) recall(to uint64) (isDone bool) {
	t := c.topic
	c.delivering.Lock()
	defer c.delivering.Unlock()
	defer t.lockToPropose()()
	to = max(to, c.firstMissable())
	from := to
	switch hasRead := c.next != c.began; {
	case to >= c.began, c.ended, hasRead && c.ordered: // older messages must not follow newer ones of their key
		return true
	case !hasRead:
		c.next, c.proposedNext = from, min(c.proposedNext, from)
	case c.redeliver.count >= recallStep:
		return false
	default:
		from = max(to, c.began-min(c.began, recallStep))
		c.addUnfinished(from, c.began)
	}
	t.rewinds.Add(1)
	c.received += uint64(t.count(from, c.began))
	c.began = from
	c.proposeChanges()
	return from == to
}

// addUnfinished makes the messages in [from, to), which lie before the cursor's position, wait for a delivery. Topic.mu is held.
func (c *Cursor) addUnfinished(from, to uint64) {
	t := c.topic
	deferred := slices.Collect(t.runTable.deferredIn(t.clock(), t.header, from, to))
	var waiting []pending
	for begin, end := range t.undropped(from, to) {
		waiting = append(waiting, consecutive(begin, end)...)
	}
	waiting = slices.DeleteFunc(waiting, func(p pending) bool {
		_, isDeferred := slices.BinarySearchFunc(deferred, p.number, byNumber)
		return isDeferred
	})
	for _, p := range slices.Concat(waiting, deferred) {
		c.recordChange(change{pending: p})
	}
	c.redeliver.add(waiting)
	c.park(deferred)
}

// keptLog is what one topic keeps for late channels, and all its channels have read.
type keptLog struct {
	topic *Topic
	runs  []*run
	bytes int64
}

func (t *Topic) keptLog() keptLog {
	t.mu.Lock()
	from, unread, table := t.keptFrom, t.firstUnread(), t.runTable
	t.mu.Unlock()
	k := keptLog{topic: t}
	for _, r := range runsFrom(table.all(), cmp.Or(from, noNumber)) {
		if r.first >= unread {
			break
		}
		k.runs, k.bytes = append(k.runs, r), k.bytes+int64(r.length)
	}
	return k
}

// limitKept gives up the oldest kept messages beyond the journal's part of the disk. The topics that keep most lose
// theirs first. Only the run loop calls it.
func (j *Journal) limitKept(topics []*Topic) {
	begin := time.Now()
	if len(topics) == 0 || begin.Before(j.nextKeptCheck) {
		return
	}
	logs := make([]keptLog, len(topics))
	room := max(j.o.space().AboveReserve(), 0) / keptShare
	for i, t := range topics {
		logs[i] = t.keptLog()
		if rule := t.keepRule.Load(); rule != nil {
			room = min(room, (*rule).MostKeptBytes())
		}
	}
	slices.SortFunc(logs, func(a, b keptLog) int { return cmp.Compare(a.bytes, b.bytes) })
	for i, k := range logs {
		k.cutTo(room / int64(len(logs)-i))
		room -= k.bytes
	}
	j.nextKeptCheck = begin.Add(pauseFactor * time.Since(begin))
}

// cutTo gives up the oldest runs until the rest has at most so many bytes.
func (k *keptLog) cutTo(bytes int64) {
	var firstLeft uint64
	for ; k.bytes > bytes; k.runs = k.runs[1:] {
		firstLeft, k.bytes = k.runs[0].end, k.bytes-int64(k.runs[0].length)
	}
	if firstLeft == 0 {
		return
	}
	t := k.topic
	unlock := t.lockToPropose()
	if t.keptFrom != 0 && t.keptFrom < firstLeft {
		t.keepFrom(firstLeft)
	}
	unlock()
	if _, ok := t.journal.shortageLog.Allow("late channels"); ok {
		t.journal.o.Log.Warn("no room to keep more finished messages while a node is away; a channel that is created there may miss the oldest",
			"topic", t.Name().Topic)
	}
}
