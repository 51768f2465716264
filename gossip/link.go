package gossip

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
)

const (
	// smallQueue is the capacity of link.small. A shorter queue drops pushes in a burst, and a longer
	// one holds more memory for a slow peer.
	smallQueue = 256

	// smallFrame is the size of the largest frame in link.small. Larger ones would hold up the pings
	// there.
	smallFrame = 64 << 10

	// writeTimeout is how long a write may block before the link is closed.
	writeTimeout = 5 * time.Second
)

var errLinkClosed = errors.New("link closed")

// link is one connection to one process of a member, with a goroutine that reads and one that writes. offer drops a frame if
// the queue is full, and anti-entropy repairs the loss. send waits for space.
type link struct {
	node       *node
	membership *membership
	peer       meta

	// mesh is the mesh id on which both ends agreed in the handshake.
	mesh uint64

	conn net.Conn

	// dialled is set if this node opened the connection. Only that end closes a link for being idle.
	dialled bool

	// created is the origin of lastRead, used and pinged. They count nanoseconds from it, so that
	// they are both atomic and monotonic.
	created time.Time

	// small and bulk queue encoded frames for the writer, which prefers small. bulk takes large
	// frames, and all parts of a pull.
	small, bulk chan []byte

	ctx    context.Context // ends with the link
	cancel context.CancelFunc

	// deliberate is set if this node closed the link on purpose, so that it does not suspect the
	// peer.
	deliberate atomic.Bool

	// lastRead is when data last arrived, in nanoseconds since created.
	lastRead atomic.Int64

	// resumed is when data arrived after the last break, in the same way.
	resumed atomic.Int64

	// used and users keep a link from being closed as idle. They say when the last call from either
	// end finished, and how many are running.
	used  atomic.Int64
	users atomic.Int32

	// rtt is the last measured round trip in nanoseconds, or 0.
	rtt atomic.Int64

	// pinged is when the first ping since the last pong was sent, in nanoseconds since created. It is
	// 0 if no ping is unanswered.
	pinged atomic.Int64

	// checkingSilence is set while this node checks whether the peer of this silent link is dead
	// (confirmSilence), so that no second check starts.
	checkingSilence atomic.Bool

	// calls holds the open requests on this link: those that wait for the peer's answer, and those
	// that this node is serving.
	calls calls
}

func (k *linker) newLink(membership *membership, conn net.Conn, peer meta, dialled bool) *link {
	l := &link{
		node: k.node, membership: membership, peer: peer, conn: conn, dialled: dialled, created: time.Now(),
		small: make(chan []byte, smallQueue), bulk: make(chan []byte, 1),
	}
	l.ctx, l.cancel = context.WithCancel(context.Background())
	return l
}

func (l *link) lastReadAt() time.Time { return l.created.Add(time.Duration(l.lastRead.Load())) }
func (l *link) usedAt() time.Time     { return l.created.Add(time.Duration(l.used.Load())) }
func (l *link) closed() bool          { return l.ctx.Err() != nil }

// use keeps the link from being closed as idle until done is called. The idle time counts from then.
func (l *link) use() (done func()) {
	l.users.Add(1)
	return func() {
		l.used.Store(int64(time.Since(l.created)))
		l.users.Add(-1)
	}
}

func (l *link) silentFor(d time.Duration) bool { return time.Since(l.lastReadAt()) >= d }

// heardSince returns when the link's last break has ended, or zero during one.
func (l *link) heardSince() time.Time {
	if l.closed() || l.silentFor(l.node.shortestBreak()) {
		return time.Time{}
	}
	return l.created.Add(time.Duration(l.resumed.Load()))
}

// shortestBreak is a silence that the pings of a working link never leave. By default it is just below the second for
// which a create waits.
func (n *node) shortestBreak() time.Duration {
	return n.profile.beat*9/4 + time.Duration(n.pingDelay.Load())
}

func (l *link) unusedFor(d time.Duration) bool {
	return l.users.Load() == 0 && time.Since(l.usedAt()) > d
}

// close closes the link. It is idempotent and safe for concurrent use.
func (l *link) close() {
	l.cancel()
	_ = l.conn.Close()
}

// closeUnneeded closes a link on purpose, so that this node does not take the end of the link for a
// sign that the peer has crashed.
func (l *link) closeUnneeded() {
	l.deliberate.Store(true)
	l.close()
}

// offer queues a frame unless the link is closed or its queue is full. It never blocks.
func (l *link) offer(frame []byte) (queued bool) {
	if l.closed() {
		return false
	}
	select {
	case l.queueFor(frame) <- frame:
		return true
	default:
		return false
	}
}

// send queues a frame, or waits until there is room.
func (l *link) send(ctx context.Context, queue chan []byte, frame []byte) error {
	select {
	case queue <- frame:
		return nil
	case <-l.ctx.Done():
		return errLinkClosed
	case <-ctx.Done():
		return ctx.Err()
	}
}

// write puts queued frames on the wire, small ones first, and flushes when nothing more is queued.
func (l *link) write() {
	defer l.closeAfterReader()
	w := bufio.NewWriterSize(l.conn, 16<<10)
	for {
		frame := l.next(w)
		if frame == nil {
			return
		}
		_ = l.conn.SetWriteDeadline(time.Now().Add(writeTimeout))
		if _, err := w.Write(frame); err != nil {
			return
		}
		l.node.stats.linkOut.Add(uint64(len(frame)))
	}
}

// closeAfterReader closes the link when its reader has ended, or after a beat. A write fails once the peer has stopped,
// and closing at once would discard its goodbye if that is still unread.
func (l *link) closeAfterReader() {
	sleep.For(l.ctx, l.node.profile.beat)
	l.close()
}

// next waits for a frame to write, and flushes w first if none is queued. It returns nil if the link or the flush failed.
func (l *link) next(w *bufio.Writer) []byte {
	select {
	case frame := <-l.small: // small frames go before bulk ones
		return frame
	default:
	}
	if len(l.small)+len(l.bulk) == 0 && w.Flush() != nil {
		return nil
	}
	select {
	case frame := <-l.small:
		return frame
	case frame := <-l.bulk:
		return frame
	case <-l.ctx.Done():
		return nil
	}
}

// Read counts every byte that arrives as a sign of life, also within a large frame on a slow network.
func (l *link) Read(b []byte) (int, error) {
	n, err := l.conn.Read(b)
	if n > 0 {
		now := time.Since(l.created)
		if now-time.Duration(l.lastRead.Load()) >= l.node.shortestBreak() {
			l.resumed.Store(int64(now)) // first, so that heardSince never overlooks the break
		}
		l.lastRead.Store(int64(now))
		l.node.stats.linkIn.Add(uint64(n))
	}
	return n, err
}

// readFrames handles a link's incoming frames until the first error, and then closes the link.
func (k *linker) readFrames(l *link) {
	defer l.close()
	r := bufio.NewReaderSize(l, 8<<10)
	for {
		t, payload, err := readFrame(r, maxFrame)
		if err == nil && k.replicator.dropsRepeat(t, payload) {
			continue
		}
		if err == nil {
			t, payload, err = k.framer.open(t, payload)
		}
		if err == nil {
			err = k.handleFrame(l, t, payload)
		}
		if err != nil {
			return
		}
	}
}

// handleFrame handles one frame. It must not block, because the peer's pings wait behind it. Unknown types are skipped, so that later
// releases can add some.
func (k *linker) handleFrame(l *link, t frameType, payload []byte) error {
	switch t {
	case framePing:
		l.offer(plainFrame(framePong, payload))
	case framePong:
		return l.handlePong(payload)
	case frameResponse:
		return l.handleResponse(payload)
	case frameCancel:
		return l.handleCancel(payload)
	case framePush:
		return k.replicator.handlePush(l, payload)
	case frameRequest:
		return k.services.handleRequest(l, payload)
	case frameGoodbye:
		k.handleGoodbye(l, payload)
	case frameLeft:
		return k.handleLeft(l, payload)
	case frameForget:
		return k.handleForget(l, payload)
	case frameSuspect:
		return k.prober.handleSuspect(payload)
	}
	return nil
}

// ping sends the link's age, which the pong echoes, to measure the round trip.
func (l *link) ping() {
	l.pinged.CompareAndSwap(0, int64(time.Since(l.created)))
	l.offer(plainFrame(framePing, binary.BigEndian.AppendUint64(nil, uint64(time.Since(l.created)))))
}

// handlePong measures the round trip. The pong echoes the link's age at the time of the ping.
func (l *link) handlePong(payload []byte) error {
	r := reader{rest: payload}
	sent := time.Duration(r.uint64())
	if age := time.Since(l.created); sent >= 0 && sent <= age {
		l.rtt.Store(int64(age - sent))
		l.pinged.Store(0)
	}
	return r.err()
}

// delay estimates the link's latency: the last round trip or, if longer, the time from an unanswered ping to the latest
// data received. Pure silence does not count, so a dead member does not look like a slow network.
func (l *link) delay() time.Duration {
	delay := l.rtt.Load()
	if pinged := l.pinged.Load(); pinged != 0 {
		delay = max(delay, l.lastRead.Load()-pinged)
	}
	return time.Duration(delay)
}

// maxLinks limits the sockets and buffers of a node that very many members dial. It refuses further
// links.
const maxLinks = 2048

// links is the set of links, one for each member. Its lock is a leaf.
type links struct {
	mu   sync.Mutex
	byID map[string]*link
}

func (s *links) list() []*link {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.AppendSeq(make([]*link, 0, len(s.byID)), maps.Values(s.byID))
}

func (s *links) count() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.byID)
}

func (s *links) get(id string) *link {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.byID[id]
}

// add makes l the link to its peer, and returns the link that it replaces, for the caller to close.
// If both ends have dialled, both keep the connection that the lower id dialled; self is this node's
// id. Otherwise the newer one wins, as its dialler considers the older one dead. ok is false if l
// loses, or if there are too many links.
func (s *links) add(l *link, self string) (replaced *link, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	old := s.byID[l.peer.id]
	switch {
	case old == nil && len(s.byID) >= maxLinks:
		return nil, false
	case old != nil && !old.closed() && old.peer.instance == l.peer.instance:
		weAreLower := self < l.peer.id
		bothEndsDialled, lowerDialledOld := old.dialled != l.dialled, old.dialled == weAreLower
		if bothEndsDialled && lowerDialledOld {
			return nil, false
		}
	}
	s.byID[l.peer.id] = l
	return old, true
}

// remove takes l out of the set and returns true, unless l is no longer the link to its peer.
func (s *links) remove(l *link) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byID[l.peer.id] != l {
		return false
	}
	delete(s.byID, l.peer.id)
	return true
}
