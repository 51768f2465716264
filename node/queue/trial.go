package queue

import (
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
)

// A consumer that answers in batches would need a whole flush interval for each suspect, and cannot be protected anyway. The protocol does
// not say which consumers those are, so now and then a slow trial is a probe: after a while the consumer gets ordinary messages again, and
// one more suspect. A consumer that works on the two finishes them at different times. One that collects them finishes them together, and
// after two such probes in a row it gets suspects like other messages.

const (
	slowTrial       = int64(100 * time.Millisecond) // quicker ones are never probes
	costlyIsolation = int64(10 * time.Second)       // nor are those of an isolation that will be over sooner
	maxAlone        = int64(time.Second)            // until a probe gets company
	signsOfBatches  = 2
)

// trial is the last attempt of a suspect. It has two of them if it is a probe, and several if another node delivers them one by one.
type trial struct {
	consumer *Subscription
	ids      []message.ID // nil once it is over

	// Of a trial on this node; times are on the channel's clock.
	began, alone int64
	opened       bool  // the consumer may have ordinary messages
	mayPair      bool  // and a second suspect
	firstEnded   int64 // 0 while all are in flight
}

// trialRecord is what the trials have shown about a consumer.
type trialRecord struct {
	trials    int
	lastTook  int64
	signs     int   // probes in a row that it has finished together
	nextProbe int   // the number of a trial
	barredTo  int64 // it has let a trial time out, and gets no other before this time
}

func (r *trialRecord) answersInBatches() bool { return r.signs >= signsOfBatches }

// probeAfter returns after how long the trial becomes a probe, or never, while own and relayed suspects wait.
func (t *trial) probeAfter(own, relayed int) int64 {
	switch r := &t.consumer.record; {
	case r.trials == 1:
		return t.alone
	case r.lastTook < slowTrial || r.trials < r.nextProbe:
		return never
	case relayed > 0 || int64(own+1)*r.lastTook > costlyIsolation: // the other node may have many more
		return t.alone
	}
	return max(t.alone, costlyIsolation/int64(own+1)) // by then this trial shows that the isolation is costly
}

// inFlight counts the suspects that the consumer still has.
func (t *trial) inFlight() (n int) {
	for _, id := range t.ids {
		if f, _, err := t.consumer.delivery(id); err == nil && !f.abandoned {
			n++
		}
	}
	return n
}

func (t *trial) isRunning() bool { return t.inFlight() > 0 }

// has reports whether a delivery belongs to the trial.
func (t *trial) has(f *flight) bool { return f.consumer == t.consumer && slices.Contains(t.ids, f.id) }

// beginTrial returns the trial of a suspect that a consumer on this node has just got.
func beginTrial(s *Subscription, id message.ID, now int64) trial {
	s.record.trials++
	alone := maxAlone
	if s.record.lastTook > 0 {
		alone = min(s.record.lastTook/2, maxAlone)
	}
	return trial{consumer: s, ids: []message.ID{id}, began: now, alone: alone}
}

// follow learns from the end of a trial on this node, or makes it a probe when its time has come.
// A consumer's first trial gets no second suspect, because it is the likeliest to be poison.
func (t *trial) follow(z *quarantine, now int64) {
	if t.ids == nil {
		return
	}
	r, left := &t.consumer.record, t.inFlight()
	if left < len(t.ids) && t.firstEnded == 0 {
		t.firstEnded, t.opened, t.mayPair = now, false, false
	}
	switch after := t.probeAfter(z.own.count, z.relayed.count); {
	case left == 0:
		if isTogether := now-t.firstEnded <= t.alone/4; len(t.ids) > 1 && isTogether {
			r.signs++
		} else if len(t.ids) > 1 {
			r.signs, r.nextProbe = 0, 4*r.trials // probes get rarer, because a poison message takes the other suspect with it
		}
		r.lastTook, t.ids = t.firstEnded-t.began, nil
	case t.opened || t.firstEnded != 0 || after == never:
	case now < t.began+after:
		t.consumer.channel.contents.alarm.set(now, t.began+after)
	default:
		t.opened, t.mayPair = true, r.trials > 1
	}
}
