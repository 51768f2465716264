package nsqd

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"time"
	"unsafe"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
	"github.com/nsqmesh/nsqmesh/node/internal/membudget"
)

const (
	// maxLine is the longest command line with its end.
	maxLine = 16 << 10
	// sharedBuffer is the read size for plain connections. maxLine would be enough; four times that saves a pipelining publisher a quarter
	// of the system calls.
	sharedBuffer = 64 << 10
	// ownBuffer is the size for connections that must keep their buffer while they wait. A longer body that has not arrived as a
	// whole is read into its own allocation.
	ownBuffer = 16 << 10
	// layerReadSize is the read size under TLS and compressions, which ask for one command at a time.
	layerReadSize = 8 << 10

	// maxEmptyReads is how many reads in a row may return nothing, as a decompressor's can.
	maxEmptyReads = 1000
)

// reader reads command lines and bodies. Only the connection's own goroutine uses it.
type reader struct {
	conn net.Conn

	// socket waits for input without a buffer. It is nil unless conn is a TCP or Unix socket.
	socket *waiter

	// src yields the protocol's bytes. It is a bareReader, or TLS or a decompressor on top of one.
	src io.Reader

	// layered is set once TLS or compression is in use. The reader then keeps a buffer of its own.
	layered bool

	// owner is called before the read buffer is overwritten and before the reader waits, so that it
	// can execute the commands that it has gathered.
	owner *conn

	// failed is the error of a command that the owner has executed during a read. It is kept here
	// because a layer may hide it, and all further reads return it.
	failed error

	// received counts the bytes from conn since publishes were last stored, for the group commit.
	received int

	// filled counts the bytes from src since the last beforeRefill, which limits how much input may
	// wait for a shared write.
	filled int

	buf *buffer // nil while the connection is idle

	// unread is the part of buf that has arrived and is not consumed yet.
	unread []byte

	upload upload

	// pace decides whether the next read waits for many commands at once.
	pace coalescer

	// coalescing is set while the socket has a short deadline and a raised low-water mark
	// (SO_RCVLOWAT), to wait for many commands at once.
	coalescing bool

	// deadline is the connection's real read deadline, which stopCoalescing restores. Zero is none.
	deadline time.Time

	// timeout is how long the next command may take to arrive as a whole. 0 is no limit.
	timeout time.Duration

	// renewed is when the timeout was last restarted.
	renewed time.Time

	// gotCommand is set if a command line has arrived since the last prepareRead. Only that restarts
	// the timeout, so a trickle of bytes does not keep a connection open.
	gotCommand bool
}

// init prepares the reader. Only a socket can wait for input without a buffer, so any other connection gets its own.
func (r *reader) init(owner *conn) {
	*r = reader{conn: owner.raw, socket: newWaiter(owner.raw), src: bareReader{r}, owner: owner}
	if r.socket == nil {
		r.buf = &buffer{make([]byte, ownBuffer)}
	}
}

// bareReader reads from the connection, below any layer.
type bareReader struct{ *reader }

// Read reads from the connection, below TLS and compression. Pending commands may be executed first; if one of them
// fails, so do all further reads.
func (r bareReader) Read(b []byte) (int, error) {
	if r.failed == nil {
		r.failed = r.prepareRead()
	}
	if r.failed != nil {
		return 0, r.failed
	}
	r.stopCoalescing()
	n, err := r.conn.Read(b)
	for n == 0 && r.excusesSilence(err) {
		n, err = r.conn.Read(b)
	}
	r.received += n
	if r.layered && r.upload.isArriving() {
		r.upload.counted.Received(n)
	}
	return n, err
}

// buffer is a read buffer. Connections share them through a pool, so that an idle one owns none.
type buffer struct{ b []byte }

var buffers = sync.Pool{New: func() any { return &buffer{make([]byte, sharedBuffer)} }}

// line returns the next command line without its end. It is valid until more is read.
func (r *reader) line() ([]byte, error) {
	for {
		i := bytes.IndexByte(r.unread, '\n')
		if i >= maxLine || (i < 0 && len(r.unread) >= maxLine) {
			return nil, errLineTooLong
		}
		if i >= 0 {
			line := r.unread[:i]
			r.unread = r.unread[i+1:]
			r.gotCommand = true
			r.pace.commands++
			if i > 0 && line[i-1] == '\r' {
				line = line[:i-1]
			}
			return line, nil
		}
		if err := r.fill(); err != nil {
			return nil, err
		}
	}
}

// next returns the next n bytes. If own is true they belong to the caller and are never overwritten; otherwise they are valid until the
// next read.
func (r *reader) next(n int) (b []byte, own bool, err error) {
	for len(r.unread) < n {
		if n > ownBuffer {
			b, err = r.readLong(n)
			return b, true, err
		}
		if err := r.fill(); err != nil {
			return nil, false, err
		}
	}
	b, r.unread = r.unread[:n], r.unread[n:]
	return b, false, nil
}

// skip discards the next n bytes.
func (r *reader) skip(n int) error {
	for len(r.unread) < n {
		n, r.unread = n-len(r.unread), nil
		if err := r.fill(); err != nil {
			return err
		}
	}
	r.unread = r.unread[n:]
	return nil
}

// readLong reads n bytes into their own allocation. Beyond a small size it takes memory only as they arrive, because n is
// untrusted.
func (r *reader) readLong(n int) ([]byte, error) {
	if err := r.prepareRefill(); err != nil {
		return nil, err
	}
	head := r.unread
	r.unread = nil
	if n <= membudget.SmallBody {
		b := make([]byte, n)
		_, err := io.ReadFull(r, b[copy(b, head):])
		return b, err
	}
	b, err := membudget.ReadAll(head, r, int64(n))
	if len(b) < n {
		return nil, cmp.Or(err, io.ErrUnexpectedEOF)
	}
	return b, nil
}

// fill waits for more input and appends it to r.unread. Slices that line and next have returned from
// the read buffer become invalid.
func (r *reader) fill() error {
	if err := r.prepareRefill(); err != nil {
		return err
	}
	if len(r.unread) == 0 && r.sharesBuffer() {
		return r.wait()
	}
	kept := copy(r.buf.b, r.unread)
	n, err := r.Read(r.buf.b[kept:])
	r.unread = r.buf.b[:kept+n]
	return err
}

// prepareRefill lets the connection save the commands that point into the read buffer, before that is overwritten.
func (r *reader) prepareRefill() error {
	bytes := r.filled
	r.filled = 0
	return r.owner.beforeRefill(bytes)
}

// sharesBuffer reports whether the reader can wait without a buffer.
func (r *reader) sharesBuffer() bool { return r.socket != nil && !r.layered }

// wait returns the read buffer to the pool, waits for input, and reads it into another pooled
// buffer. If the coalescer advises it, it first waits briefly for many bytes at once.
func (r *reader) wait() (err error) {
	if err := r.awaitMemory(); err != nil {
		return err
	}
	if err := r.prepareRead(); err != nil {
		return err
	}
	if r.buf != nil {
		invariants.Poison(r.buf.b)
		buffers.Put(r.buf)
	}
	lowWater := 0
	if r.socket.coalesces {
		lowWater = r.pace.next(time.Now)
	}
	if lowWater > 0 {
		r.coalescing = true
		r.conn.SetReadDeadline(time.Now().Add(coalesceTime))
		r.buf, r.pace.bytes, err = r.socket.wait(lowWater)
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		r.pace.timedOut, lowWater = true, 0
	}
	if lowWater == 0 {
		r.stopCoalescing()
		r.buf, r.pace.bytes, err = r.socket.wait(0)
	}
	for err != nil && r.excusesSilence(err) {
		r.buf, r.pace.bytes, err = r.socket.wait(0)
	}
	if err == nil {
		r.unread = r.buf.b[:r.pace.bytes]
		r.received += len(r.unread)
		r.filled += len(r.unread)
		r.upload.arrived += int64(len(r.unread))
	}
	return err
}

// await waits until the socket holds the given number of bytes, or for limit at most, and returns
// how many it holds. It reads none.
func (r *reader) await(bytes int, limit time.Duration) int {
	r.coalescing = true
	r.conn.SetReadDeadline(time.Now().Add(limit))
	r.socket.await(bytes)
	r.stopCoalescing()
	return r.socket.arrived()
}

// canCoalesce reports whether the kernel can delay a read until many commands have arrived.
func (r *reader) canCoalesce() bool { return r.sharesBuffer() && r.socket.coalesces }

// stopCoalescing restores the socket's real deadline and makes any input end a wait. It must precede
// each read that should not wait for many commands. It is not called between two reads that do, so
// that commands which arrive meanwhile cause no wake-up.
func (r *reader) stopCoalescing() {
	if r.coalescing {
		r.coalescing = false
		r.socket.wakeForAnyInput()
		r.conn.SetReadDeadline(r.deadline)
	}
}

func (r *reader) setDeadline(t time.Time) {
	r.deadline = t
	r.conn.SetReadDeadline(t)
}

// prepareRead precedes each read from the connection. It lets pending commands be executed, and restarts the timeout if
// a command has arrived since. Setting the deadline for every command would be a tenth of the cost of a message, so the
// timeout may fire slightly late.
func (r *reader) prepareRead() error {
	if err := r.owner.beforeRead(); err != nil {
		return err
	}
	if r.timeout <= 0 || !r.gotCommand {
		return nil
	}
	r.gotCommand = false
	slack := r.timeout / 128
	if now := time.Now(); now.Sub(r.renewed) >= slack {
		r.renewed = now
		r.setDeadline(now.Add(r.timeout + slack))
	}
	return nil
}

// excusesSilence reports whether a read has timed out although the consumer may only be busy with
// the messages of its other connections. If so, it extends the deadline by a heartbeat interval.
// Only messages delivered before the original timeout count, so the extensions come to an end.
func (r *reader) excusesSilence(err error) bool {
	sub := r.owner.consumer.sub
	if sub == nil || r.timeout <= 0 || !errors.Is(err, os.ErrDeadlineExceeded) {
		return false
	}
	overdue := time.Since(r.renewed) - r.timeout
	if overdue < 0 || !sub.MayBeBlocked(overdue) {
		return false
	}
	r.setDeadline(time.Now().Add(r.timeout / 2))
	return true
}

// setTimeout changes the timeout, and makes the next prepareRead start it afresh.
func (r *reader) setTimeout(d time.Duration) {
	r.timeout, r.renewed, r.gotCommand = d, time.Time{}, true
	r.setDeadline(time.Time{})
}

// Read reads at least one byte, through TLS or compression if the client uses them. Before those read the socket, the
// gathered commands are executed, which may set r.failed.
func (r *reader) Read(b []byte) (int, error) {
	if err := r.awaitMemory(); err != nil {
		return 0, err
	}
	for range maxEmptyReads {
		n, err := r.src.Read(b)
		if r.failed != nil { // no command may follow a failed one, even if it is already decoded
			return 0, r.failed
		}
		if n > 0 {
			r.filled += n
			r.upload.arrived += int64(n)
			return n, nil
		}
		if err != nil { // TLS may end without a read of the socket, and the client may still wait for answers
			return 0, cmp.Or(r.owner.flush(), err)
		}
	}
	return 0, io.ErrNoProgress
}

// prepareForLayer prepares for reading through TLS or compression, and returns the input that is already buffered. From
// then on the connection keeps its buffer while it waits, because only that layer knows when there is input.
func (r *reader) prepareForLayer() (early []byte) {
	early, r.unread = bytes.Clone(r.unread), nil
	if r.sharesBuffer() {
		r.stopCoalescing()
		if r.buf != nil {
			buffers.Put(r.buf)
		}
		r.buf = &buffer{make([]byte, ownBuffer)}
	}
	if !r.layered {
		r.src, r.layered = bufio.NewReaderSize(r.src, layerReadSize), true
	}
	return early
}

// immutable converts b, which must not be modified afterwards, to a string without copying. A message's body is a string because all
// channels and consumers share it; a body that was read into its own allocation needs no copy for that.
func immutable(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }

// bytesOf lets a string be written to the network without a copy. The result must not be changed.
func bytesOf(s string) []byte { return unsafe.Slice(unsafe.StringData(s), len(s)) }

// coalescer decides when a connection waits for many commands at once.
//
// go-nsq writes each PUB and each FIN to its socket by itself. Being woken for every one of them costs a node several times as much
// as executing it, and the client pays for the wake-up too. So while a client streams commands that nobody is waiting for, the
// kernel is asked to wake the connection only when many have come (SO_RCVLOWAT), or after coalesceTime.
//
// A client stops sending when too many answers are outstanding. The largest read shows how much it sends without answers, and waits are
// for half of that, so that the client never stalls. Once per period a wait is for more, to find out whether that limit has changed.
type coalescer struct {
	// useful is how many commands may pile up before the next read without delaying any message.
	// mayWaitFor sets it, for one read.
	useful int

	// asked is how many commands the last read has waited for, or 0 if it took any input.
	asked int

	// commands is how many command lines the last read has brought.
	commands int

	// bytes is the size of the last read.
	bytes int

	// timedOut is set if the last read has waited for coalesceTime without getting all that it asked
	// for.
	timedOut bool

	// stalledAt is how many commands the read before the last has brought if it timed out, and
	// otherwise 0. A second timeout at that count shows how many the client sends without an answer.
	stalledAt int

	// window estimates how many commands the client sends without an answer. It is the most that one
	// read of this period has brought.
	window int

	// until is the end of the period, after which window is measured afresh.
	until time.Time
}

const (
	// coalesceTime is the longest wait for many commands. A longer one delays the answers to a client
	// that has stopped sending, and a shorter one gathers too few.
	coalesceTime = 2 * time.Millisecond

	// coalescePeriod is how often a wait probes the client's window. A client loses less than 1 % of
	// its time to probes that it cannot fill. A longer period notices a wider window later.
	coalescePeriod = 500 * time.Millisecond

	// maxCoalesced is the most commands that a read waits for. More would delay the first of them,
	// and fewer would cost wake-ups.
	maxCoalesced = 64

	// minCoalesced is the fewest commands that are worth a wait. Fewer save little, and slow down a
	// client whose answers take a while to reach it.
	minCoalesced = 8
)

// streams reports whether the client sends commands without waiting for the answers to earlier ones.
func (c *coalescer) streams() bool { return c.commands > 1 || c.window > 1 }

// next returns for how many bytes the next read should wait, so that one wake-up brings many commands, or 0 for no
// wait. It estimates that from the last read, and resets the counters.
func (c *coalescer) next(now func() time.Time) (bytes int) {
	n := 0
	if c.useful >= minCoalesced && c.commands > 0 && c.streams() {
		n = min(c.allowed(now()), c.useful, maxCoalesced)
	}
	clientBatches := c.commands >= 2*max(c.asked, minCoalesced) // far more arrived than the read waited for
	if n < minCoalesced || clientBatches {
		n = 0
	} else {
		bytes = min(n*c.bytes/c.commands, sharedBuffer/2)
	}
	if c.stalledAt = 0; c.timedOut {
		c.stalledAt = c.commands
	}
	c.useful, c.asked, c.commands, c.timedOut = 0, n, 0, false
	return bytes
}

// allowed returns for how many commands a read may wait without stalling the client: half of the most that it has
// lately sent at once. At the start of each period it tries the maximum, to measure that again.
func (c *coalescer) allowed(now time.Time) int {
	switch {
	case now.After(c.until):
		if c.window = 0; c.streams() {
			c.until = now.Add(coalescePeriod)
			return maxCoalesced
		}
	case c.timedOut && c.commands == c.stalledAt: // two waits timed out at this count, so it is the client's new limit
		c.window = c.commands
	default:
		c.window = max(c.window, c.commands)
	}
	return c.window / 2
}

// mayWaitFor allows the next read to wait briefly until that many commands have arrived, which saves wake-ups.
func (r *reader) mayWaitFor(commands int) { r.pace.useful = commands }
