package journal

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/typed"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// Retention says for how long a topic keeps messages that all channels have finished, so that they can be delivered again. The zero
// value keeps none.
type Retention struct {
	// Age counts from a message's publishing. 0 is no limit.
	Age time.Duration

	// Bytes limits the size of all the topic's messages, unfinished ones included. 0 is no limit.
	Bytes int64

	// Shared applies Bytes also to all replicas of journals on a node together; see Excess.
	Shared bool

	// Version is that of the policy which asks for the retention, and rises with each change in the
	// mesh. The journal only stores it.
	Version uint64

	// FromFile says that this policy is in the config file of one node. The journal only stores it.
	FromFile bool
}

// Keeps reports whether r keeps any finished messages.
func (r Retention) Keeps() bool { return r.Age > 0 || r.Bytes > 0 }

// retainCheck is the time between scans for expired messages. With a longer one, history exceeds its
// limits by more. A shorter one takes the run loop from publishers more often.
const retainCheck = time.Second / 2

// Retain sets the retention. Without one, finished messages are removed at once. The log records which messages are kept, so they are the
// same on all replicas.
func (t *Topic) Retain(r Retention) {
	defer t.lockToPropose()()
	t.retention = r
	t.journal.expiryOutdated.Store(true)
	next := t.header
	next.retains, next.recorded = r.Keeps(), r
	switch {
	case next.retains != t.retains: // retention is turned on or off, so the history is empty
		next.firstRetained = t.firstUnread()
	case !t.retains, r == t.recorded: // it stays off, or the log has these limits already
		return
	}
	t.changeHeader(kindRetain, next.appendRetain(nil))
}

// Recorded returns the retention that was set last, by any leader. It is not enforced before Retain is called.
func (t *Topic) Recorded() Retention {
	if h, _ := t.view(); h.retains {
		return h.recorded
	}
	return Retention{}
}

// Retains reports whether the topic keeps finished messages.
func (t *Topic) Retains() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.retains
}

// expiry is what the last scan for expired messages has found. It holds until the next write, or until a topic gets
// other limits, so an idle journal need not visit its topics.
type expiry struct {
	// retains is set if some topic keeps finished messages. Otherwise the scans stop until the next
	// write.
	retains bool

	// due is the time of the journal's clock before which no message expires, or dueNow or dueNever.
	due int64
}

// scan is the expiry of a whole journal, with the topics that keep messages for late channels.
type scan struct {
	expiry
	keeping []*Topic
}

const (
	dueNow   = math.MinInt64
	dueNever = math.MaxInt64
)

// expire removes retained messages whose retention has ended, or earlier if the disk is nearly full. It reports whether
// any topic retains or keeps messages.
func (j *Journal) expire() (again bool) {
	if j.expiryOutdated.Swap(false) || j.o.Clock.Now() >= j.expiry.due {
		j.expiry = scan{expiry: expiry{due: dueNever}}
		for _, t := range j.allTopics() {
			e := t.expire()
			j.expiry.expiry = expiry{j.expiry.retains || e.retains, min(j.expiry.due, e.due)}
			if _, keeps := t.Keeping(); keeps {
				j.expiry.keeping = append(j.expiry.keeping, t)
			}
		}
	}
	j.limitKept(j.expiry.keeping)
	if j.expiry.retains {
		j.endShortage()
	}
	return j.expiry.retains || len(j.expiry.keeping) > 0
}

// expire removes the topic's retained messages whose retention has ended.
func (t *Topic) expire() expiry {
	t.mu.Lock()
	r, retains, kept := t.retention, t.retains, t.firstRetained
	t.mu.Unlock()
	if !retains || !r.Keeps() { // the retention may not be set yet
		return expiry{retains, dueNever}
	}
	begin := time.Now()
	if begin.Before(t.nextExpiry) {
		return expiry{retains, dueNow}
	}
	name := t.Name()
	if movedHere := name.Archive || name.Move != ""; movedHere && r.Shared {
		t.journal.applyJointLimit(name.Topic, r.Bytes) // this log shares the byte limit with the topic's other logs
	}
	through, due := t.firstUnexpired(r, t.clock().HistoryExpired)
	t.nextExpiry = begin.Add(pauseFactor * time.Since(begin)) // a slow scan is repeated less often
	if through > kept {
		t.expireBefore(through)
	}
	return expiry{retains, due}
}

// expireBefore ends the retention of the messages before a sequence number, and returns how many those are.
func (t *Topic) expireBefore(number uint64) int64 {
	defer t.lockToPropose()()
	first := t.firstRetained
	if next := t.header; next.retains {
		next.firstRetained = max(next.firstRetained, min(number, t.firstUnread())) // a cursor may have moved back meanwhile
		t.changeHeader(kindRetain, next.appendRetain(nil))
	}
	return t.count(first, t.firstRetained)
}

// firstUnexpired returns the sequence number of the first message that retention r keeps, and the
// earliest time at which more may expire by age, or dueNow or dueNever. It never passes a message
// that some channel has not read.
func (t *Topic) firstUnexpired(r Retention, expired func(timestamp int64, limit time.Duration) bool) (kept uint64, due int64) {
	t.mu.Lock()
	unread, table := t.firstUnread(), t.runTable
	kept = max(t.firstRetained, min(t.transferred, unread)) // history that another journal has taken expires at once
	t.mu.Unlock()
	runs, size := runsFrom(table.all(), kept), int64(0)
	if r.Bytes > 0 {
		for _, one := range runs {
			size += int64(one.length)
		}
	}
	clocks, tooOld := t.clock().State(), func(timestamp int64) bool { return expired(timestamp, r.Age) }
	future := clocks.Now + int64(message.Tolerance)
	for i := 0; i < len(runs) && kept < unread; i++ {
		one := runs[i]
		if r.Bytes == 0 || size <= r.Bytes { // within the byte limit, a run expires only by its age
			if r.Age == 0 {
				return kept, dueNever
			}
			newest := t.newestOf(table, one)
			if newest > future { // a wrong clock has stamped it, so it goes with the next run, which is younger
				continue
			}
			if !tooOld(newest) || (!clocks.ReachedByAll(newest) && t.firstFresh(one.first, one.end, tooOld) < one.end) {
				return kept, newest + int64(r.Age)
			}
		}
		size, kept = size-int64(one.length), min(one.end, unread)
	}
	if kept < unread { // the remaining runs seem to lie in the future
		return kept, dueNow
	}
	return kept, dueNever
}

// Expiring returns how many finished messages another retention would remove now.
func (t *Topic) Expiring(r Retention) int64 {
	through := uint64(noNumber)
	if r.Keeps() {
		through, _ = t.firstUnexpired(r, func(at int64, limit time.Duration) bool { return at < t.clock().Now()-int64(limit) })
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	from, through := t.oldest(), min(through, t.firstUnread())
	delivered := t.delivered()
	return t.count(from, through) - int64(delivered.countBetween(from, through))
}

// Point is a position in the history of a topic.
type Point struct {
	// End selects the position behind all messages, and overrides the other fields.
	End bool

	// Time selects the first message that was published then or later, in Unix nanoseconds. 0 is the
	// oldest.
	Time int64

	// ID selects the message with this id. If that is not there, Time is used.
	ID message.ID
}

// Follows reports whether m was published before p. It does not consider p.End.
func (p Point) Follows(m *message.Message) bool {
	return m.Timestamp < p.Time && (p.ID == 0 || m.ID < p.ID)
}

// ErrPoint is returned for a text that is not a valid Point.
var ErrPoint = errors.New("invalid point")

// ParsePoint reads what typed.ParsePoint reads. A time without a zone is in UTC.
func ParsePoint(text string, now time.Time) (Point, error) {
	p, err := typed.ParsePoint(text, now.UTC())
	if err != nil {
		return Point{}, fmt.Errorf("%w: %q %w", ErrPoint, text, err)
	}
	if id, ok := message.ParseID([]byte(p.ID)); ok {
		return Point{Time: id.Time(), ID: id}, nil
	}
	if p.Time.IsZero() {
		return Point{End: p.End}, nil
	}
	return Point{Time: p.Time.UnixNano()}, nil
}

// Find returns the sequence number of the message with p.ID, or else of the first one published at p.Time or later, or
// else of the next one to be published. It reads the messages around that time from disk. The result may lie before the
// oldest retained message, because an unfinished message can be older.
func (t *Topic) Find(p Point) (uint64, error) { return t.findFrom(1, p) }

// findFrom is like Find among the messages from a sequence number on.
func (t *Topic) findFrom(start uint64, p Point) (uint64, error) {
	h, table := t.view()
	if p.End {
		return h.last + 1, nil
	}
	if p.Time == 0 {
		return start, nil
	}
	const disorder = int64(time.Second) // concurrent publishes may be stored out of id order
	byTime := uint64(0)                 // the first match by time, which is used unless p.ID is found
	for next := start; ; {
		if at := table.find(next); at != nil && t.newestOf(table, at) < p.Time-disorder {
			next = at.end
			continue
		}
		first, batch, err := t.read(next)
		if err != nil || len(batch) == 0 {
			return cmp.Or(byTime, h.last+1), err
		}
		next = first + uint64(len(batch))
		for n, m := range batch {
			if p.ID > 0 && m.ID == p.ID {
				return first + uint64(n), nil
			}
			if byTime == 0 && m.Timestamp >= p.Time {
				byTime = first + uint64(n)
			}
			if byTime > 0 && (p.ID == 0 || m.Timestamp > p.Time+disorder) {
				return byTime, nil
			}
		}
	}
}

// LaterFrom returns the sequence number from which a read may stop at the first message newer than time. Before that
// number, older messages may still follow, because a clock was set back. It reads nothing from disk.
func (t *Topic) LaterFrom(time int64) (number uint64) {
	_, table := t.view()
	for _, r := range slices.Backward(table.all()) {
		if r.newest != 0 && r.newest <= time {
			return max(number, r.end)
		}
		number = r.end // only the run's newest timestamp was checked, so it may have older messages too
	}
	return number
}

// oldest returns the sequence number from which on all messages can be delivered, again or for the first time. t.mu is held.
func (t *Topic) oldest() uint64 {
	unread := t.firstUnread()
	historyStart := max(t.oldestKept(unread), t.transferred) // another journal has the history before t.transferred
	return min(historyStart, unread)
}

// Count returns how many messages a new channel gets if it begins at a sequence number.
func (t *Topic) Count(from uint64) int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.countFrom(max(from, t.oldest()))
}

// WaitingBefore returns how many messages the first channel skips if it begins at a sequence number:
// those that wait in the topic before it, and are not deferred.
func (t *Topic) WaitingBefore(number uint64) int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	first := t.released + 1
	if number <= first {
		return 0
	}
	return t.count(first, number) - t.runTable.countDeferred(t.clock(), &t.header, first, number)
}

// History calls yield with the retained and the unfinished messages from a sequence number on, as they were published,
// until it returns false. It returns the sequence number at which to continue: that of the message for which yield
// returned false, or of the next one to be published.
func (t *Topic) History(from uint64, yield func(number uint64, m *message.Message) bool) (next uint64, err error) {
	t.mu.Lock()
	next = max(from, t.transferred)
	kept := neededSet{header: t.header, from: t.oldest()}
	if next < kept.from {
		kept.delivered = t.delivered()
	}
	t.mu.Unlock()
	return t.eachKept(&kept, next, yield)
}

// eachKept calls yield with the messages of kept from sequence number next on, until it returns
// false. It returns the sequence number at which to continue.
func (t *Topic) eachKept(kept *neededSet, next uint64, yield func(number uint64, m *message.Message) bool) (uint64, error) {
	for {
		first, batch, err := t.read(kept.firstFrom(next))
		if err != nil || len(batch) == 0 {
			return first, err
		}
		next = first + uint64(len(batch))
		isKept := kept.filter(first, next)
		for i := range batch {
			if number := first + uint64(i); isKept(number) && !yield(number, &batch[i]) {
				return number, nil
			}
		}
	}
}

// delivered returns the messages that were delivered and that some cursor has not finished. t.mu is held.
func (t *Topic) delivered() (all pendingSet) {
	for _, c := range t.cursors {
		all.addAll(c.delivered())
	}
	return all
}

// Retained returns about how many messages are kept for replay although every channel has read
// them. That includes those that a channel has read and not yet finished.
func (t *Topic) Retained() int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.count(t.oldest(), t.firstUnread())
}

// Pass turns the messages that the topic has not released to its channels into history: cursors that have read all
// released messages skip them. A cursor that is further back, as in a replay, still gets them. A crash before the next
// write leaves them waiting.
func (t *Topic) Pass() {
	defer t.lockToPropose()()
	if t.last == t.released {
		return
	}
	for _, c := range t.cursors {
		if c.next > t.released {
			c.next = t.last + 1
			c.proposeChanges()
		}
	}
	t.releaseThrough(t.last)
}

// Released returns the number of the last message that went to the channels.
func (t *Topic) Released() uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.released
}

// SetTransferred records that the messages before next were sent to another journal. They are no longer part of the
// history here, and the finished ones expire.
func (t *Topic) SetTransferred(next uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.transferred = next
	t.journal.expiryOutdated.Store(true)
}
