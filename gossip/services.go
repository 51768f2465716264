package gossip

import (
	"context"
	"encoding/binary"
	"fmt"
	"net"
	"sync"
	"time"
)

// services answers the calls of other members and hands out the streams that they open.
type services struct {
	*node
	replicator *replicator

	// serving is a semaphore for the handlers that run for other members.
	serving chan struct{}

	// handlers maps each kind of call to its Handler.
	handlers sync.Map

	// purposes maps each purpose to its *streamListener.
	purposes sync.Map
}

// Handle makes f answer calls of that kind.
func (sv *services) Handle(kind string, f func(ctx context.Context, from string, body []byte) ([]byte, error)) {
	sv.handlers.Store(kind, Handler(f))
}

func (sv *services) handler(kind string) Handler {
	f, _ := sv.handlers.Load(kind)
	h, _ := f.(Handler)
	return h
}

// Call asks a member, over its link or one that is made for it, and returns the answer of its handler.
func (m *Mesh) Call(ctx context.Context, id, kind string, body []byte) ([]byte, error) {
	if id == m.cfg.ID {
		f := m.handler(kind)
		if f == nil {
			return nil, ErrNoHandler
		}
		return f(ctx, id, body)
	}
	l, err := m.linkTo(ctx, id)
	if err != nil {
		return nil, fmt.Errorf("call %s: %w", kind, err)
	}
	defer l.use()()
	answer, err := l.call(ctx, kind, body)
	if err != nil {
		return nil, fmt.Errorf("call %s: %w", kind, err)
	}
	return answer, nil
}

// handleRequest starts a handler, or answers "busy" if too many are running.
func (sv *services) handleRequest(l *link, payload []byte) error {
	req, err := decodeRequest(payload)
	if err != nil {
		return err
	}
	f := sv.handler(req.kind)
	if f == nil && req.kind != kindPull { // serve answers a pull without a handler
		l.offer(l.responseFrame(req.id, answerUnknown, nil))
		return nil
	}
	if !l.membership.group.startIn(sv.serving, func() { sv.serve(l, req, f) }) {
		sv.stats.refusedCalls.Add(1)
		l.offer(l.responseFrame(req.id, answerBusy, nil))
	}
	return nil
}

// serve answers a request with what its handler returns, or a pull with chunks of the state.
func (sv *services) serve(l *link, req request, f Handler) {
	ctx, cancel := context.WithTimeout(l.ctx, min(req.timeout, callTimeout))
	defer cancel()
	l.calls.serving.Store(req.id, cancel)
	defer l.calls.serving.Delete(req.id)
	if req.kind != kindHash && req.kind != kindHeard { // these routine calls use any link, and must not keep an idle one open
		defer l.use()()
	}
	if req.kind == kindPull {
		sv.replicator.serveChunks(req.body, func(kind answer, body []byte) error {
			return l.send(ctx, l.bulk, l.responseFrame(req.id, kind, body)) // parts in two queues would overtake each other
		})
		return
	}
	kind := answerLast
	body, err := f(ctx, l.peer.id, req.body)
	if err == nil && len(body) > maxBody {
		err = ErrTooLarge
	}
	if err != nil {
		kind, body = answerError, []byte(err.Error())
	}
	frame := l.responseFrame(req.id, kind, body)
	_ = l.send(ctx, l.queueFor(frame), frame)
}

func (l *link) responseFrame(id uint32, kind answer, body []byte) []byte {
	b := binary.BigEndian.AppendUint32(make([]byte, 0, 5+len(body)), id)
	return l.node.framer.frame(frameResponse, append(append(b, byte(kind)), body...))
}

// streamBacklog is how many streams of one purpose may wait for Accept. Further ones are closed.
const streamBacklog = 16

// Stream is a connection of its own between two members, for a protocol that brings its own framing. It went through
// the handshake of links, so both ends are identified, and it is encrypted if links are.
type Stream struct {
	net.Conn

	// Peer is the id of the member at the other end.
	Peer string
}

// streamListener hands out the streams that members open for one purpose.
type streamListener struct {
	services *services
	purpose  string
	streams  chan net.Conn
	done     chan struct{}
}

// StreamListener accepts streams for a purpose, on the port for links. Each connection is a *Stream. It closes an
// earlier listener for that purpose.
func (sv *services) StreamListener(purpose string) net.Listener {
	l := &streamListener{services: sv, purpose: purpose, streams: make(chan net.Conn, streamBacklog), done: make(chan struct{})}
	if old, had := sv.purposes.Swap(purpose, l); had {
		old.(*streamListener).end()
	}
	return l
}

func (l *streamListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.streams:
		return c, nil
	case <-l.done:
		return nil, net.ErrClosed
	}
}

func (l *streamListener) Close() error {
	if l.services.purposes.CompareAndDelete(l.purpose, l) {
		l.end()
	}
	return nil
}

// end makes Accept fail, and closes the streams that wait for it.
func (l *streamListener) end() {
	close(l.done)
	l.closeWaiting()
}

func (l *streamListener) closeWaiting() {
	for {
		select {
		case c := <-l.streams:
			_ = c.Close()
		default:
			return
		}
	}
}

func (l *streamListener) Addr() net.Addr { return net.TCPAddrFromAddrPort(l.services.linkAdvertise) }

// deliver queues an incoming stream for Accept, and never blocks. It closes the stream if the
// backlog is full, or if the listener is closed or nil.
func (l *streamListener) deliver(s *Stream) {
	if l == nil {
		_ = s.Close()
		return
	}
	select {
	case l.streams <- s:
		if l.services.listenerFor(l.purpose) != l { // end may have emptied the queue already
			l.closeWaiting()
		}
	default:
		_ = s.Close()
	}
}

// serveStreams calls serve for each connection that a peer opens for one short exchange, until this node leaves the
// mesh. purpose names the service. It starts with a zero byte, so it cannot clash with those of other packages.
func (sv *services) serveStreams(ms *membership, purpose string, serve func(*Stream)) {
	listener := sv.StreamListener(purpose)
	context.AfterFunc(ms.ctx, func() { _ = listener.Close() })
	take := func(conn net.Conn) {
		started := ms.group.start(func() {
			defer conn.Close()
			_ = conn.SetDeadline(time.Now().Add(handshakeTimeout))
			serve(conn.(*Stream))
		})
		if !started {
			_ = conn.Close()
		}
	}
	ms.group.start(func() { acceptAll(listener, take) })
}

// DialStream opens a stream to a member, even if it counts as dead.
func (m *Mesh) DialStream(ctx context.Context, id, purpose string) (net.Conn, error) {
	member, ok := m.table.member(id)
	if !ok {
		return nil, fmt.Errorf("%w: %s", ErrUnknownMember, id)
	}
	membership := m.membership.Load()
	if membership == nil {
		return nil, ErrNotRunning
	}
	conn, _, err := m.dialMember(ctx, membership, member, purpose)
	if err != nil {
		return nil, fmt.Errorf("%w: %s: %w", ErrUnreachable, member.Name, err)
	}
	return &Stream{Conn: conn, Peer: id}, nil
}

// alpnNames returns the ALPN names for links and for all purposes that have a listener.
func (sv *services) alpnNames() []string {
	all := []string{alpnName(purposeLink)}
	for purpose := range sv.purposes.Range {
		all = append(all, alpnName(purpose.(string)))
	}
	return all
}

func (sv *services) listenerFor(name string) *streamListener {
	found, _ := sv.purposes.Load(name)
	l, _ := found.(*streamListener)
	return l
}

// SilentSince reports whether this node has had a link to a member since a time, and has received nothing on it.
func (m *Mesh) SilentSince(id string, t time.Time) bool {
	l := m.links.get(id)
	return l != nil && !l.closed() && l.lastReadAt().Before(t)
}
