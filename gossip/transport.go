package gossip

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"strconv"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/nsqmesh/nsqmesh/internal/syserr"
)

const (
	maxPacket = 64 << 10

	// maxStreams is the number of open memberlist connections at which no more are accepted. It
	// bounds what strangers can hold, but must allow for many nodes that join at once.
	maxStreams = 128

	// memberlist reads an encrypted message whole before it learns whether the sender has the key.
	// So streams share maxUnverified bytes beyond their first smallStream, which is enough for dozens
	// of lists of the largest mesh at once.
	maxUnverified = 16 << 20
	smallStream   = 64 << 10
)

// transport carries memberlist's traffic. Its two sockets live as long as the mesh, although a new memberlist is created after the
// node had to stand by.
type transport struct {
	*node
	packets  net.PacketConn
	listener net.Listener

	// packetCh and streamCh hand incoming packets and connections to memberlist.
	packetCh chan *memberlist.Packet
	streamCh chan net.Conn

	mu sync.Mutex

	// open holds memberlist's connections, so that Shutdown can close them. mu guards it.
	open map[*memberlistConn]struct{}
}

// memberlist finds this by type assertion. Without it, nothing would be sent in an envelope.
var _ memberlist.NodeAwareTransport = (*transport)(nil)

// listenGossip binds UDP and TCP to the same port. With port 0 the kernel chooses one for TCP, which may be taken for UDP.
func listenGossip(n *node) (*transport, error) {
	var lastErr error
	for range 10 {
		l, err := n.cfg.Network.Listen(n.cfg.Bind)
		if err != nil {
			return nil, fmt.Errorf("listen for gossip: %w", err)
		}
		bound := l.Addr().String()
		p, err := n.cfg.Network.ListenPacket(bound)
		if err == nil {
			return &transport{node: n, packets: p, listener: l, packetCh: make(chan *memberlist.Packet, 256),
				streamCh: make(chan net.Conn), open: make(map[*memberlistConn]struct{})}, nil
		}
		_ = l.Close()
		lastErr = err
		if bound == n.cfg.Bind { // the port is fixed, so another attempt would get the same
			break
		}
	}
	return nil, fmt.Errorf("listen for gossip packets: %w", lastErr)
}

func (t *transport) close() {
	_ = t.listener.Close()
	_ = t.packets.Close()
}

func (t *transport) hasKeys() bool { return len(t.keyring.GetKeys()) > 0 }

// requiresKey reports whether memberlist drops all plain input, which then needs no check.
func (t *transport) requiresKey() bool { return t.hasKeys() && !t.cfg.KeyStep.admitsPlain() }

// readPackets passes the UDP packets for this node to memberlist, until the socket is closed.
func (t *transport) readPackets() {
	buf := make([]byte, maxPacket)
	for {
		n, from, err := t.packets.ReadFrom(buf)
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil {
			time.Sleep(10 * time.Millisecond) // an error that repeats must not spin
			continue
		}
		t.stats.packetIn.Add(uint64(n))
		b, forUs := openPacket(buf[:n], t.cfg.ID)
		if ms := t.membership.Load(); ms != nil && forUs && admitPacket(b, t.cfg.Cluster, t.requiresKey()) {
			if sender, ok := from.(*net.UDPAddr); ok && t.delays.slow() {
				t.table.markPacket(sender.AddrPort()) // a sign of life, even if memberlist drops it as too late
			}
			select {
			case t.packetCh <- &memberlist.Packet{Buf: bytes.Clone(b), From: from, Timestamp: time.Now()}:
			case <-ms.ctx.Done():
			}
		}
	}
}

// acceptStream passes an incoming connection to memberlist, or closes it if there are too many.
func (t *transport) acceptStream(conn net.Conn) {
	t.mu.Lock()
	full := len(t.open) >= maxStreams
	t.mu.Unlock()
	ms := t.membership.Load()
	if ms == nil || full { // without a membership, no memberlist runs that would take the stream
		_ = conn.Close()
		return
	}
	c := t.track(conn)
	c.guard.cluster = t.cfg.Cluster
	select {
	case t.streamCh <- c:
	case <-ms.ctx.Done():
		_ = c.Close()
	}
}

// acceptAll calls take for each connection, until the listener is closed.
func acceptAll(listener net.Listener, take func(net.Conn)) {
	for {
		conn, err := listener.Accept()
		switch {
		case err == nil:
			take(conn)
		case errors.Is(err, net.ErrClosed):
			return
		default:
			time.Sleep(10 * time.Millisecond)
		}
	}
}

// FinalAdvertiseAddr returns the address that Listen chose, and ignores memberlist's configuration.
func (t *transport) FinalAdvertiseAddr(string, int) (net.IP, int, error) {
	return net.IP(t.advertise.Addr().AsSlice()), int(t.advertise.Port()), nil
}

func (t *transport) WriteTo(b []byte, addr string) (time.Time, error) {
	to, err := netip.ParseAddrPort(addr)
	if err != nil {
		return time.Time{}, fmt.Errorf("send packet: %w", err)
	}
	t.stats.packetOut.Add(uint64(len(b)))
	_, err = t.packets.WriteTo(b, net.UDPAddrFromAddrPort(to))
	return time.Now(), err
}

// WriteToAddress prefixes a packet with the member's id, so that another node at that address ignores it.
func (t *transport) WriteToAddress(b []byte, addr memberlist.Address) (time.Time, error) {
	if id := t.table.addressee(addr.Name); id != "" {
		b = append(envelope(id), b...)
	}
	return t.WriteTo(b, addr.Addr)
}

// extend lengthens a memberlist timeout by the allowance for a slow network, so that a slow member passes the TCP probe
// and is not suspected. It starts from at least probeTimeout, since delayLateProbe may have slept past the deadline.
func (t *transport) extend(timeout time.Duration) time.Duration {
	return max(timeout, t.profile.probeTimeout) + t.delays.slack()
}

// DialTimeout opens a TCP connection for memberlist. It caps the timeout at the profile's, plus the
// allowance for a slow network, so that a lost SYN does not delay the next attempt.
func (t *transport) DialTimeout(addr string, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), t.extend(min(timeout, t.profile.dial)))
	defer cancel()
	conn, err := t.cfg.Network.Dial(ctx, addr)
	if err != nil {
		return nil, nameCause(err)
	}
	return t.track(conn), nil
}

var (
	errNotListening = errors.New("nothing listens there")
	errReset        = errors.New("the other side dropped the connection")
)

// nameCause puts our own words before an error of a socket. memberlist passes on only the text of an
// error, and each system has other words.
func nameCause(err error) error {
	switch {
	case syserr.Refused(err):
		return fmt.Errorf("%w: %w", errNotListening, err)
	case syserr.Reset(err):
		return fmt.Errorf("%w: %w", errReset, err)
	}
	return err
}

// DialAddressTimeout dials, and sends the member's id first, so that another node at that address hangs up.
func (t *transport) DialAddressTimeout(addr memberlist.Address, timeout time.Duration) (net.Conn, error) {
	conn, err := t.DialTimeout(addr.Addr, timeout)
	if id := t.table.addressee(addr.Name); err == nil && id != "" {
		if _, err = conn.Write(envelope(id)); err != nil {
			_ = conn.Close()
			return nil, err
		}
	}
	return conn, err
}

func (t *transport) PacketCh() <-chan *memberlist.Packet { return t.packetCh }
func (t *transport) StreamCh() <-chan net.Conn           { return t.streamCh }

// Shutdown closes memberlist's open streams, but not the two sockets.
func (t *transport) Shutdown() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	for c := range t.open {
		_ = c.Conn.Close()
	}
	return nil
}

// memberlistConn is one TCP connection of memberlist.
type memberlistConn struct {
	net.Conn
	transport *transport

	// guard checks the incoming bytes and strips their envelope before memberlist reads them.
	guard streamGuard

	// received counts the bytes of an accepted stream that may be encrypted. transport.mu guards it.
	received int
}

// track wraps a memberlist connection, so that its input is validated and Shutdown can close it.
func (t *transport) track(conn net.Conn) *memberlistConn {
	c := &memberlistConn{Conn: conn, transport: t, guard: streamGuard{self: t.cfg.ID, plain: !t.requiresKey()}}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.open[c] = struct{}{}
	if t.membership.Load() == nil { // too late for Shutdown to close it
		_ = conn.Close()
	}
	return c
}

func (c *memberlistConn) Read(b []byte) (int, error) {
	n, err := c.guard.read(c.Conn, b)
	c.transport.stats.streamIn.Add(uint64(n))
	if c.guard.cluster != "" && errors.Is(err, errOtherCluster) {
		c.reject()
	}
	decrypts := !c.guard.plain || c.transport.hasKeys() // with a KeyStep, a stream may be of either kind
	if accepted := c.guard.cluster != ""; accepted && decrypts && !c.mayKeep(n) {
		return 0, fmt.Errorf("%w: too many large streams are open", errStreamRefused)
	}
	return n, nameCause(err)
}

// mayKeep counts n more bytes, and reports whether the stream is small, or all are within maxUnverified.
func (c *memberlistConn) mayKeep(n int) bool {
	c.transport.mu.Lock()
	defer c.transport.mu.Unlock()
	if c.received += n; c.received <= smallStream {
		return true
	}
	total := 0
	for other := range c.transport.open {
		total += max(other.received-smallStream, 0)
	}
	return total <= maxUnverified
}

// reject tells a node of another cluster why it is refused. It then reads until that node hangs up or memberlist's
// deadline passes, because closing with unread data would reset the connection, and could destroy the answer.
func (c *memberlistConn) reject() {
	_, _ = c.Write(otherClusterAnswer)
	_, _ = io.CopyN(io.Discard, c.Conn, maxStreamBytes)
}

func (c *memberlistConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	c.transport.stats.streamOut.Add(uint64(n))
	return n, nameCause(err)
}

// SetDeadline extends memberlist's deadline, so that a slow member is not taken for a dead one.
func (c *memberlistConn) SetDeadline(at time.Time) error {
	if !at.IsZero() {
		at = time.Now().Add(c.transport.extend(time.Until(at)))
	}
	return c.Conn.SetDeadline(at)
}

func (c *memberlistConn) Close() error {
	c.transport.mu.Lock()
	delete(c.transport.open, c)
	c.transport.mu.Unlock()
	return c.Conn.Close()
}

// splitAddress takes "host", "host:port", ":port" or "" apart.
func splitAddress(address string) (host string, port uint16, err error) {
	if ip, err := netip.ParseAddr(address); err == nil {
		return ip.String(), 0, nil
	}
	host, text, err := net.SplitHostPort(address)
	if err != nil {
		return address, 0, nil
	}
	n, err := strconv.ParseUint(text, 10, 16)
	if err != nil {
		return "", 0, fmt.Errorf("port of %q: %w", address, err)
	}
	return host, uint16(n), nil
}
