package nsqd

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/proxyheader"
	"github.com/nsqmesh/nsqmesh/node/access"
	"github.com/nsqmesh/nsqmesh/node/internal/fence"
	"github.com/nsqmesh/nsqmesh/node/internal/groupcommit"
	"github.com/nsqmesh/nsqmesh/node/internal/membudget"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

const magicV2 = "  V2"

// The states of a connection, by the numbers that /stats shows.
const (
	stateInit       = 0
	stateSubscribed = 3
	stateClosing    = 4
)

// conn is one client's connection. Only its own goroutine uses the unguarded fields.
type conn struct {
	server *Server

	// raw is the connection as it was accepted, below TLS and compression.
	raw net.Conn

	// state is stateInit, stateSubscribed or stateClosing. It is atomic because /stats reads it.
	state atomic.Int32

	// owesAnswers makes Server.Close wait. It is set while publishes or cancels are being stored.
	// After a failure it stays set until the client has had time to read the error.
	owesAnswers atomic.Bool

	in       reader
	out      writer
	consumer consumer

	// work holds the gathered commands and unsent answers. It comes from a pool, and is nil while the
	// connection is idle.
	work *work

	// to is the topic of the current or last publish, which saves a lookup if the next has the same.
	to *destination

	// negotiated holds the settings agreed in IDENTIFY, and the server's defaults before that.
	negotiated connSettings

	// epoch is the producer id and number from the client's last EPOCH, or zero. Publishes and
	// cancels carry it, so that a topic with replace can refuse them once the producer has begun a
	// later epoch.
	epoch fence.Epoch

	// inCommand is set while a command is being read or handled, so that a wait for its body does not
	// return work to the pool.
	inCommand bool

	// groupCommit decides how long durable publishes wait for more that can share their write.
	groupCommit groupcommit.Conn

	tls *tls.Conn // nil without TLS

	// needsLogin is set until the client has logged in, if it must. Nothing large is kept for it
	// meanwhile. It is atomic because the writes of heartbeats read it.
	needsLogin atomic.Bool

	// hasNegotiated is set once the client has asked for the node's features, as libraries do and
	// simple probes of the port do not.
	hasNegotiated bool

	// credentials are kept from AUTH, to ask for the client's permissions again when they expire.
	credentials *access.Credentials

	// auth is the client's identity and permissions. It is nil until AUTH has succeeded.
	auth *access.Principal

	// connSlot is the connection's place in its user's limit of connections, from AUTH to the end.
	connSlot access.Seat

	// subscriber is the principal whose right to the channel was last checked. RecheckConsumers
	// checks again when it expires. It is nil without AUTH, before SUB, and during a check.
	subscriber atomic.Pointer[access.Principal]

	// mu guards the fields below, and consumer.sub. Only the connection's goroutine writes them, so
	// it reads them without the lock.
	mu sync.Mutex

	// info is what /stats shows of the client, except for the state and the counters, which stats
	// adds.
	info ClientStats

	// published has the topics that the connection has opened for publishing, by name.
	published map[string]*destination
}

func newConn(s *Server, raw net.Conn) *conn {
	c := &conn{
		server: s, raw: raw,
		out:        writer{conn: raw},
		negotiated: defaultSettings(&s.o),
	}
	c.updateNeedsLogin()
	c.in.init(c)
	c.out.dst = writerFor(raw, c.in.socket)
	c.consumer.out, c.consumer.socket, c.consumer.lastRun = &c.out, c.in.socket, time.Now()
	c.consumer.pool = &c.server.deliveries
	host, _, _ := net.SplitHostPort(raw.RemoteAddr().String()) // empty for Unix sockets
	c.info = ClientStats{Client: api.Client{
		ClientID: host, Hostname: host, Version: "V2", RemoteAddress: raw.RemoteAddr().String(), Connected: time.Now().Unix(),
	}}
	return c
}

// Serve executes commands until the connection ends. All functions between here and the wait for input keep their stack frames small, so
// that idle connections need no bigger stack.
func (c *conn) Serve() {
	c.server.o.Log.Debug("client connected", "client", c.raw.RemoteAddr())
	err := c.commandLoop()
	c.in.upload.end()
	// The gathered commands precede whatever has ended the loop, so their error comes first.
	if pending := c.executeGathered(); pending != nil {
		err = pending
	}
	c.endLinger()
	c.connSlot.Leave()
	c.out.setHeartbeat(0)
	c.consumer.end()
	if c.endedByStop(err) {
		_ = c.flush() // the commands before the interrupted one still get their answers
	} else {
		c.server.reportRefusal(err)
		c.reportLockout(err)
		c.sendFinalError(err)
	}
	c.raw.Close()
	c.owesAnswers.Store(false)
	c.consumer.delivering.Wait()
	c.logEnd(err)
}

// endedByStop reports whether a command failed only because the server stops, which says nothing about the command.
func (c *conn) endedByStop(err error) bool {
	return c.server.tcp.Context().Err() != nil &&
		(errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, context.Canceled))
}

func (c *conn) logEnd(err error) {
	log := c.server.o.Log.With("client", c.raw.RemoteAddr())
	f, refused := errors.AsType[*failure](err)
	if refused && !f.isAccessDenial() && !errors.Is(f, errOtherProtocol) { // those two are logged already, with a rate limit
		log.Info("client refused", "err", f, "cause", f.err)
	}
	log.Debug("client disconnected", "err", err)
}

// commandLoop reads and executes commands until there are no more, or one is fatal.
func (c *conn) commandLoop() error {
	c.in.setDeadline(time.Now().Add(c.server.o.ClientTimeout))
	magic, _, err := c.in.next(len(magicV2))
	if err != nil {
		return err
	}
	if string(magic) != magicV2 {
		if c.server.proxies.CheckPort(c.server.o.Log, c.raw, proxyheader.NsqdTCP, string(magic)+string(c.in.unread)) {
			return fail(badProtocol, "").because(errOtherProtocol)
		}
		return fail(badProtocol, "").because(fmt.Errorf("bad protocol magic %+q", magic))
	}
	c.setHeartbeat()
	for {
		c.inCommand = false
		line, err := c.in.line()
		if err != nil {
			return err
		}
		c.inCommand = true
		if err := c.handleCommand(line); err != nil {
			return err
		}
	}
}

// setHeartbeat applies the negotiated interval to heartbeats and the read timeout.
func (c *conn) setHeartbeat() {
	c.in.setTimeout(2 * c.negotiated.heartbeat)
	c.out.setHeartbeat(c.negotiated.heartbeat)
}

// handleCommand executes one command. Publishes, cancels and FIN, REQ, TOUCH are gathered as long as the same command follows.
//
// Every single space of a line separates two words, so two spaces in a row have an empty one between them. A missing parameter is nil.
func (c *conn) handleCommand(line []byte) error {
	if c.work == nil {
		c.work = workPool.Get().(*work)
	}
	// Most lines of a consumer are one more FIN, and splitting them into words was a sixth of its cost.
	if w := c.work; w.kind == fin && len(w.ids) > 0 && len(line) == len("FIN ")+idLength && string(line[:4]) == "FIN " {
		if id, valid := message.ParseID(line[4:]); valid {
			w.ids = append(w.ids, id)
			return nil
		}
	}
	verb, rest := cutWord(line)
	first, rest := cutWord(rest)
	second, rest := cutWord(rest)
	if c.server.o.TLSRequired && c.tls == nil && string(verb) != "IDENTIFY" {
		return demandTLS(verb, first, second)
	}
	k := other
	switch string(verb) {
	case "PUB":
		k = pub
	case "DPUB":
		k = dpub
	case "MPUB":
		k = mpub
	case "FIN":
		k = fin
	case "REQ":
		if k = req; string(rest) == "unhandled" { // a stock nsqd ignores the word
			k = unhandled
		}
	case "TOUCH":
		k = touch
	case "CANCEL":
		if c.negotiated.cancels {
			k = cancel
		}
	}
	if c.work.kind == cancel && k != cancel {
		// Cancels between publishes cost a write each, so their answers must not wait for the end of the input.
		if err := c.flush(); err != nil {
			return err
		}
	}
	if k != c.work.kind && !(k.publishes() && c.mayGatherMore()) {
		if err := c.executeGathered(); err != nil {
			return err
		}
	}
	switch k {
	case pub, dpub, mpub:
		if err := c.publish(k, first, second); err != nil {
			c.work.pieces = nil // the connection lives on while the client reads the error
			return c.markPublish(err)
		}
		c.in.upload.handOver(c.work)
		return nil
	case fin, req, unhandled, touch:
		return c.gatherResponse(k, first, second, rest)
	case cancel:
		return c.gatherCancel(string(first), string(second) == "interrupt")
	}
	switch string(verb) {
	case "NOP":
		return nil
	case "RDY":
		return c.ready(first)
	case "SUB":
		return c.subscribe(first, second)
	case "CLS":
		return c.startClose()
	case "IDENTIFY":
		return c.identify()
	case "AUTH":
		return c.authenticate(first)
	case "EPOCH":
		if c.negotiated.epochs {
			return c.setEpoch(first, second)
		}
	case "FIELDS":
		if c.negotiated.fields {
			return c.reportFields(string(first))
		}
	}
	return fail(invalid, "invalid command %s", verb)
}

// cutWord splits line at its first space; rest is nil if there is none. It replaces bytes.Cut, whose
// search for a separator of any length was a tenth of the instructions for a PUB.
func cutWord(line []byte) (word, rest []byte) {
	for i, b := range line {
		if b == ' ' {
			return line[:i], line[i+1:]
		}
	}
	return line, nil
}

// work holds the state of a connection while it has input: the gathered commands, which are publishes or of one kind, and unsent answers. Nothing stays
// gathered while the reader waits.
type work struct {
	// kind is that of the last gathered command, or other if none is gathered.
	kind kind

	// answers holds the encoded frames that the next flush sends, in the order of their commands.
	answers []byte

	// lingering counts the bytes of input whose commands have been put off to share a write with
	// later ones. It is this connection's part of Server.lingering.
	lingering int

	// commands lists the gathered publishes in the order in which they must be answered.
	commands []command

	// batches[:inUse] hold the messages of those commands, with one batch for each topic. The other
	// batches are empty, and kept for their buffers.
	batches []*batch
	inUse   int

	// puts runs the batches of one write, or the cancels, at the same time and waits for them.
	puts queue.PutGroup

	// borrowed lists the bodies that still lie in the read buffer. copyBodies must run before that
	// buffer is overwritten.
	borrowed []borrowed

	// pieces collects the messages of an MPUB that arrives over several reads. They join their batch
	// only when all are there and valid.
	pieces []message.Message

	// uploads count the large bodies among the gathered publishes.
	uploads []*membudget.Upload

	// ids names the messages of the gathered FINs, REQs or TOUCHes.
	ids []message.ID

	// delays has the delay for each of ids if the kind is req, and is otherwise empty.
	delays []time.Duration

	cancels []cancellation
}

// kind is a command that is gathered, or other.
type kind byte

const (
	other kind = iota
	pub
	dpub
	mpub
	fin
	req
	unhandled // a REQ that does not count as an attempt
	touch
	cancel
)

func (k kind) publishes() bool { return k == pub || k == dpub || k == mpub }

// kinds gives each kind its verb, and the error code with which it fails.
var kinds = [...]struct {
	verb   string
	failed code
}{
	pub:       {"PUB", pubFailed},
	dpub:      {"DPUB", dpubFailed},
	mpub:      {"MPUB", mpubFailed},
	fin:       {"FIN", finFailed},
	req:       {"REQ", reqFailed},
	unhandled: {"REQ", reqFailed},
	touch:     {"TOUCH", touchFailed},
}

// maxPooledMessages is the largest batch that returns to the pool, in messages. An unusually big MPUB makes larger ones.
const maxPooledMessages = 8 << 10

var workPool = sync.Pool{New: func() any { return new(work) }}

// recycle returns w to its pool, unless its buffers have grown unusually large.
func (w *work) recycle() {
	if cap(w.answers) <= 16*maxPooledMessages && cap(w.borrowed) <= maxPooledMessages && cap(w.pieces) <= maxPooledMessages {
		workPool.Put(w)
	}
}

// flush executes the gathered commands and sends all answers.
func (c *conn) flush() error {
	if c.work == nil {
		return nil
	}
	err := c.executeGathered()
	c.endLinger()
	if err != nil || len(c.work.answers) == 0 {
		return err
	}
	c.out.Lock()
	defer c.out.Unlock()
	err = c.out.write(c.work.answers, true)
	c.work.answers = c.work.answers[:0]
	return err
}

// executeGathered executes the commands that were read and put off to run as a batch. It queues
// their answers in work.answers, for flush to send.
func (c *conn) executeGathered() (err error) {
	w := c.work
	if w == nil || w.kind == other {
		return nil
	}
	switch {
	case w.kind.publishes():
		c.owesAnswers.Store(true)
		err = c.put()
		c.owesAnswers.Store(err != nil) // Server.Close then waits until the client has had time to read the error
		w.dropPublishes()
	case w.kind == cancel:
		c.owesAnswers.Store(true)
		err = c.cancelGathered()
		c.owesAnswers.Store(err != nil)
	default:
		err = c.applyResponses()
		w.ids, w.delays = w.ids[:0], w.delays[:0]
	}
	w.kind = other
	return err
}

// discardTime and discardBytes limit how long and how much input of a refused client is read and discarded.
const (
	discardTime  = time.Second
	discardBytes = 8 << 20
)

// halfCloser is a connection that can end its output and go on reading.
type halfCloser interface{ CloseWrite() error }

var (
	_ halfCloser = (*net.TCPConn)(nil)
	_ halfCloser = (*net.UnixConn)(nil)
)

// sendFinalError sends the client the error that ends the connection, and gives it time to read it: closing a socket with unread input would
// reset the connection and could destroy the frame in transit.
func (c *conn) sendFinalError(err error) {
	f, refused := errors.AsType[*failure](err)
	if !refused && !errors.Is(err, errLineTooLong) && !errors.Is(err, errDismissed) {
		return
	}
	var frames []byte
	if c.work != nil {
		frames = c.work.answers
	}
	if refused && !f.answered {
		frames = appendFrame(frames, frameError, f.Error())
	}
	c.in.stopCoalescing()
	c.raw.SetDeadline(time.Now().Add(discardTime)) // the deadline from the last heartbeat may have passed
	c.out.Lock()
	err = c.out.write(frames, true)
	c.out.closed = true
	if c.tls != nil && err == nil {
		_ = c.tls.CloseWrite()
		_ = c.tls.NetConn().(*belowTLS).records.Flush()
	}
	c.out.Unlock()
	if half, ok := c.raw.(halfCloser); ok && err == nil && half.CloseWrite() == nil {
		_, _ = io.CopyN(io.Discard, c.raw, discardBytes)
	}
}

// parseNumber reads decimal digits as stock does: no digits are 0, and what does not fit in 64 bits wraps around.
func parseNumber(digits []byte) (int64, bool) {
	var n uint64
	for _, c := range digits {
		if c < '0' || c > '9' {
			return 0, false
		}
		n = n*10 + uint64(c-'0')
	}
	return int64(n), true
}
