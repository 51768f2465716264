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

// answerHandshake authenticates an incoming connection. If the peer names a purpose, the connection goes to that
// service's listener. Otherwise it becomes the link, the standing connection to that peer.
func (k *linker) answerHandshake(membership *membership, raw net.Conn) {
	stop := context.AfterFunc(membership.ctx, func() { _ = raw.Close() })
	conn, err := k.wrapTLS(context.Background(), raw, tls.Server, k.services.alpnNames())
	var peer greeting
	hs := k.newHandshake(membership, "", "") // only the dialler names a recipient and a purpose
	if err == nil {
		conn, peer, err = hs.run(conn, asListener, handshakeTimeout+k.patience.slack())
	}
	if err == nil {
		err = verifyALPN(conn, peer.purpose)
	}
	if err == nil {
		err = k.checkVersion(membership, hs, peer.hello)
	}
	if err == nil {
		conn, err = k.sessions.add(conn, raw, peer)
	}
	stop()
	if err != nil {
		_ = raw.Close()
		if !errors.Is(err, errRefused{refusedPurpose}) { // normal for a new replica that does not listen yet
			k.warnOnce("failed to accept link", "", raw.RemoteAddr().String(), err)
		}
		return
	}
	switch {
	case peer.instance == hs.mine.instance: // this node dialled itself: it now has another member's old address
		_ = conn.Close()
		return
	case hs.isRival(peer.hello): // another process has this node's name or id
		_ = conn.Close()
		_ = k.resolveRival(membership, hs.mine, peer.hello, peer.link.String())
		return
	}
	if peer.purpose != "" {
		k.services.listenerFor(peer.purpose).deliver(&Stream{Conn: conn, Peer: peer.id})
		return
	}
	if _, err := k.adopt(membership, conn, peer, asListener); err != nil && !errors.Is(err, errMeshChanged) {
		k.warnOnce("failed to accept link", peer.name, raw.RemoteAddr().String(), err)
	}
}

// alpnName returns the ALPN name for links, or for streams of a purpose. It is visible without decrypting the traffic.
func alpnName(purpose string) string { return "nsqmesh-" + cmp.Or(purpose, "link") + "/1" }

// verifyALPN returns an error if the negotiated ALPN name does not match the purpose in the peer's hello.
func verifyALPN(conn net.Conn, purpose string) error {
	if c, secure := conn.(*tls.Conn); secure && c.ConnectionState().NegotiatedProtocol != alpnName(purpose) {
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
