package gossip

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"
)

// One number stands for all that nodes say to each other. A node names it in its meta and in each hello, and shares a
// mesh with the release before its own. An older node gets no link and no stream. It stays a member, as behind a
// firewall, so that it is not given up while it runs.

// The versions of the protocol between nodes.
const (
	Protocol       = 6 // of this release
	OldestProtocol = 5 // of 0.5.0
)

// ErrOutdated says why a node that speaks less than OldestProtocol is refused, and what to do.
var ErrOutdated = fmt.Errorf("%w, from before release 0.4.0: take all nodes to 0.4.0 first, "+
	"or stop all and upgrade them together", errRefused{refusedVersion})

// unnumbered is the version that all releases up to 0.4.0 send. A meta has the protocol 0 for it.
const unnumbered = 1

// encodeProtocol returns the byte for a protocol version: the version itself, or unnumbered (1) if it is unknown (0).
func encodeProtocol(protocol uint8) byte { return max(protocol, unnumbered) }

// decodeProtocol returns the protocol version that a peer has sent, or 0 if the byte does not tell it.
func decodeProtocol(b byte) uint8 {
	if b == unnumbered {
		return 0
	}
	return b
}

// LowestProtocol returns the version that all members speak. One that is down counts with the version of its last known
// run, also after a restart of this node. One that this node has never met does not count: in a fleet, each
// new node hears of some that were killed before its time.
func (m *Mesh) LowestProtocol() int {
	lowest := m.protocol
	m.table.each(func(r *record) {
		met := r.shown.addr != unknownAddr
		if met && !r.lastRun.empty { // empty: it is gone, and holds nothing that the mesh would miss
			lowest = min(lowest, r.shown.protocol)
		}
	})
	return max(int(lowest), OldestProtocol)
}

// The hello of 0.4.0 equals that of 0.3.0. So this node tests each unnumbered process once, for a stream that came with
// 0.4.0. The rest of this file can go when OldestProtocol rises.

const versionTestTimeout = time.Second // the peer waits meanwhile

// testedVersions holds the latest testedVersion of each member, by its id.
type testedVersions struct{ byID sync.Map }

type testedVersion struct {
	instance uint64
	outdated bool
}

// record caches whether a peer is too old for this mesh. Only peers that state no version (0) need such a test.
func (t *testedVersions) record(m meta, outdated bool) {
	if m.protocol == 0 {
		t.byID.Store(m.id, testedVersion{m.instance, outdated})
	}
}

// of reports whether a peer's protocol is too old. If it states no version (0), that is known only after testVersion.
func (t *testedVersions) of(m meta) (outdated, known bool) {
	if m.protocol != 0 {
		return m.protocol < OldestProtocol, true
	}
	found, _ := t.byID.Load(m.id)
	v, known := found.(testedVersion)
	known = known && v.instance == m.instance
	return known && v.outdated, known
}

// checkVersion refuses a peer whose protocol is too old. If the hello states no version, this node dials back to test
// the peer, which must therefore have authenticated. A peer that cannot be dialled passes, until
// departureSync.ask tests it.
func (k *linker) checkVersion(ms *membership, peer greeting) error {
	outdated, known := k.versions.of(peer.meta)
	mayBeTest := peer.ours.purpose == purposeVouch || peer.purpose == purposeVouch // a test must not set off another
	if !known && !mayBeTest && !peer.hasOurNameOrID() {
		outdated = k.testVersion(ms, peer.hello)
	}
	if outdated {
		return ErrOutdated
	}
	return nil
}

// testVersion finds out whether a peer is too old for this mesh, by dialling a service that such peers lack. It caches
// the result, unless the dial fails for another reason.
func (k *linker) testVersion(ms *membership, peer hello) (outdated bool) {
	ctx, cancel := context.WithTimeout(ms.ctx, versionTestTimeout+k.patience.slack())
	defer cancel()
	to := Member{ID: peer.id, Name: peer.name, LinkAddr: peer.linkAddr(peer.gossip)}
	conn, _, err := k.dialMember(ctx, ms, to, purposeVouch)
	switch {
	case err == nil:
		_ = conn.Close()
	case isUnknownPurpose(err):
		outdated = true
	default:
		return false
	}
	k.versions.record(peer.meta, outdated)
	return outdated
}

// isUnknownPurpose reports whether a peer does not serve a stream. With certificates it says so by an alert, for which
// crypto/tls exports no type.
func isUnknownPurpose(err error) bool {
	return errors.Is(err, errRefused{refusedPurpose}) || strings.HasSuffix(err.Error(), "tls: no application protocol")
}
