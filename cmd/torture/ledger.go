package main

import (
	"bytes"
	"fmt"
	"hash/fnv"
	"strconv"
	"sync"
	"time"

	"github.com/nsqio/go-nsq"
)

// outcome is the result of a publish, as its producer sees it.
type outcome uint8

const (
	unknown outcome = iota // sent, but no answer was read: it may or may not be stored
	refused                // certainly not stored: no node was reached
	acked
)

// message records a message that a producer tried to publish. Times count from the start of the run.
type message struct {
	topic, node uint8
	outcome     outcome
	start, end  time.Duration
	due         time.Duration // not before; 0 is at once
	seen        [channels]sighting
}

// sighting records the deliveries of a message on one channel.
type sighting struct {
	at       []delivery
	expected int           // redeliveries that consumers caused: by a requeue, a timeout or a disconnect
	finished time.Duration // when the node had certainly processed a FIN; 0 is unknown
	id       nsq.MessageID // of the copy that was finished: a publish that was forwarded after a failure may be stored twice
	attempt  uint16        // that was finished
}

// delivery records one delivery to a consumer. With relays the consumer's node need not be the one that stores the message.
type delivery struct {
	at  time.Duration
	via int // the consumer's node, or everyNode if that is not known

	attempt uint16
}

func (d delivery) String() string {
	return fmt.Sprintf("at %v by node %d (attempt %d)", d.at, d.via, d.attempt)
}

// wrongDelivery is a delivery of a message that its channel had certainly finished, or that was not due yet.
type wrongDelivery struct {
	name     string
	channel  int
	node     uint8
	sent     time.Duration
	from, at time.Duration
}

// ledger records all publishes and deliveries.
type ledger struct {
	begun time.Time

	mu         sync.Mutex
	messages   [][]message // of each producer
	unexpected []string    // never attempted, or not as they were sent
	early      []wrongDelivery
	afterFin   []wrongDelivery
	oks        []time.Duration // of every acknowledged call
}

func newLedger(producers int) *ledger {
	return &ledger{begun: time.Now(), messages: make([][]message, producers)}
}

func (l *ledger) now() time.Duration { return time.Since(l.begun) }

// attempt records n messages before they are sent, and returns the counter of the first and their bodies.
func (l *ledger) attempt(producer, n int, m message, padding func() int) (first int, bodies [][]byte) {
	l.mu.Lock()
	defer l.mu.Unlock()
	first = len(l.messages[producer])
	m.start = l.now()
	for i := range n {
		l.messages[producer] = append(l.messages[producer], m)
		bodies = append(bodies, encode(producer, first+i, padding()))
	}
	return first, bodies
}

func (l *ledger) recordOutcome(producer, first, n int, o outcome) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := l.now()
	for i := first; i < first+n; i++ {
		l.messages[producer][i].outcome, l.messages[producer][i].end = o, now
	}
	if o == acked {
		l.oks = append(l.oks, now)
	}
}

func (l *ledger) acknowledgedAfter(at time.Duration) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.oks) > 0 && l.oks[len(l.oks)-1] > at
}

// encode returns a body: a hash of the rest, producer-counter, and padding.
func encode(producer, counter, padding int) []byte {
	rest := append(fmt.Appendf(nil, "%d-%d ", producer, counter), bytes.Repeat([]byte{'.'}, padding)...)
	return append(fmt.Appendf(nil, "%016x ", sum(rest)), rest...)
}

func sum(b []byte) uint64 {
	h := fnv.New64a()
	_, _ = h.Write(b)
	return h.Sum64()
}

func decode(body []byte) (producer, counter int, ok bool) {
	hash, rest, _ := bytes.Cut(body, []byte(" "))
	want, err := strconv.ParseUint(string(hash), 16, 64)
	if err != nil || want != sum(rest) {
		return 0, 0, false
	}
	_, err = fmt.Sscanf(string(rest), "%d-%d ", &producer, &counter)
	return producer, counter, err == nil
}

// delivered records a delivery before it is answered. It returns nil if no producer sent such a message.
func (l *ledger) delivered(topic, channel, via int, got *nsq.Message) *receipt {
	now, attempt, body := l.now(), got.Attempts, got.Body
	producer, counter, ok := decode(body)
	l.mu.Lock()
	defer l.mu.Unlock()
	if !ok || producer >= len(l.messages) {
		l.unexpected = append(l.unexpected, fmt.Sprintf("topic %d: got a body that no producer sent: %.80q", topic, body))
		return nil
	}
	book := l.messages[producer]
	if counter >= len(book) || int(book[counter].topic) != topic || book[counter].outcome == refused {
		l.unexpected = append(l.unexpected, fmt.Sprintf("topic %d: message %d-%d was not sent there", topic, producer, counter))
		return nil
	}
	m := &book[counter]
	s := &m.seen[channel]
	s.at = append(s.at, delivery{now, via, attempt})
	if now < m.due {
		l.early = append(l.early, wrongDelivery{fmt.Sprint(producer, "-", counter), channel, m.node, m.start, m.due, now})
	}
	if s.finished != 0 && got.ID == s.id && attempt >= s.attempt { // an earlier attempt may have been in transit all along
		l.afterFin = append(l.afterFin, wrongDelivery{fmt.Sprint(producer, "-", counter), channel, m.node, m.start, s.finished, now})
	}
	return &receipt{l, producer, counter, channel, via, got.ID, attempt}
}

// receipt stands for a delivery that has yet to be answered.
type receipt struct {
	ledger                     *ledger
	producer, counter, channel int
	via                        int
	id                         nsq.MessageID
	attempt                    uint16 // the node's count of deliveries
}

// expectRedelivery records that a redelivery is expected, because the consumer did not finish the message.
func (r *receipt) expectRedelivery() {
	r.ledger.mu.Lock()
	defer r.ledger.mu.Unlock()
	r.ledger.messages[r.producer][r.counter].seen[r.channel].expected++
}

// finished records that the consumer's node has certainly processed the FIN. That counts only if the message is stored on that node: a
// relayed FIN may still be in transit.
func (r *receipt) finished(at time.Duration) {
	r.ledger.mu.Lock()
	defer r.ledger.mu.Unlock()
	m := &r.ledger.messages[r.producer][r.counter]
	if int(m.node) == r.via {
		s := &m.seen[r.channel]
		s.finished, s.id, s.attempt = at, r.id, r.attempt
	}
}
