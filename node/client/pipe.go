package client

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"runtime"
	"sync"
	"time"

	"github.com/nsqio/go-nsq"
)

const (
	// maxQueuedBytes limits the commands that wait to be written. Beyond it, callers wait.
	maxQueuedBytes = 1 << 20

	// maxIdleBuffer is the size of the largest write buffer that a pipe keeps for reuse, in bytes.
	maxIdleBuffer = 64 << 10

	// errorWait is how long a pipe waits for the remaining answers after a write error or a refusal.
	errorWait = time.Second
)

var (
	errAnswerTimeout = errors.New("no answer in time")
	errClosed        = errors.New("connection is closing")
)

// pipe publishes over one connection. One goroutine writes the commands that were queued during the last write. Another one matches
// the answers, which come in order.
type pipe struct {
	node *node
	conn *conn
	in   frameReader

	// idleTimeout is the read timeout while no publish is unanswered.
	idleTimeout time.Duration

	// answerTimeout is the read timeout while a publish is unanswered.
	answerTimeout time.Duration

	// failedOver is closed when the pipe has ended, and its publishes have failed or are on another pipe.
	failedOver chan struct{}

	// confirmed is a buffer that confirm reuses. Only the reader touches it.
	confirmed []*publish

	// mu guards the fields below.
	mu sync.Mutex

	// out holds the commands that the writer has not taken yet.
	out commands

	// spare is the buffer of the last write, which out gets next. It may be nil.
	spare []byte

	// pending holds all publishes without an answer, written or not, in their order.
	pending fifo[*publish]

	// written has an entry for each unanswered command that the writer has taken: the number of
	// publishes in it. Those are at the front of pending.
	written fifo[int]

	// wake tells the writer that it has work, or that the pipe has ended.
	wake chan struct{}

	// sleeping is set while the writer waits on wake and has not been signalled.
	sleeping bool

	// canAdd is closed when the callers that wait in add should check again. It is nil if none waits.
	canAdd chan struct{}

	heartbeat *time.Timer

	// hasEpoch is set once the producer's epoch has been queued for the node.
	hasEpoch bool

	// confirming is set while the reader gives results to the program, which may block it.
	confirming bool

	// parked holds the publishes that came while the pipe was closing. The failover passes them to
	// the next one.
	parked []*publish

	// closing is set once the pipe queues no more publishes. It ends after the last answer.
	closing bool

	// rejections holds the commands that the node has refused. After the first, the node answers the
	// rest of that write and closes the connection.
	rejections []rejection

	// broken is the error of a failed write. The pipe does not end at once, because an answer may
	// still explain it.
	broken error

	// err says why the pipe has ended, and is nil until then.
	err error
}

func newPipe(n *node, c *conn, idle, wait time.Duration) *pipe {
	x := &pipe{node: n, conn: c, in: frameReader{in: c.in}, idleTimeout: idle, answerTimeout: wait, wake: make(chan struct{}, 1)}
	x.failedOver = make(chan struct{})
	x.setReadTimeout(idle)
	x.sendHeartbeats(n.producer.config.HeartbeatInterval)
	return x
}

func (x *pipe) setReadTimeout(d time.Duration) { x.conn.socket.setReadTimeout(d) }

// restartTimeout restarts the read timeout, whose length depends on whether answers are outstanding. x.mu is held.
func (x *pipe) restartTimeout() {
	switch {
	case x.broken != nil || len(x.rejections) > 0:
		x.setReadTimeout(errorWait)
	case x.written.len() > 0:
		x.setReadTimeout(x.answerTimeout)
	default:
		x.setReadTimeout(x.idleTimeout)
	}
}

// sendHeartbeats keeps the connection alive. It does not rely on the reader, which may be waiting for the program to take an answer.
func (x *pipe) sendHeartbeats(every time.Duration) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.err == nil && every > 0 {
		x.heartbeat = time.AfterFunc(every, func() {
			x.ping()
			x.sendHeartbeats(every)
		})
	}
}

// add queues a publish on this connection, and waits if its buffer is full. While the connection is closing, the
// publish may be parked for the next one. After an error it is not queued; errClosed means that the connection has
// ended.
func (x *pipe) add(m *publish) error {
	x.mu.Lock()
	for x.mustWait() {
		if x.canAdd == nil {
			x.canAdd = make(chan struct{})
		}
		canAdd := x.canAdd
		x.mu.Unlock()
		select {
		case <-canAdd:
		case <-m.ctx.Done():
			return m.ctx.Err()
		}
		x.mu.Lock()
	}
	defer x.mu.Unlock()
	switch {
	case m.ctx.Err() != nil:
		return m.ctx.Err()
	case x.err != nil:
		return errClosed
	case !x.closing:
		if err := x.checkSupport(m); err != nil {
			return err
		}
		x.queue(m)
	case x.node.producer.isStopped():
		return nsq.ErrStopped
	default:
		x.parked = append(x.parked, m)
	}
	return nil
}

// mustWait reports whether a new publish must block, because the buffer is full or the connection is closing. x.mu is
// held.
func (x *pipe) mustWait() bool {
	switch {
	case x.err != nil:
		return false
	case x.closing && x.confirming: // blocking could deadlock: the reader may wait for this caller to take a result
		return false
	case x.closing:
		return !x.node.producer.isStopped()
	}
	return len(x.out.b) > maxQueuedBytes
}

// queue gives a publish to the writer. x.mu is held.
func (x *pipe) queue(m *publish) {
	x.announceEpoch()
	x.out.add(m)
	x.pending.push(m)
	x.wakeWriter()
}

// isOpen reports whether the pipe takes publishes.
func (x *pipe) isOpen() bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.err == nil && !x.closing
}

// ping queues a NOP, which keeps the connection alive and has no answer.
func (x *pipe) ping() {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.out.joinableTopic = "" // so that the next publish is not merged into the command before the NOP
	x.out.b = append(x.out.b, "NOP\n"...)
	x.wakeWriter()
}

// wakeWriter wakes the writer if it is sleeping. x.mu is held.
func (x *pipe) wakeWriter() {
	if x.sleeping {
		x.sleeping = false
		x.wake <- struct{}{}
	}
}

// wakeCallers wakes those who wait in add. x.mu is held.
func (x *pipe) wakeCallers() {
	if x.canAdd != nil {
		close(x.canAdd)
		x.canAdd = nil
	}
}

// write sends the queued commands, all that have gathered in one write, until the connection ends.
func (x *pipe) write() {
	x.mu.Lock()
	defer x.mu.Unlock()
	for x.err == nil {
		if len(x.out.b) == 0 {
			x.sleeping = true
			x.mu.Unlock()
			<-x.wake
			runtime.Gosched() // lets goroutines that are about to publish join this write
			x.mu.Lock()
			continue
		}
		b := x.takeQueued()
		x.mu.Unlock()
		_, err := x.conn.out.Write(b)
		x.mu.Lock()
		if cap(b) <= maxIdleBuffer {
			x.spare = b[:0]
		}
		if err != nil {
			x.broken, x.closing = err, true
			x.wakeCallers()
			x.setReadTimeout(errorWait) // the reader ends the pipe, after any answers that are still on their way
			return
		}
	}
}

// takeQueued hands the buffered commands to the writer, and counts them as awaiting an answer. x.mu is held.
func (x *pipe) takeQueued() []byte {
	b := x.out.b
	if x.written.len() == 0 && len(x.out.counts) > 0 {
		x.setReadTimeout(x.answerTimeout)
	}
	for _, n := range x.out.counts {
		x.written.push(n)
	}
	x.out = commands{b: x.spare, counts: x.out.counts[:0]}
	x.spare = nil
	x.wakeCallers()
	return b
}

// read handles answers until the pipe ends, and then hands over the unanswered publishes.
func (x *pipe) read() {
	oks := 0
	for {
		kind, data, err := x.in.next()
		switch {
		case err != nil:
			x.endAfterRead(err)
			x.failOver()
			return
		case kind == nsq.FrameTypeError:
			x.confirm(oks, nil)
			x.reject(nsq.ErrProtocol{Reason: string(data)})
			oks = 0
		case kind == nsq.FrameTypeResponse && string(data) == "OK":
			oks++
		case kind == nsq.FrameTypeResponse && bytes.HasPrefix(data, []byte(okWithDuplicates)):
			x.confirm(oks, nil)
			x.confirm(1, data[len(okWithDuplicates):])
			oks = 0
		case kind == nsq.FrameTypeResponse && bytes.HasPrefix(data, []byte(cancelResponse)):
			x.confirm(oks, nil)
			x.confirmCancel(Cancellation(data[len(cancelResponse):]))
			oks = 0
		case kind == nsq.FrameTypeResponse && string(data) == "_heartbeat_":
			x.ping()
			x.mu.Lock()
			if x.written.len() == 0 {
				x.setReadTimeout(x.idleTimeout)
			}
			x.mu.Unlock()
		}
		if oks > 0 && !x.in.hasFrame() {
			x.confirm(oks, nil)
			oks = 0
		}
	}
}

// endAfterRead closes the connection after a failed read, and records the most informative cause.
func (x *pipe) endAfterRead(err error) {
	x.mu.Lock()
	switch {
	case len(x.rejections) > 0:
		x.written = fifo[int]{} // the node has not executed the commands that it leaves unanswered
	case x.broken != nil:
		err = x.broken
	case errors.Is(err, os.ErrDeadlineExceeded) && x.written.len() > 0:
		err = fmt.Errorf("%w (%v)", errAnswerTimeout, x.answerTimeout)
	}
	x.mu.Unlock()
	if errors.Is(err, errAnswerTimeout) {
		x.node.noteTimeout(err) // first, or the callers that wait for room would dial it again
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	x.end(err)
}

// confirm reports success for the publishes of the n oldest unanswered commands. duplicates is nil, or has a digit for
// each message that says whether dedupe left it out.
func (x *pipe) confirm(n int, duplicates []byte) {
	if n == 0 {
		return
	}
	x.mu.Lock()
	x.confirmed = x.popCommands(x.confirmed[:0], n)
	x.confirming = true
	if x.closing {
		x.wakeCallers()
	}
	x.mu.Unlock()
	x.node.resetBackoff()
	if duplicates != nil {
		reportDuplicates(x.confirmed, duplicates)
	}
	x.node.producer.confirm(x.confirmed)
	x.mu.Lock()
	x.confirming = false
	x.restartTimeout() // only now: the program may have been slow to take the answers
	x.endIfDone()
	x.mu.Unlock()
	clear(x.confirmed)
}

// popCommands removes up to n of the oldest written commands, and appends their publishes to list. x.mu is held.
func (x *pipe) popCommands(list []*publish, n int) []*publish {
	for range min(n, x.written.len()) {
		for range x.written.pop() {
			list = append(list, x.pending.pop())
		}
	}
	return list
}

// rejection is a command that was answered with an error.
type rejection struct {
	publishes []*publish
	answer    nsq.ErrProtocol
}

// reject notes an error as the answer to the next command, and closes the pipe. Later commands may still get an OK.
func (x *pipe) reject(err nsq.ErrProtocol) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.written.len() == 0 { // no command awaits an answer, so the error is about the connection
		x.end(fmt.Errorf("hung up: %v", err)) //nolint:errorlint // no publish was refused
		return
	}
	list := x.popCommands(nil, 1)
	for _, m := range list {
		sentAsMPUB := len(list) > 1 || m.command == mpub
		untouched := notTried(err.Reason) || (!sentAsMPUB && refusedUntouched(err.Reason))
		if retriable(err) && !untouched {
			m.unconfirmed = true // a full disk may have taken it for some channels, and replicas may commit it later
		}
	}
	x.rejections = append(x.rejections, rejection{list, err})
	x.closing = true
	x.restartTimeout()
	x.endIfDone()
}

// close ends the pipe after the last answer.
func (x *pipe) close() {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.closing = true
	x.wakeCallers()
	x.endIfDone()
}

// endIfDone ends a closing pipe once all publishes are answered. x.mu is held.
func (x *pipe) endIfDone() {
	if x.closing && x.pending.len() == 0 {
		x.end(errClosed)
	}
}

// end closes the connection, which stops the reader and the writer. The lock is held.
func (x *pipe) end(err error) {
	if x.err != nil {
		return
	}
	x.err = err
	stopTimer(&x.heartbeat)
	_ = x.conn.socket.Close()
	x.wakeWriter()
	x.wakeCallers()
}

// unanswered returns the publishes that an ended connection leaves without an answer, and marks those that were written
// as possibly stored. parked are the publishes that came while it was closing.
func (x *pipe) unanswered() (list, parked []*publish, err error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	list = x.popCommands(nil, x.written.len())
	for _, m := range list {
		m.unconfirmed = true
	}
	for x.pending.len() > 0 {
		list = append(list, x.pending.pop())
	}
	return list, x.parked, x.err
}

// fifo is a queue.
type fifo[T any] struct {
	items []T

	// head is the index of the first item. The slots before it are free.
	head int
}

func (f *fifo[T]) len() int { return len(f.items) - f.head }

func (f *fifo[T]) first() T { return f.items[f.head] }

// push appends an item. It first moves the others to the front if most slots are free.
func (f *fifo[T]) push(x T) {
	if f.head > 64 && f.head > len(f.items)/2 {
		n := copy(f.items, f.items[f.head:])
		clear(f.items[n:])
		f.items, f.head = f.items[:n], 0
	}
	f.items = append(f.items, x)
}

func (f *fifo[T]) pop() T {
	var none T
	x := f.items[f.head]
	f.items[f.head] = none
	if f.head++; f.head == len(f.items) {
		f.items, f.head = f.items[:0], 0
	}
	return x
}
