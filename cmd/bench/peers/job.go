package main

import (
	"encoding/binary"
	"sync"
	"sync/atomic"
	"time"
)

const (
	bodySize = 200              // bytes of a message: job, number, when it was due, key, padding
	mostSent = 1 << 26          // messages of a job
	pace     = time.Millisecond // between bursts, where messages are sent by the clock
)

// A job hands out messages to publishers and counts those that are confirmed and those that arrive.
type job struct {
	id    uint64
	count int64         // hand out at most this many,
	until time.Time     // and none after this
	ahead int64         // wait while this many have not arrived; 0 is no limit
	burst int64         // messages for each pace; 0 is as many as can be sent
	hold  chan struct{} // consumers finish nothing until this is closed

	crashed bool // the server has: consumers also ask for what others had in flight

	mu    sync.Mutex // for those that take messages
	sent  int64
	due   time.Time
	asked time.Time       // when next was called last
	turns []time.Duration // between such calls, unless it is nil: how long a publisher with a window of 1 waits for each answer

	confirmed, held, arrived atomic.Int64
	last, active             atomic.Int64 // when the newest message arrived, and the newest of any job
	seen                     []atomic.Uint64
	took                     []time.Duration // from due to arrival, by number; where messages are sent by the clock
}

var jobs atomic.Uint64

func newJob(count int64, limit time.Duration) *job {
	return &job{id: jobs.Add(1), count: count, until: time.Now().Add(limit), seen: make([]atomic.Uint64, mostSent/64)}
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
	for j.ahead > 0 && j.sent-j.arrived.Load() > j.ahead && time.Now().Before(j.until) {
		time.Sleep(100 * time.Microsecond)
	}
	if j.burst > 0 {
		if j.sent%j.burst == 0 {
			if j.sent <= warmUp {
				j.due = time.Now()
			}
			j.due = j.due.Add(pace) // a slow publisher does not slow the clock
			if wait := time.Until(j.due); wait > 0 {
				time.Sleep(wait)
				j.due = time.Now()
			}
		}
		n = min(n, int(j.burst-j.sent%j.burst))
	}
	if n = int(min(int64(n), j.count-j.sent)); n <= 0 || time.Now().After(j.until) {
		return nil
	}
	bodies, memory := make([][]byte, n), make([]byte, n*bodySize)
	for i := range bodies {
		b := memory[i*bodySize : (i+1)*bodySize : (i+1)*bodySize]
		binary.LittleEndian.PutUint64(b, j.id)
		binary.LittleEndian.PutUint64(b[8:], uint64(j.sent))
		binary.LittleEndian.PutUint64(b[16:], uint64(j.due.UnixNano()))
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
func (j *job) recordArrival(body []byte) {
	if j.hold != nil {
		j.held.Add(1)
		<-j.hold
	}
	now := time.Now().UnixNano()
	j.active.Store(now)
	if len(body) != bodySize || binary.LittleEndian.Uint64(body) != j.id {
		return // left over from another job
	}
	n := binary.LittleEndian.Uint64(body[8:])
	if bit := uint64(1) << (n % 64); j.seen[n/64].Or(bit)&bit != 0 {
		return
	}
	if j.took != nil {
		j.took[n] = time.Duration(now - int64(binary.LittleEndian.Uint64(body[16:])))
	}
	j.last.Store(now)
	j.arrived.Add(1)
}

// missing counts the messages that were confirmed and have not arrived.
func (j *job) missing() int64 { return j.confirmed.Load() - j.arrived.Load() }
