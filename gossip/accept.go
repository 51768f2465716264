package gossip

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
)

// acceptLink runs the handshake in its own goroutine, so that a silent peer does not block other connections.
func (k *linker) acceptLink(conn net.Conn) {
	membership := k.membership.Load()
	if membership == nil {
		_, _ = conn.Write(plainFrame(frameRefusal, []byte{byte(refusedStandby)}))
		_ = conn.Close()
		return
	}
	if !membership.group.startIn(k.handshakes, func() { k.answerHandshake(membership, conn) }) {
		_ = conn.Close()
	}
}

func (k *linker) answerHandshake(membership *membership, raw net.Conn) {
	stop := context.AfterFunc(membership.ctx, func() { _ = raw.Close() })
	conn, err := k.wrapTLS(context.Background(), raw, tls.Server, k.services.protocols())
	var peer greeting
	g := k.newHandshake(membership, "", "")
	if err == nil {
		conn, peer, err = g.run(conn, false, handshakeTimeout+k.patience.slack())
	}
	if err == nil {
		err = checkProtocol(conn, peer.purpose)
	}
	if err == nil {
		err = k.checkVersion(membership, g, peer.hello)
	}
	if err == nil {
		conn, err = k.sessions.add(conn, raw, peer)
	}
	stop()
	if err != nil {
		_ = raw.Close()
		if !errors.Is(err, errRefused{refusedPurpose}) { // a new replica is dialled before it listens, and the other node learns that
			k.warnOnce("failed to accept link", "", raw.RemoteAddr().String(), err)
		}
		return
	}
	switch {
	case peer.instance == g.mine.instance: // this node dialled itself: it now has another member's old address
		_ = conn.Close()
		return
	case g.isRival(peer.hello):
		_ = conn.Close()
		_ = k.resolveRival(membership, g.mine, peer.hello, peer.link.String())
		return
	}
	if peer.purpose != "" {
		k.services.purpose(peer.purpose).deliver(&Stream{Conn: conn, Peer: peer.id})
		return
	}
	if _, err := k.adopt(membership, conn, peer, false); err != nil && !errors.Is(err, errMeshChanged) {
		k.warnOnce("failed to accept link", peer.name, raw.RemoteAddr().String(), err)
	}
}

// protocol returns the ALPN name for links, or for streams of a purpose. It is visible without decrypting the traffic.
func protocol(purpose string) string { return "nsqmesh-" + cmp.Or(purpose, "link") + "/1" }

// checkProtocol returns an error if the negotiated ALPN name does not match the purpose in the peer's hello.
func checkProtocol(conn net.Conn, purpose string) error {
	if c, secure := conn.(*tls.Conn); secure && c.ConnectionState().NegotiatedProtocol != protocol(purpose) {
		return fmt.Errorf("%w: %s stream with ALPN name %q", errMalformed, cmp.Or(purpose, "link"), c.ConnectionState().NegotiatedProtocol)
	}
	return nil
}

// wrapTLS puts TLS over a connection, if it is configured. side is tls.Client or tls.Server.
func (k *linker) wrapTLS(ctx context.Context, raw net.Conn, side func(net.Conn, *tls.Config) *tls.Conn, protocols []string) (net.Conn, error) {
	if k.cfg.TLS == nil {
		return raw, nil
	}
	c := k.cfg.TLS.Clone()
	c.NextProtos = protocols
	conn := side(raw, c)
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout+k.patience.slack())
	defer cancel()
	return conn, conn.HandshakeContext(ctx)
}
