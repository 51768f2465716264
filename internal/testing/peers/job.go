package main

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	bodySize = 200              // bytes of a usual message: job, number, when it was due, key, padding
	mostSent = 1 << 26          // messages of a job
	pace     = time.Millisecond // between bursts, where messages are sent by the clock
	forever  = time.Duration(math.MaxInt64)
)

// A job hands out messages to publishers and counts those that are confirmed and those that arrive.
type job struct {
	id    uint64
	count int64         // hand out at most this many,
	until time.Time     // and none after this
	ahead int64         // wait while this many have not arrived; 0 is no limit
	rate  float64       // messages a second; 0 is as many as can be sent
	hold  chan struct{} // consumers finish nothing until this is closed

	size   int      // of a message
	topics []string // get the messages in turn
	groups int      // each of which gets every message

	untuned bool // consumers keep the default settings of their library
	serial  bool // each consumer takes one message at a time
	crashed bool // the server has: consumers also ask for what others had in flight

	mu    sync.Mutex // for those that take messages
	sent  int64
	began time.Time       // when the first message was due
	woke  time.Time       // when a publisher last ended its wait for the clock
	asked time.Time       // when next was called last
	turns []time.Duration // between such calls, unless it is nil: how long a publisher with a window of 1 waits for each answer

	confirmed, held, arrived atomic.Int64
	last, active             atomic.Int64 // when the newest message arrived, and the newest of any job
	seen                     []atomic.Uint64
	took                     []atomic.Int64 // nanoseconds from due to arrival, by number; where messages are sent by the clock
}

var jobs atomic.Uint64

func newJob(count int64, limit time.Duration) *job {
	return &job{
		id: jobs.Add(1), count: count, until: time.Now().Add(limit), seen: make([]atomic.Uint64, mostSent/64),
		size: bodySize, topics: setup{}.topicNames(), groups: 1,
	}
}

// measureLatency makes the job send by the clock for some time, and record how long each message takes.
func (j *job) measureLatency(length time.Duration) {
	j.rate, j.count = rate, int64(rate*length.Seconds())
	j.took = make([]atomic.Int64, j.count)
}

// percentiles returns the median latency and those of 99 and 99.9 %, or nil if none was recorded.
func (j *job) percentiles() []time.Duration {
	var took []time.Duration
	for i := warmUp; i < len(j.took); i++ {
		if d := j.took[i].Load(); d != 0 {
			took = append(took, time.Duration(d))
		}
	}
	if took == nil {
		return nil
	}
	slices.Sort(took)
	return []time.Duration{took[len(took)/2], took[len(took)*99/100], took[len(took)*999/1000]}
}

// prefetch returns how many messages a consumer may have unacknowledged, or 0 for the default of its library.
func (j *job) prefetch() int {
	switch {
	case j.serial:
		return 1
	case j.untuned:
		return 0
	}
	return prefetch
}

// topic returns the topic to which a message is published.
func (j *job) topic(body []byte) string {
	return j.topics[binary.LittleEndian.Uint64(body[8:])%uint64(len(j.topics))]
}

// due returns when the message with a number is to be sent. A slow publisher does not slow the clock. j.mu is held.
func (j *job) due(number int64) time.Time {
	return j.began.Add(time.Duration(float64(number) / j.rate * float64(time.Second)).Truncate(pace))
}

// awaitDue waits until the next message is due, and returns how many are due then, at most limit. j.mu is held.
func (j *job) awaitDue(limit int) int {
	if j.sent == 0 {
		j.began = time.Now()
	}
	if wait := time.Until(j.due(j.sent)); wait > 0 {
		time.Sleep(wait)
		j.woke = time.Now()
	}
	n, now := 1, time.Now()
	for n < limit && !j.due(j.sent+int64(n)).After(now) {
		n++
	}
	return n
}

// next returns the next messages, at most n, or none when the job is over.
func (j *job) next(n int) [][]byte {
	j.mu.Lock()
	defer j.mu.Unlock()
	if now := time.Now(); j.turns != nil {
		if !j.asked.IsZero() {
			j.turns = append(j.turns, now.Sub(j.asked))
		}
		j.asked = now
	}
	for j.ahead > 0 && j.sent-j.arrived.Load()/int64(j.groups) > j.ahead && time.Now().Before(j.until) {
		time.Sleep(100 * time.Microsecond)
	}
	if j.rate > 0 {
		n = j.awaitDue(n)
	}
	if n = int(min(int64(n), j.count-j.sent)); n <= 0 || time.Now().After(j.until) {
		return nil
	}
	bodies, memory := make([][]byte, n), make([]byte, n*j.size)
	for i := range bodies {
		b := memory[i*j.size : (i+1)*j.size : (i+1)*j.size]
		binary.LittleEndian.PutUint64(b, j.id)
		binary.LittleEndian.PutUint64(b[8:], uint64(j.sent))
		if j.took != nil {
			due := max(j.due(j.sent).Sub(j.began), j.woke.Sub(j.began)) // a late timer is not the fault of the server
			binary.LittleEndian.PutUint64(b[16:], uint64(j.began.Add(due).UnixNano()))
		}
		binary.LittleEndian.PutUint16(b[24:], uint16(j.sent%keys))
		bodies[i] = b
		j.sent++
	}
	return bodies
}

// end hands out no more messages.
func (j *job) end() {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.count = j.sent
}

// publishWindowed publishes one message after the other with up to window unconfirmed. wait returns when the oldest of them is confirmed.
func (j *job) publishWindowed(window int, send func([]byte) error, wait func() error) error {
	for open := 0; ; open++ {
		m := j.next(1)
		for ; open > 0 && (open == window || m == nil); open-- {
			if err := wait(); err != nil {
				return err
			}
			j.confirmed.Add(1)
		}
		if m == nil {
			return nil
		}
		if err := send(m[0]); err != nil {
			return err
		}
	}
}

// recordArrival counts a message that a consumer received.
func (j *job) recordArrival(s subscription, body []byte) {
	if j.hold != nil {
		j.held.Add(1)
		<-j.hold
	}
	now := time.Now().UnixNano()
	j.active.Store(now)
	if len(body) != j.size || binary.LittleEndian.Uint64(body) != j.id {
		return // left over from another job
	}
	n := binary.LittleEndian.Uint64(body[8:])
	delivery := n*uint64(j.groups) + uint64(s.group)
	bit := uint64(1) << (delivery % 64)
	before := j.seen[delivery/64].Or(bit)
	if before&bit != 0 {
		return
	}
	if j.took != nil {
		j.took[n].Store(now - int64(binary.LittleEndian.Uint64(body[16:])))
	}
	j.last.Store(now)
	j.arrived.Add(1)
}

// missing counts the deliveries of confirmed messages that have not arrived.
func (j *job) missing() int64 { return j.confirmed.Load()*int64(j.groups) - j.arrived.Load() }

// awaitArrivals waits until nothing is missing. If messages still arrive after the limit, it returns without an error.
func (j *job) awaitArrivals(limit time.Duration) error {
	for start := time.Now(); j.missing() > 0; time.Sleep(time.Millisecond) {
		quiet := min(time.Since(start), time.Since(time.Unix(0, j.active.Load())))
		if quiet > silence {
			return fmt.Errorf("%d %w", j.missing(), errLost)
		}
		if quiet < time.Second && time.Since(start) > limit {
			break
		}
	}
	return nil
}
