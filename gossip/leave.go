package gossip

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync"
	"time"
)

// goodbyeForever is the payload of the goodbye of a node that leaves for good.
const goodbyeForever = 1

// leave says goodbye over links and by gossip, allows a moment for that to be sent, and then ends the membership.
// The members keep their status, because a node that has left learns of no death, and its ports may still be open.
func (m *Mesh) leave(ms *membership) {
	ms.leaving.Store(true)
	var goodbye []byte
	if m.cfg.Retired() {
		goodbye = []byte{goodbyeForever}
	}
	for _, link := range m.links.list() {
		link.offer(plainFrame(frameGoodbye, goodbye))
	}
	if err := ms.list.Leave(time.Second); err != nil {
		m.log.Debug("failed to announce leave", "err", err)
	}
	time.Sleep(spreadRounds * m.profile.spread)
	m.ended, m.lastPeers = ms, m.table.randomLive(fullMesh) // for SayLastWord
	m.membership.Store(nil)
	_ = ms.list.Shutdown()
	ms.cancel() // which ends the links as well
	ms.group.wait()
	m.membersFile.save(m.node)
}

// handleGoodbye handles the goodbye of a link's peer and forwards it. In a large mesh not every member has a link to the peer, and
// memberlist cannot distinguish a goodbye from a death.
func (n *node) handleGoodbye(l *link, payload []byte) {
	n.recordGoodbye(l, l.peer.id, l.peer.instance)
	if len(payload) > 0 && payload[0] == goodbyeForever {
		n.forget(departure{id: l.peer.id}, l)
	}
}

// handleLeft records the goodbye of a third member, which a peer has forwarded.
func (n *node) handleLeft(l *link, payload []byte) error {
	r := reader{rest: payload}
	id, instance := r.text(), r.uint64()
	if !r.bad && id != n.cfg.ID {
		n.recordGoodbye(l, id, instance)
	}
	return r.err()
}

// recordGoodbye notes that a member has stopped cleanly, and forwards the news if some members may have missed it.
func (n *node) recordGoodbye(from *link, id string, instance uint64) {
	news := n.table.markLeft(id, instance)
	if news && n.hasUnlinked() {
		n.queueForward(from, plainFrame(frameLeft, encodeProcess(id, instance)))
	}
}

// purposeLastWord is a stream on which the dialler sends its digest, the listener a request, and the dialler the chunks and an empty
// frame. The listener confirms with an empty frame.
const purposeLastWord = "\x00last-word"

// SayLastWord sends this node's final state to one member, if there is any, which passes it on. It is called after Run
// has returned: a stopping node leaves the mesh first, so that clients turn away, and only later knows whether it still
// holds messages.
func (m *Mesh) SayLastWord(ctx context.Context) error {
	// A member with this node's name would refuse the connection as a name conflict.
	members := slices.DeleteFunc(slices.Clone(m.lastPeers), func(o Member) bool { return o.Name == m.cfg.Name })
	ctx, finish := context.WithTimeout(ctx, m.profile.dial)
	defer finish()
	errs := make([]error, len(members))
	var attempts sync.WaitGroup
	for i, member := range members {
		if errs[i] = ctx.Err(); errs[i] != nil {
			continue
		}
		failed := make(chan struct{})
		attempts.Go(func() {
			errs[i] = m.sayLastWordTo(ctx, member)
			if errs[i] == nil {
				finish()
			} else {
				close(failed)
			}
		})
		select {
		case <-ctx.Done():
		case <-failed:
		case <-time.After(m.profile.probeTimeout): // this member may hang, so try the next one as well
		}
	}
	attempts.Wait()
	if slices.Contains(errs, nil) {
		return nil
	}
	return errors.Join(errs...)
}

// sayLastWordTo sends a member the changes that it lacks as this node stops, and waits for its confirmation.
func (m *Mesh) sayLastWordTo(ctx context.Context, member Member) error {
	conn, _, err := m.dialMember(ctx, m.ended, member, purposeLastWord)
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	want, err := exchangeFrames(conn, m.cfg.State.Digest())
	if err != nil {
		return err
	}
	_, err = exchangeFrames(conn, append(m.cfg.State.Answer(want), nil)...) // an empty frame marks the end
	return err
}

// exchangeFrames sends a frame for each payload, and returns the payload of the next one that arrives.
func exchangeFrames(conn net.Conn, payloads ...[]byte) ([]byte, error) {
	for _, payload := range payloads {
		if _, err := conn.Write(plainFrame(frameResponse, payload)); err != nil {
			return nil, err
		}
	}
	_, payload, err := readFrame(conn, maxFrame)
	return payload, err
}

// hearLastWord reads a stopping member's digest, asks for what this node lacks, and merges and broadcasts the chunks up
// to an empty one. If this node is leaving too, it does not confirm, so that the member tries another node.
func (m *Mesh) hearLastWord(ms *membership, s *Stream) {
	_, digest, err := readFrame(s, maxFrame)
	if err != nil {
		return
	}
	chunk, err := exchangeFrames(s, m.cfg.State.Missing(digest))
	for ; err == nil && len(chunk) > 0; _, chunk, err = readFrame(s, maxFrame) {
		if _, err := m.merge(s.Peer, chunk); err != nil {
			return
		}
		m.Broadcast(chunk)
	}
	if err == nil && !ms.leaving.Load() {
		_, _ = s.Write(plainFrame(frameResponse, nil)) // the confirmation
	}
}
