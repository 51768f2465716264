package gossip

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
)

// ErrNameTaken says that another live node has this node's name or id, and had it first.
var ErrNameTaken = errors.New("another live node has this name or id")

const (
	// standBySpan and standByEvery say how long a node waits for a rival, which is a node with its
	// name or id, to go away, and how often it checks. A shorter wait would fail a node whose
	// predecessor is still stopping, and a longer one would hide a wrong name.
	standBySpan  = time.Minute
	standByEvery = 2 * time.Second

	// rivalAttempts and rivalRetry say how often, and with what pause, a silent rival is dialled.
	rivalAttempts = 5
	rivalRetry    = 2 * time.Second
)

// rivalError reports another live node with this node's name or id. Both nodes get one from their
// handshake, but it ends only the membership of the younger.
type rivalError struct {
	// peer and address identify the other node, which may be the older or the younger one. While
	// this node stands by, it dials address to find out whether the other still runs.
	peer    meta
	address string
}

func (e *rivalError) Error() string {
	return fmt.Sprintf("%s %q (id %s) at %s", ErrNameTaken, e.peer.name, e.peer.id, e.address)
}

func (e *rivalError) Unwrap() error { return ErrNameTaken }

// contactRival starts a handshake with a node that memberlist lists under this node's name or id. resolveRival then decides, on both sides,
// which one yields. Usually the entry is an earlier process of this node, which does not answer.
func (k *linker) contactRival(ms *membership, address string) {
	if address == "" {
		return // that node has no port for links, so no handshake is possible
	}
	ms.group.start(func() {
		for range rivalAttempts {
			peer, _ := k.greet(ms, address)
			if answered := peer.id != ""; answered || !sleep.For(ms.ctx, rivalRetry) {
				return
			}
		}
	})
}

// greet runs a handshake with whichever node has an address, and hangs up.
func (k *linker) greet(ms *membership, address string) (handshakeResult, error) {
	ctx, cancel := context.WithTimeout(ms.ctx, k.profile.dial+handshakeTimeout)
	defer cancel()
	conn, peer, err := k.dialHandshake(ctx, ms, address, anyNode, purposeLink)
	if err == nil {
		_ = conn.Close()
	}
	return peer, err
}

// hasOurNameOrID reports whether the peer is a rival: a different process with this node's name or id.
func (g handshakeResult) hasOurNameOrID() bool {
	return g.instance != g.ours.instance && (g.id == g.ours.id || g.name == g.ours.name)
}

// yields reports whether this node must give way to a peer with the same name or id. The younger
// node yields, or in a tie the one with the higher instance number. It uses only the two hellos, so
// that both sides decide the same.
func yields(mine, peer hello) bool {
	if mine.uptime != peer.uptime {
		return mine.uptime < peer.uptime
	}
	return mine.instance > peer.instance
}

// resolveRival returns the error for a peer with this node's name or id. If this node is the younger, it also leaves.
func (k *linker) resolveRival(ms *membership, peer handshakeResult, address string) error {
	err := &rivalError{peer: peer.meta, address: address}
	if yields(peer.ours, peer.hello) {
		ms.fail(err)
	}
	return err
}

// standBy waits until another node with this node's name or id is gone. It gives up after standBySpan, and returns r.
func (m *Mesh) standBy(ctx context.Context, r *rivalError) error {
	m.log.Error("not joining: another live node has this name or id",
		"node", r.peer.name, "id", r.peer.id, "address", r.address, "waiting", standBySpan)
	m.cfg.OnRefused(r)
	end := time.Now().Add(standBySpan)
	for time.Now().Before(end) {
		if !sleep.For(ctx, standByEvery) {
			return nil
		}
		if !m.rivalAnswers(ctx, r) {
			m.log.Info("joining: the other node is gone", "node", r.peer.name, "address", r.address)
			m.cfg.OnRefused(nil)
			return nil
		}
	}
	return r
}

// rivalAnswers reports whether the other node with this node's name or id still runs, by trying a handshake with it.
func (m *Mesh) rivalAnswers(ctx context.Context, r *rivalError) bool {
	placeholder := &membership{ctx: ctx, instance: rand.Uint64(), fail: func(error) {}} // this node is no member at present
	_, err := m.greet(placeholder, r.address)
	return errors.Is(err, ErrNameTaken)
}
