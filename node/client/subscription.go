package client

import (
	"encoding/binary"
	"fmt"
	"math"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nsqio/go-nsq"
)

const (
	// messageHead covers the timestamp, the attempts and the id in front of a body.
	messageHead = 10 + nsq.MsgIDLength

	// answerBytes is the size at which buffered answers are written without waiting for more.
	answerBytes = 16 << 10

	// answerDelay is the longest time that an answer is buffered.
	answerDelay = time.Millisecond

	// closeTimeout is how long a node may take to answer CLS, and to close the connection after the
	// last answers.
	closeTimeout = 5 * time.Second
)

// subscription is a connection that receives messages. It buffers answers until there are half as many as may be in flight, so that
// the node can send more while the other half is handled. It writes them earlier if no message is left, or after a millisecond.
type subscription struct {
	consumer *Consumer

	// address is the host:port of the node's TCP protocol.
	address string

	conn *conn
	in   frameReader

	// ended is set once reading has failed, so that the node takes no more answers.
	ended atomic.Bool

	// leaving makes sure that CLS is sent only once.
	leaving sync.Once

	// reported is set once the result of SUB has been reported. Only the reader uses it.
	reported bool

	// unwatch removes the callback that would close this connection when its link ends.
	unwatch func() bool

	// retries holds the channel's retry policy. It is nil until the node reports one.
	retries atomic.Pointer[retryPolicy]

	// reasons maps an *nsq.Message to its error while answerWith answers it, because go-nsq's methods
	// cannot pass one on.
	reasons sync.Map

	// ready is the last RDY count. The consumer's lock guards it, and the next two fields.
	ready int

	// turnStart is when the connection got RDY that others wait for. It is zero if it is not its turn.
	turnStart time.Time

	// longJobs counts the long-running messages in flight during an assumed outage. RDY is raised by
	// it, so that they do not block the next try.
	longJobs int

	// mu guards the fields below.
	mu sync.Mutex

	// out buffers commands. It comes from answerBuffers, and is nil while there are none.
	out []byte

	// unsent counts the FINs and REQs in out.
	unsent int

	// flushAt is the value of unsent that triggers a write, which is half of RDY.
	flushAt int

	// moreInput is set if the last read filled the buffer, so that more messages are probably waiting.
	moreInput bool

	// urgent is set if out must be written at once.
	urgent bool

	// writing is set while a goroutine writes without the lock. It also takes care of the commands
	// that others buffer meanwhile.
	writing bool

	// timer ends the wait for more answers. It is created on first use, and timerRunning is set while
	// it is due.
	timer        *time.Timer
	timerRunning bool

	// inFlight counts the received messages without an answer, including those that wait for a handler.
	inFlight int

	received int64

	// lastMessage is when messages last arrived. An idle connection loses its turn sooner.
	lastMessage time.Time

	finished, requeued int64

	// draining is set once CLS is answered or has timed out. The last FIN or REQ then closes the
	// connection.
	draining bool

	// clsTimedOut is set if the node has not answered CLS, so that it is not waited for again.
	clsTimedOut bool

	// closed is set once nothing more will be written.
	closed bool
}

// answerBuffers pools the buffers for answers, so that an idle connection holds none.
var answerBuffers = sync.Pool{New: func() any { b := make([]byte, 0, answerBytes+4096); return &b }}

// read receives frames, and passes messages that arrived together to the handlers as one batch. It returns why the
// connection has ended.
func (s *subscription) read() error {
	defer s.end()
	var b *batch
	var bodies copies
	framesLeft := 0 // this counts the frames in the read buffer, only to size allocations
	deliver := func() {
		if b != nil {
			s.deliver(b)
			b = nil
		}
	}
	for {
		if !s.in.hasFrame() {
			deliver()
			bodies = nil
			s.resetReadTimeout()
		}
		kind, data, err := s.in.next()
		if err != nil {
			s.reportOnce(err)
			return err
		}
		switch kind {
		case nsq.FrameTypeMessage:
			if len(data) < messageHead {
				return fmt.Errorf("message frame of %d bytes is too short", len(data))
			}
			if b == nil {
				b = &batch{from: s}
				framesLeft = s.in.count() + 1
			}
			framesLeft--
			bytesLeft := s.in.end - s.in.at
			*b.add(framesLeft) = nsq.Message{
				ID: nsq.MessageID(data[10:messageHead]), Body: bodies.add(data[messageHead:], bytesLeft),
				Timestamp: int64(binary.BigEndian.Uint64(data)), Attempts: binary.BigEndian.Uint16(data[8:]),
				NSQDAddress: s.address, Delegate: s,
			}
		case nsq.FrameTypeResponse:
			deliver() // first, or CLOSE_WAIT would end the connection before these messages count as in flight
			s.reportOnce(nil)
			s.handleResponse(string(data))
		case nsq.FrameTypeError:
			s.logError(string(data))
			s.reportOnce(nsq.ErrProtocol{Reason: string(data)})
		}
	}
}

// reportOnce reports the first answer of the node, which is that to SUB.
func (s *subscription) reportOnce(err error) {
	if !s.reported {
		s.reported = true
		s.consumer.reportSubscribe(s.address, err)
	}
}

func (s *subscription) resetReadTimeout() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.closed { // otherwise closeTimeout is running
		s.conn.socket.setReadTimeout(s.consumer.config.ReadTimeout)
	}
}

// deliver counts received messages as in flight, and queues them for the handlers.
func (s *subscription) deliver(b *batch) {
	b.arrived = time.Now()
	s.mu.Lock()
	s.inFlight += b.count
	s.moreInput = s.in.full()
	s.received += int64(b.count)
	s.lastMessage = b.arrived
	s.mu.Unlock()
	s.consumer.enqueue(b)
}

// handleResponse acts on a heartbeat, the answer to CLS, or a report of the retry policy. It ignores
// other responses.
func (s *subscription) handleResponse(answer string) {
	switch answer {
	case "_heartbeat_":
		s.command("NOP\n")
	case "CLOSE_WAIT":
		s.mu.Lock()
		s.draining = true
		s.flush()
		s.mu.Unlock()
	default:
		if settings, ok := strings.CutPrefix(answer, "_retries_"); ok {
			s.setRetries(strings.Fields(settings))
		}
	}
}

func (s *subscription) logError(answer string) {
	log := s.consumer.log()
	if strings.HasPrefix(answer, "E_TOUCH_FAILED") || strings.HasPrefix(answer, "E_FIN_FAILED") || strings.HasPrefix(answer, "E_REQ_FAILED") {
		log.Warn("failed to answer message in time", "node", s.address, "err", answer)
		return
	}
	log.Error("node returned an error", "node", s.address, "err", answer)
}

// command sends a line at once, after the buffered answers.
func (s *subscription) command(line string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.append(line)
	s.urgent = true
	s.flush()
}

// append buffers parts of a command, unless the connection is closed. s.mu is held.
func (s *subscription) append(parts ...string) {
	if s.closed {
		return
	}
	if s.out == nil {
		s.out = (*answerBuffers.Get().(*[]byte))[:0]
	}
	for _, p := range parts {
		s.out = append(s.out, p...)
	}
}

// setReady prepares a RDY, which the next flush writes.
func (s *subscription) setReady(n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.append("RDY ", strconv.Itoa(n), "\n")
	s.urgent = true
	s.flushAt = n / 2 // answer in halves, so that the node can refill one half while the other is handled
}

// flushNow writes the RDY that setReady has buffered.
func (s *subscription) flushNow() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.flush()
}

// OnFinish implements nsq.MessageDelegate.
func (s *subscription) OnFinish(m *nsq.Message) {
	s.beforeFinish(m)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.append("FIN ")
	s.appendAnswer(m)
	s.finished++
	s.flush()
}

// OnRequeue implements nsq.MessageDelegate.
func (s *subscription) OnRequeue(m *nsq.Message, delay time.Duration, backoff bool) {
	err := s.reasonOf(m)
	s.requeue(m, s.beforeRequeue(m, delay, backoff, err), err)
}

// unhandled is the delay of a requeue that does not count as an attempt.
const unhandled = time.Duration(math.MinInt64)

// Return gives back a message of a Consumer that the program has not tried to handle, for example because it is stopping. That does not
// use up an attempt, so it cannot make the message a dead letter. A stock nsqd counts it as a requeue.
func Return(m *nsq.Message) { m.RequeueWithoutBackoff(unhandled) }

// requeue sends REQ. The special delay unhandled asks the node not to count the delivery as an attempt. err may be nil.
func (s *subscription) requeue(m *nsq.Message, delay time.Duration, err error) {
	suffix := s.conn.server.requeueSuffix(err)
	if delay == unhandled {
		suffix = " unhandled"
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.append("REQ ")
	s.appendAnswer(m, " ", strconv.FormatInt(max(0, delay.Milliseconds()), 10), suffix)
	s.requeued++
	s.flush()
}

// OnTouch implements nsq.MessageDelegate.
func (s *subscription) OnTouch(m *nsq.Message) { s.command("TOUCH " + string(m.ID[:]) + "\n") }

// appendAnswer buffers the id and arguments of a FIN or REQ, and counts the message as answered. s.mu is held.
func (s *subscription) appendAnswer(m *nsq.Message, more ...string) {
	if !s.closed {
		s.out = append(s.out, m.ID[:]...)
		s.append(more...)
		s.out = append(s.out, '\n')
	}
	s.unsent++
	s.inFlight--
}

// flush writes the buffered commands, unless it is worth waiting for more FINs. After CLS it closes the connection once
// all messages are answered. s.mu is held, and released during the write.
func (s *subscription) flush() {
	for !s.writing && len(s.out) > 0 {
		due := s.urgent || s.draining || s.unsent >= s.flushAt || len(s.out) >= answerBytes
		if moreToCome := s.inFlight > 0 || s.moreInput; !due && moreToCome {
			s.delayFlush()
			return
		}
		out := s.out
		s.out, s.unsent, s.urgent = nil, 0, false
		s.writing = true
		s.mu.Unlock()
		_ = s.conn.socket.SetWriteDeadline(time.Now().Add(s.consumer.config.WriteTimeout))
		_, err := s.conn.out.Write(out)
		if cap(out) <= 2*answerBytes {
			answerBuffers.Put(&out)
		}
		s.mu.Lock()
		s.writing = false
		if err != nil {
			s.closed = true
			_ = s.conn.socket.Close() // the reader then fails and reports it
		}
	}
	if s.draining && s.inFlight <= 0 && !s.writing && !s.closed {
		s.closed = true
		wait := closeTimeout
		if s.clsTimedOut {
			wait = 0
		}
		s.conn.socket.setReadTimeout(wait)
		s.conn.socket.closeWrite()
	}
}

// delayFlush waits a moment for more answers before they are written. The lock is held.
func (s *subscription) delayFlush() {
	switch {
	case s.timerRunning:
		return
	case s.timer == nil:
		s.timer = time.AfterFunc(answerDelay, func() {
			s.mu.Lock()
			defer s.mu.Unlock()
			s.timerRunning = false
			s.urgent = len(s.out) > 0
			s.flush()
		})
	default:
		s.timer.Reset(answerDelay)
	}
	s.timerRunning = true
}

// leave sends CLS. Once the node has confirmed that, or closeTimeout has passed, the connection closes as soon as all
// messages are answered.
func (s *subscription) leave() {
	s.leaving.Do(func() {
		s.command("CLS\n")
		time.AfterFunc(closeTimeout, func() {
			s.mu.Lock()
			defer s.mu.Unlock()
			if !s.draining {
				s.draining, s.clsTimedOut = true, true
				s.flush()
			}
		})
	})
}

func (s *subscription) unanswered() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.inFlight
}

// atLimit reports whether at least limit messages are unanswered, and at least one.
func (s *subscription) atLimit(limit int) bool { return s.unanswered() >= max(limit, 1) }

func (s *subscription) addTo(sum *nsq.ConsumerStats) {
	s.mu.Lock()
	defer s.mu.Unlock()
	sum.MessagesReceived += uint64(s.received)
	sum.MessagesFinished += uint64(s.finished)
	sum.MessagesRequeued += uint64(s.requeued)
}

// end closes the connection after a read error.
func (s *subscription) end() {
	s.ended.Store(true)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	_ = s.conn.socket.Close()
}
