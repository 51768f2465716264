package gossip

import (
	"bytes"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"errors"
	"maps"
	"net"
	"slices"
	"sync"
)

// A link or stream rests on the gossip key that its peer showed in the handshake. When that key is removed, the peer must vouch for the
// connection over a new one, which takes a key that is still valid. Otherwise the connection is closed. So an orderly change of keys
// interrupts nothing, and a node that has only the old key loses all its connections, whichever member it claimed to be. The same holds for a
// certificate whose authority is removed.

// purposeVouch is a stream on which the listener sends the ids of its sessions with the dialler.
const purposeVouch = "\x00vouch"

// sessionID is the same at both ends of one connection, and on no other.
type sessionID [sha256.Size]byte

// credential is the outcome of a handshake's proofs.
type credential struct {
	// session identifies the connection on which the proofs were made. Both ends compute the same id.
	session sessionID

	// key is the gossip key that the peer has proved to hold. It is nil in a mesh without keys.
	key []byte

	// certified holds the peer's certificate. It is nil in a mesh without certificates.
	certified *tls.ConnectionState
}

// session is an open connection that rests on a key or a certificate.
type session struct {
	net.Conn

	// raw is the connection below TLS, so closing it never waits.
	raw net.Conn

	id sessionID

	// peer is the id of the member at the other end.
	peer string

	// set holds the node's open sessions. This one removes itself from it when it is closed.
	set *sessions
}

func (s *session) Close() error {
	s.set.remove(s)
	return s.Conn.Close()
}

// sessions holds the credential that each session rests on.
type sessions struct {
	// ring returns the gossip keys that are valid now.
	ring func() [][]byte

	tls *tls.Config // nil without certificates

	mu sync.Mutex

	// open holds the latest credential that was shown for each open session. mu guards it.
	open map[*session]credential
}

// check returns an error if the certificate or the key of c is no longer valid.
func (ss *sessions) check(c credential) error {
	if c.certified != nil && ss.tls.VerifyConnection != nil {
		if err := ss.tls.VerifyConnection(*c.certified); err != nil {
			return err
		}
	}
	if c.key != nil && !hasKey(ss.ring(), c.key) {
		return errRefused{refusedKey}
	}
	return nil
}

// add tracks an authenticated connection, so that it can be closed if its gossip key or certificate authority is
// removed, and returns the wrapper to use. It fails if that removal happened during the handshake.
func (ss *sessions) add(conn, raw net.Conn, peer handshakeResult) (net.Conn, error) {
	if peer.key == nil && peer.certified == nil {
		return conn, nil
	}
	s := &session{Conn: conn, raw: raw, id: peer.session, peer: peer.id, set: ss}
	ss.mu.Lock()
	ss.open[s] = peer.credential
	ss.mu.Unlock()
	if err := ss.check(peer.credential); err != nil {
		ss.remove(s)
		return nil, err
	}
	return s, nil
}

func (ss *sessions) remove(s *session) {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	delete(ss.open, s)
}

// renew records the new key or certificate with which the peer of an open connection has authenticated again.
func (ss *sessions) renew(s *session, c credential) {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	if _, open := ss.open[s]; open {
		ss.open[s] = c
	}
}

// outdated returns the sessions whose credential is not valid any more, by the id of their peer.
func (ss *sessions) outdated() map[string][]*session {
	ss.mu.Lock()
	open := maps.Clone(ss.open)
	ss.mu.Unlock()
	byPeer := map[string][]*session{}
	for s, c := range open {
		if err := ss.check(c); err != nil {
			byPeer[s.peer] = append(byPeer[s.peer], s)
		}
	}
	return byPeer
}

// idsWith returns the concatenated ids of the sessions with a member.
func (ss *sessions) idsWith(peer string) (ids []byte) {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	for s := range ss.open {
		if s.peer == peer {
			ids = append(ids, s.id[:]...)
		}
	}
	return ids
}

// vouch sends a peer the ids of this node's connections to it, so that it keeps them open after a change of keys.
func (ss *sessions) vouch(s *Stream) {
	_, _ = s.Write(plainFrame(frameResponse, ss.idsWith(s.Peer)))
}

func hasKey(ring [][]byte, key []byte) bool {
	return slices.ContainsFunc(ring, func(one []byte) bool { return bytes.Equal(one, key) })
}

// ReviewSessions closes the connections that were authenticated by a key or certificate that is no longer valid, unless
// their member can show a valid one. Call it when authorities have changed. A silent member delays it by some seconds.
func (m *Mesh) ReviewSessions() {
	var reviews sync.WaitGroup
	byPeer := m.sessions.outdated()
	for id, outdated := range byPeer {
		reviews.Go(func() { m.reviewSessionsWith(id, outdated) })
	}
	reviews.Wait()
}

// reviewSessionsWith handles the connections to one member whose key or certificate is no longer valid. It keeps those
// that the member confirms after authenticating again, and closes the others.
func (m *Mesh) reviewSessionsWith(id string, outdated []*session) {
	member, _ := m.table.member(id)
	vouched, shown, err := m.askToVouch(member)
	if errors.Is(err, errRefused{refusedKey}) {
		m.table.markExpelled(id, member.Instance)
	}
	if err != nil {
		m.log.Warn("closed the connections of a member that showed no valid gossip key or certificate", "node", member.Name, "id", id, "err", err)
	}
	for _, s := range outdated {
		if bytes.Contains(vouched, s.id[:]) {
			m.sessions.renew(s, shown)
			continue
		}
		m.sessions.remove(s)
		_ = s.raw.Close()
	}
}

// askToVouch makes a member authenticate again on a new connection. It returns the key or certificate that the member
// showed, and the ids of the existing connections that the member confirms as its own.
func (m *Mesh) askToVouch(member Member) (ids []byte, shown credential, err error) {
	ms := m.membership.Load()
	if ms == nil {
		return nil, shown, ErrNotRunning
	}
	ctx, cancel := context.WithTimeout(ms.ctx, m.profile.dial+handshakeTimeout)
	defer cancel()
	conn, peer, err := m.dialMember(ctx, ms, member, purposeVouch)
	if err != nil {
		return nil, shown, err
	}
	defer conn.Close()
	defer setTimeout(conn, handshakeTimeout)()
	_, ids, err = readFrame(conn, maxFrame)
	return ids, peer.credential, err
}
