package gossip

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"net"
	"slices"
	"sync"
)

// A link or stream rests on the gossip key that its peer showed in the handshake. When that key is removed, the peer must vouch for the
// connection over a new one, which takes a key that is still valid. Otherwise the connection is closed. So an orderly change of keys
// interrupts nothing, and a node that has only the old key loses all its connections, whichever member it claimed to be.

// purposeVouch is a stream on which the listener sends the ids of its sessions with the dialler.
const purposeVouch = "\x00vouch"

// sessionID is the same at both ends of one connection, and on no other.
type sessionID [sha256.Size]byte

// credential is the outcome of a handshake's proofs.
type credential struct {
	session sessionID
	key     []byte // that the peer has shown; nil in a mesh without keys
}

// session is an open connection that rests on a key.
type session struct {
	net.Conn
	raw  net.Conn // below TLS, so closing it never waits
	id   sessionID
	peer string
	set  *sessions
}

func (s *session) Close() error {
	s.set.remove(s)
	return s.Conn.Close()
}

// sessions holds the key that each session rests on.
type sessions struct {
	ring func() [][]byte

	mu   sync.Mutex
	keys map[*session][]byte
}

// add returns the connection to use after a handshake. It fails if the key was removed during the handshake.
func (ss *sessions) add(conn, raw net.Conn, peer greeting) (net.Conn, error) {
	if peer.key == nil {
		return conn, nil
	}
	s := &session{Conn: conn, raw: raw, id: peer.session, peer: peer.id, set: ss}
	ss.mu.Lock()
	ss.keys[s] = peer.key
	ss.mu.Unlock()
	if !hasKey(ss.ring(), peer.key) {
		ss.remove(s)
		return nil, errRefused{refusedKey}
	}
	return s, nil
}

func (ss *sessions) remove(s *session) {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	delete(ss.keys, s)
}

// renew makes a session rest on another key, if it is still open.
func (ss *sessions) renew(s *session, key []byte) {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	if ss.keys[s] != nil {
		ss.keys[s] = key
	}
}

// outdated returns the sessions whose key was removed, by the id of their peer.
func (ss *sessions) outdated() map[string][]*session {
	ring, byPeer := ss.ring(), make(map[string][]*session)
	ss.mu.Lock()
	defer ss.mu.Unlock()
	for s, key := range ss.keys {
		if !hasKey(ring, key) {
			byPeer[s.peer] = append(byPeer[s.peer], s)
		}
	}
	return byPeer
}

// idsWith returns the ids of all sessions with a peer, one after another.
func (ss *sessions) idsWith(peer string) (ids []byte) {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	for s := range ss.keys {
		if s.peer == peer {
			ids = append(ids, s.id[:]...)
		}
	}
	return ids
}

// vouch serves purposeVouch.
func (ss *sessions) vouch(s *Stream) {
	_, _ = s.Write(plainFrame(frameResponse, ss.idsWith(s.Peer)))
}

func hasKey(ring [][]byte, key []byte) bool {
	return slices.ContainsFunc(ring, func(one []byte) bool { return bytes.Equal(one, key) })
}

// reviewSessions renews or closes each session whose key was removed.
func (m *Mesh) reviewSessions() {
	var reviews sync.WaitGroup
	for id, outdated := range m.sessions.outdated() {
		reviews.Go(func() { m.reviewSessionsWith(id, outdated) })
	}
	reviews.Wait()
}

func (m *Mesh) reviewSessionsWith(id string, outdated []*session) {
	member, _ := m.table.member(id)
	l := m.membership.Load()
	vouched, key, err := m.askToVouch(l, member)
	switch {
	case err == nil:
	case errors.Is(err, errRefused{refusedKey}):
		m.table.markExpelled(id, member.Instance)
	case l != nil && m.answersAny(l, id):
		// Earlier releases cannot vouch, but the answer to a probe takes a valid key too. It does not say which, so the next removal
		// of a key reviews these sessions again.
		return
	}
	if err != nil {
		m.log.Warn("closed the connections of a member that showed no valid gossip key", "node", member.Name, "id", id, "err", err)
	}
	for _, s := range outdated {
		if bytes.Contains(vouched, s.id[:]) {
			m.sessions.renew(s, key)
			continue
		}
		m.sessions.remove(s)
		_ = s.raw.Close()
	}
}

// askToVouch returns the ids of a member's sessions with this node, and the key that it shows now.
func (m *Mesh) askToVouch(l *membership, member Member) (ids, key []byte, err error) {
	if l == nil {
		return nil, nil, ErrNotRunning
	}
	ctx, cancel := context.WithTimeout(l.ctx, m.profile.dial+handshakeTimeout)
	defer cancel()
	conn, peer, err := m.dialMember(ctx, l, member, purposeVouch)
	if err != nil {
		return nil, nil, err
	}
	defer conn.Close()
	defer deadline(conn, handshakeTimeout)()
	_, ids, err = readFrame(conn, maxFrame)
	return ids, peer.key, err
}
