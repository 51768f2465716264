package relay

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
)

// A forwarder consumes a topic on one node and publishes each message under the same name on another. If that one lends it the copies, it
// copies them again without end. A forwarder that is known by its user agent gets no relayed messages at all (queue.Terms.NoRelay). The
// owner recognizes any other by its echoes: the body of each message that it lends is published here again before that message is finished.
//
// Other programs can look like that for a while, such as a worker that publishes failed jobs again. So nothing is dropped, and the verdict is
// never final: the owner goes on lending single messages, and the first one without an echo ends it.

const (
	loopEchoes = 16   // in a row make a loop; as many messages are watched at a time
	loneEchoes = 1000 // the same if all have one body, as those of a client that measures round trips may
	loopProbes = 3    // single messages with an echo, after which the loop is reported

	watchRest  = 50 * time.Millisecond // without watching, after a message that had no echo
	firstProbe = time.Second           // pause between single messages, which doubles
	lastProbe  = time.Minute
)

// loopGuard keeps a channel from lending its messages to a forwarder that publishes them here again.
type loopGuard struct {
	wake   func() // messages may be lent again; it does not block
	report func() // a loop was confirmed

	watching atomic.Bool // publishers have something to compare

	mu        sync.Mutex // guards what follows; no other lock follows it
	watched   []loan
	echoes    int            // in a row
	echoed    map[string]int // some of their bodies, and how often each was published without a loan since the loop was found
	restUntil time.Time
	trust     time.Duration // the rest after bodies have turned out to repeat by themselves; it doubles

	looping   bool
	probes    int
	nextProbe time.Time
}

// loan is a lent message that is watched for its echo.
type loan struct {
	id     message.ID
	body   string
	since  time.Time
	copies int // lent messages with that body: an echo can be lent, and have its own, before the first FIN is here
	echoes int
}

// allows returns how many of n messages may be lent now.
func (g *loopGuard) allows(n int) int {
	g.mu.Lock()
	defer g.mu.Unlock()
	switch {
	case !g.looping:
		return n
	case time.Now().Before(g.nextProbe):
		return 0
	case len(g.watched) > 0 && g.watched[0].echoes == 0: // its consumer may wait for more before it answers
		g.acquit(0)
		return n
	}
	return 1
}

// lent notes messages before they are sent to another node.
func (g *loopGuard) lent(batch []message.Message) {
	g.mu.Lock()
	defer g.mu.Unlock()
	now := time.Now()
	if len(batch) == 0 || now.Before(g.restUntil) {
		return
	}
	if g.looping {
		g.beginProbe(now)
	}
	g.watched = slices.DeleteFunc(g.watched, func(l loan) bool { return now.Sub(l.since) > lastProbe }) // its answer may never come
	for i := range batch {
		m := &batch[i]
		if l := g.loanOf(m.Body); l != nil {
			l.copies++
		} else if len(g.watched) < loopEchoes {
			g.watched = append(g.watched, loan{id: m.ID, body: m.Body, since: now, copies: 1})
		}
	}
	g.watching.Store(true)
}

// beginProbe makes room to watch a single message, and sets the time of the next. g.mu is held.
func (g *loopGuard) beginProbe(now time.Time) {
	if g.probes == loopProbes {
		g.report()
	}
	pause := min(firstProbe<<min(g.probes, 16), lastProbe)
	g.probes++
	g.watched, g.nextProbe = nil, now.Add(pause)
	time.AfterFunc(pause, g.wake)
}

func (g *loopGuard) loanOf(body string) *loan {
	for i := range g.watched {
		if g.watched[i].body == body {
			return &g.watched[i]
		}
	}
	return nil
}

// published notes messages before the topic stores them.
func (g *loopGuard) published(batch []message.Message) {
	if !g.watching.Load() {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	for i := range batch {
		m := &batch[i]
		if m.Due != 0 { // a job that schedules itself again
			continue
		}
		if l := g.loanOf(m.Body); l != nil {
			l.echoes++
		} else if g.looping {
			g.noteUnlent(m.Body)
		}
	}
}

// noteUnlent ends the verdict if all bodies that led to it keep coming although they are not lent. g.mu is held.
func (g *loopGuard) noteUnlent(body string) {
	if _, known := g.echoed[body]; !known {
		return
	}
	g.echoed[body]++
	for _, times := range g.echoed {
		if times < 2 { // one echo may have been on its way
			return
		}
	}
	g.trust = min(max(2*g.trust, watchRest), lastProbe)
	g.acquit(g.trust)
}

// ended notes the end of deliveries. Only a finished message says anything about its consumer.
func (g *loopGuard) ended(ids []message.ID, finished bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for ; len(ids) > 0 && len(g.watched) > 0; ids = ids[1:] {
		i := slices.IndexFunc(g.watched, func(l loan) bool { return l.id == ids[0] })
		if i < 0 {
			continue
		}
		l := g.watched[i]
		g.watched = slices.Delete(g.watched, i, i+1)
		switch {
		case !finished:
		case l.echoes == 0 || l.echoes > l.copies:
			g.acquit(watchRest)
		case !g.looping:
			g.countEcho(l.body)
		}
	}
}

// countEcho finds a loop once there are enough echoes in a row. g.mu is held.
func (g *loopGuard) countEcho(body string) {
	if g.echoed == nil {
		g.echoed = map[string]int{}
	}
	g.echoed[body] = 0
	g.echoes++
	if g.echoes >= loopEchoes && len(g.echoed) > 1 || g.echoes >= loneEchoes {
		g.looping, g.watched = true, nil
	}
}

// acquit forgets all signs of a loop, and watches nothing for a while. g.mu is held.
func (g *loopGuard) acquit(rest time.Duration) {
	if g.looping {
		g.wake()
	}
	g.looping, g.probes, g.nextProbe = false, 0, time.Time{}
	g.watched, g.echoes, g.echoed = nil, 0, nil
	g.restUntil = time.Now().Add(rest)
	g.watching.Store(false)
}
