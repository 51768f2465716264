package queue

import (
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
)

// A stock nsqd fills one connection of a worker, which has a part of its max-in-flight. The relay
// fills all its connections, and with the messages of any number of nodes. They queue in front of
// the same handlers, and would time out there. So while a channel's messages are relayed, a delivery
// is not charged for that wait: its timeout restarts whenever the worker makes progress with a
// message that was ahead of it. A worker that hangs or is gone makes none, so its messages time out
// on time.
//
// The node that owns the answered message passes the progress to all that have subscribed to it.
// They only note it, and look at it when a deadline has come.

// Progress says that a process has answered or touched a message.
type Progress struct {
	Process Process

	// Took is the time since the delivery, or as long as a full connection would take. 0 only says
	// that the process has begun to get relayed messages.
	Took time.Duration
}

const (
	// A message that has taken less than this part of its timeout has held up no other, so quick
	// jobs cost nothing. A connection reports its progress about that often at most. More parts cost
	// more reports; with fewer, messages time out behind jobs that count as quick.
	timeoutParts = 64

	// Progress at another node counts for deliveries up to this many times as old as its own. A
	// worker reads its connections in turn, so a message may wait behind a younger one. But one that
	// is far older is in no queue, and the answer may be an equal process's.
	progressReach = 2
)

// progressEvent is an answer or a touch of a consumer's process, on the channel's monotonic clock.
type progressEvent struct {
	// at is when the worker answered or touched a message.
	at int64

	// coversFrom is the earliest time of a delivery that may have waited behind that message.
	coversFrom int64
}

// progressLog holds the events of the last timeout. Both at and coversFrom rise from one to the
// next.
type progressLog []progressEvent

// add appends an event. It drops those that are older than the timeout, or that cover no more
// deliveries than the new one.
func (all *progressLog) add(s progressEvent, timeout int64) {
	isObsolete := func(old progressEvent) bool { return old.coversFrom >= s.coversFrom || old.at <= s.at-timeout }
	*all = append(slices.DeleteFunc(*all, isObsolete), s)
}

// lastCovering returns the time of the worker's latest progress with a message that may have been
// ahead of one delivered at the given time, or 0. That delivery's timeout may count from then.
func (all progressLog) lastCovering(delivered int64) int64 {
	for _, s := range slices.Backward(all) {
		if s.coversFrom <= delivered {
			return s.at
		}
	}
	return 0
}

// progressed reports an answer or a touch as progress of the worker, unless the job was too quick to
// hold up another. c.mu is held.
func (s *Subscription) progressed(f *flight, now int64) {
	took := now - f.delivered
	if took < s.timeout/timeoutParts {
		return
	}
	if s.channel.dispatcher.ShortensQueue(&s.recipient) { // the worker's other connections may be full, so their messages wait longer
		took *= int64(max(s.readyCount/max(int(f.position), 1), 1))
	}
	s.reportProgress(&f.message, took, now)
}

// touched records a TOUCH: the job has begun, and its worker is making progress. c.mu is held.
func (s *Subscription) touched(f *flight, now int64) {
	if s.process != nil {
		s.channel.contents.inFlight.markTouched(f)
		s.progressed(f, now)
	}
}

// answeredLate notes an answer to a message that is no longer in flight. Others may have waited
// behind it all the same. c.mu is held.
func (s *Subscription) answeredLate(now int64) {
	s.channel.dispatcher.AnsweredLate(&s.recipient, time.Duration(now))
	s.reportProgress(&message.Message{}, s.timeout, now)
}

// introduce announces, once for each consumer with a named process, that it gets relayed messages.
// The source node of the first message passes that on, so that the worker's connections at other
// nodes learn of this one. c.mu is held.
func (s *Subscription) introduce(relayed []message.Message) {
	if s.process != nil && !s.process.isIntroduced && len(relayed) > 0 {
		s.process.isIntroduced = true
		s.forwardProgress(&relayed[0], 0)
	}
}

// reportProgress records that the worker has answered or touched m after took nanoseconds, so that
// deliveries which waited behind m can restart their timeouts. It records that only while relayed
// messages are in flight here, and also tells other nodes. It skips progress that is much like the
// last. c.mu is held.
func (s *Subscription) reportProgress(m *message.Message, took, now int64) {
	c, n := s.channel, s.process
	if n == nil {
		return
	}
	this, precision := progressEvent{at: now, coversFrom: now - took}, s.timeout/timeoutParts
	if this.at < n.reported.at+precision && this.coversFrom > n.reported.coversFrom-precision {
		return
	}
	n.reported = this
	switch {
	case c.contents.inFlight.relayedCount() == 0:
	case n.hasSibling || m.Origin == message.FromRelay:
		s.recordProgress(&n.progress, this)
	default: // this node's messages would wait behind each other with a stock nsqd too, and time out
		s.recordProgress(&n.localProgress, this)
	}
	s.forwardProgress(m, took)
}

// forwardProgress sends a worker's progress with m towards its connections at other nodes, so that
// the messages which wait there do not time out. The node that stores m spreads it: for a relayed
// message it goes there, and otherwise this node spreads it if other nodes hold any of its messages.
// c.mu is held.
func (s *Subscription) forwardProgress(m *message.Message, took int64) {
	c, p := s.channel, Progress{Process: s.process.id, Took: time.Duration(took)}
	switch isRelayed := m.Origin == message.FromRelay; {
	case isRelayed && c.inlet != nil && m.RelayTag() != noSourceNode:
		c.inlet.source.Progressed(m.RelayTag(), p)
	case !isRelayed && c.dispatcher.HasRelayed() && c.outlet != nil:
		c.outlet.Progressed(p)
	}
}

// NoteProgress records that a worker process has answered or touched a message at another node. Its
// deliveries here may have waited behind that message, so their timeouts can restart.
func (view Siblings) NoteProgress(p Progress) {
	c := view.channel
	c.mu.Lock()
	defer c.mu.Unlock()
	now := c.contents.monotonic()
	for _, s := range c.processIndex().consumers[p.Process] {
		s.process.hasSibling = true
		s.recordProgress(&s.process.progress, progressEvent{at: now, coversFrom: now - progressReach*int64(p.Took)})
	}
}

// recordProgress adds an event to one of the consumer's logs. The event does not cover deliveries
// that a later one of this connection has overtaken, because those jobs have begun. c.mu is held.
func (s *Subscription) recordProgress(in *progressLog, latest progressEvent) {
	latest.coversFrom = max(latest.coversFrom, int64(s.recipient.Reached()))
	in.add(latest, s.timeout)
}

// restartIfWaiting restarts the timeout of a delivery whose deadline has come, if the message may
// have been queued inside the worker, and reports whether it did. The timeout then counts from the
// worker's last answer or touch of a message ahead of it. A touched message has begun, and gets no
// restart. c.mu is held.
func (s *Subscription) restartIfWaiting(slot uint32, now int64) bool {
	if s.process == nil || s.closed {
		return false
	}
	flights := &s.channel.contents.inFlight
	f := flights.at(slot)
	start := s.process.progress.lastCovering(f.delivered)
	if f.message.Origin == message.FromRelay {
		start = max(start, s.process.localProgress.lastCovering(f.delivered))
	}
	if flights.detailsOf(f).isTouched || start+s.timeout <= now {
		return false
	}
	s.channel.answerRelay(&f.message, Touched, time.Duration(start-f.delivered))
	s.restart(slot, start)
	return true
}

// restart makes both the timeout and MaxMsgTimeout of a message in flight count from the monotonic
// time start. It never shortens the deadline. c.mu is held.
func (s *Subscription) restart(slot uint32, start int64) {
	flights := &s.channel.contents.inFlight
	f := flights.at(slot)
	flights.markRestarted(f, start)
	s.extend(slot, max(start+s.timeout, f.deadline))
}

// TouchRelayed is Touch for messages in flight to another node. For those whose timeouts that node
// has restarted, waited says how long after their delivery. It is 0 for the others.
func (s *Subscription) TouchRelayed(ids []message.ID, waited []time.Duration) {
	if slices.ContainsFunc(waited, func(d time.Duration) bool { return d > 0 }) {
		s.answer(ids, ignoreLate, func(i int, f *flight, slot uint32, requeue []message.Message) []message.Message {
			if _, now := s.channel.contents.clock(); waited[i] > 0 {
				s.restart(slot, f.delivered+min(int64(waited[i]), now-f.delivered))
			}
			return requeue
		})
	}
	s.Touch(ids, ignoreLate)
}

// MayBeBlocked reports whether the consumer's process has been seen at another node too, and has had
// a message in flight here for at least age. While that message waits for a handler, go-nsq reads
// nothing more from the connection, and so answers no heartbeat.
func (s *Subscription) MayBeBlocked(age time.Duration) bool {
	c := s.channel
	c.mu.Lock()
	defer c.mu.Unlock()
	if s.process == nil || !s.process.hasSibling {
		return false
	}
	now := c.contents.monotonic()
	for _, f := range c.contents.inFlight.of(s) {
		if now-f.delivered >= int64(age) {
			return true
		}
	}
	return false
}
