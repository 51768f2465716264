package gossip

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/syserr"
)

// acceptLink takes a connection to the link port, and runs its handshake in a new goroutine, so that
// a silent peer does not block others. It closes the connection if this node is not in the mesh at
// present, or if too many handshakes are running.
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
	conn, peer, err := k.authenticate(context.Background(), membership, raw, asListener, anyNode, purposeLink)
	stop()
	if err != nil {
		tooEarly := errors.Is(err, errRefused{refusedPurpose}) // normal for a new replica that does not listen yet
		hungUp := syserr.Reset(err)                            // as a load balancer's probe does
		if !tooEarly && !hungUp {
			k.warnOnce("failed to accept link", "", raw.RemoteAddr().String(), err)
		}
		return
	}
	switch {
	case peer.instance == membership.instance: // this node dialled itself: it now has another member's old address
		_ = conn.Close()
		return
	case peer.hasOurNameOrID():
		_ = conn.Close()
		_ = k.resolveRival(membership, peer, peer.link.String())
		return
	}
	if peer.purpose != purposeLink {
		k.services.listenerFor(peer.purpose).deliver(&Stream{Conn: conn, Peer: peer.id})
		return
	}
	if _, err := k.adopt(membership, conn, peer, asListener); err != nil && !errors.Is(err, errTryAgain) {
		k.warnOnce("failed to accept link", peer.name, raw.RemoteAddr().String(), err)
	}
}

var errTakesNoLinks = errors.New("it takes no links")

// dialMember connects to a member's link port and runs the handshake, for a link or for a stream of
// the given purpose. The hello names the member's id, so another node at that address refuses it.
// The outcome is recorded for FailingLinks.
func (k *linker) dialMember(ctx context.Context, membership *membership, to Member, purpose string) (net.Conn, handshakeResult, error) {
	if to.LinkAddr == "" {
		return nil, handshakeResult{}, errTakesNoLinks
	}
	conn, peer, err := k.dialHandshake(ctx, membership, to.LinkAddr, to.ID, purpose)
	k.noteDial(ctx, to, err)
	return conn, peer, err
}

// dialHandshake connects and runs the handshake. to is the id of the node that must answer, or
// anyNode. If the peer has this node's name or id, it returns a *rivalError, and the younger of the
// two nodes leaves the mesh.
func (k *linker) dialHandshake(ctx context.Context, membership *membership, address, to, purpose string) (net.Conn, handshakeResult, error) {
	dctx, cancel := context.WithTimeout(ctx, k.profile.dial+k.delays.slack())
	defer cancel()
	raw, err := k.cfg.Network.Dial(dctx, address)
	if err != nil {
		return nil, handshakeResult{}, err
	}
	defer context.AfterFunc(ctx, func() { _ = raw.Close() })()
	conn, peer, err := k.authenticate(ctx, membership, raw, asDialler, to, purpose)
	if err != nil {
		return nil, handshakeResult{}, err
	}
	if peer.hasOurNameOrID() {
		_ = conn.Close()
		return nil, peer, k.resolveRival(membership, peer, address)
	}
	return conn, peer, nil
}

// newHandshake prepares this node's side of one handshake, with a new nonce and the current keys.
func (k *linker) newHandshake(ms *membership, to, purpose string) handshake {
	keys := k.keyring.GetKeys()
	self := k.meta(ms)
	// Joining a mesh raises the state's change counter, and then changes the mesh id. Reading them in the opposite order
	// ensures that a hello never has the new id with the old counter.
	self.mesh = k.identity.proposal()
	return handshake{keys: keys, step: k.cfg.KeyStep, admit: k.admit, policies: k.cfg.PolicyDigest, mine: hello{
		meta: self, cluster: k.cfg.Cluster, uptime: uint64(time.Since(k.started).Milliseconds()), gossip: k.advertise,
		purpose: purpose, keyed: len(keys) > 0, nonce: newNonce(), to: to, counter: k.history().Counter(),
		encrypts: len(keys) > 0 && k.cfg.TLS == nil, unused: !self.mesh.final && !k.cfg.InUse(),
	}}
}

// authenticate runs TLS, if configured, and the handshake on a new connection, as its dialler or its
// listener. It returns the connection to use from then on, and closes raw after an error. Only the
// dialler names a recipient (to) and a purpose.
func (k *linker) authenticate(ctx context.Context, ms *membership, raw net.Conn, dialler bool, to, purpose string) (net.Conn, handshakeResult, error) {
	var peer handshakeResult
	conn, err := k.wrapTLS(ctx, raw, dialler, purpose)
	if err == nil {
		conn, peer, err = k.newHandshake(ms, to, purpose).run(conn, dialler, handshakeTimeout+k.delays.slack())
	}
	if err == nil && !dialler {
		err = verifyALPN(conn, peer.purpose)
	}
	if err == nil {
		conn, err = k.sessions.add(conn, raw, peer)
	}
	if err != nil {
		_ = raw.Close()
	}
	return conn, peer, err
}

// admit refuses a peer that is outdated, is of another mesh, or wants a stream that has no listener.
func (k *linker) admit(peer hello) error {
	if peer.isOutdated() {
		return ErrOutdated
	}
	// A stopping node sends its final state (SayLastWord), which must stay within its mesh.
	foreignState := peer.purpose == purposeLastWord && peer.mesh.number != k.identity.get().number
	if foreignState || !k.expects(peer.meta) {
		return errRefused{refusedMesh}
	}
	if peer.purpose != purposeLink && k.services.listenerFor(peer.purpose) == nil {
		return errRefused{refusedPurpose}
	}
	return nil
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

// wrapTLS puts TLS over a connection, if it is configured.
func (k *linker) wrapTLS(ctx context.Context, raw net.Conn, dialler bool, purpose string) (net.Conn, error) {
	if k.cfg.TLS == nil {
		return raw, nil
	}
	config := k.cfg.TLS.Clone()
	config.NextProtos = []string{alpnName(purpose)}
	if !dialler {
		config.NextProtos = k.services.alpnNames()
	}
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout+k.delays.slack())
	defer cancel()
	return startTLS(ctx, raw, dialler, config)
}

func startTLS(ctx context.Context, raw net.Conn, dialler bool, config *tls.Config) (*tls.Conn, error) {
	side := tls.Server
	if dialler {
		side = tls.Client
	}
	conn := side(raw, config)
	if err := conn.HandshakeContext(ctx); err != nil {
		return nil, fmt.Errorf("TLS: %w", err)
	}
	return conn, nil
}
