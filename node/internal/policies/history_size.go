package policies

import (
	"context"
	"time"

	"github.com/nsqmesh/nsqmesh/node/internal/peers"
	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/registry"
	"github.com/nsqmesh/nsqmesh/node/replicas"
)

var cutCall = peers.Call[map[string][]journal.Cut, peers.None]{
	Name: "cut-history", OnStream: true, Question: peers.JSON[map[string][]journal.Cut](64 << 20), Answer: peers.JSON[peers.None](16),
	CallOptions: peers.CallOptions{Timeout: time.Second},
}

// HistorySize keeps the replicated topics on this node within retain-bytes, over all journals that it has a replica of.
//
// It leaves out a topic with a home. That has one journal, which keeps to the limit itself, and a handover would count it twice.
type HistorySize struct {
	replicas *replicas.Replicas // nil if the node keeps no replicas
	registry *registry.Registry
	peers    *peers.Peers
	policies *Store

	// leads reports whether this node leads a journal. A preview counts only those journals, so that
	// no message is counted once for each replica.
	leads func(journal string) bool
}

// NewHistorySize returns the enforcer of retain-bytes for replicated topics. It registers the call by which other nodes
// ask this one to trim the journals that it leads.
func NewHistorySize(s *Store, p *peers.Peers, r *replicas.Replicas) *HistorySize {
	h := &HistorySize{replicas: r, registry: s.o.Registry, peers: p, policies: s, leads: s.o.Journals.Leads}
	cutCall.Handle(p, h.answer)
	return h
}

// Run keeps replicated topics within retain-bytes on this node, by having their leaders trim them, until ctx is done.
func (h *HistorySize) Run(ctx context.Context) {
	const interval, pauseFactor = time.Second, 20 // pause 20 times as long as a check took, to use at most 5% of a core
	if h.replicas == nil {
		return
	}
	changed := h.policies.Changes("retain-bytes")
	for {
		var again <-chan time.Time
		if h.policies.now.Load().bySize > 0 {
			began := time.Now()
			cuts := h.replicas.Excess(h.limitOf)
			again = time.After(max(interval, pauseFactor*time.Since(began)))
			h.send(ctx, cuts)
		}
		select {
		case <-ctx.Done():
			return
		case <-changed:
		case <-again:
		}
	}
}

// limitOf returns the retain-bytes that a topic's journals on this node must keep to together. It is 0 if the journal
// has recorded a limit for itself alone, or if the topic has a home, whose single journal enforces the limit.
func (h *HistorySize) limitOf(topic string, recorded journal.Retention) int64 {
	if !recorded.Shared || h.policies.For(topic).Homed() {
		return 0
	}
	return recorded.Bytes
}

// send asks the possible leaders of journals to trim retained messages. If one misses that, the next round asks again.
func (h *HistorySize) send(ctx context.Context, cuts map[string][]journal.Cut) {
	if len(cuts) == 0 {
		return
	}
	mayLead := func(m peers.Member) bool {
		for id := range cuts {
			if replicas.MayHaveCopy(h.registry.NoteOf(m.ID, registry.JournalNote), id) {
				return true
			}
		}
		return false
	}
	cutCall.AskAll(ctx, h.peers, h.peers.Members().Where(mayLead), cuts)
}

// answer handles cutCall: it removes the history that the caller has found to exceed retain-bytes.
func (h *HistorySize) answer(_ context.Context, cuts map[string][]journal.Cut) (peers.None, error) {
	if h.replicas != nil {
		h.replicas.Cut(cuts)
	}
	return peers.None{}, nil
}

// expiring returns, by topic, how many retained messages the retain-bytes of the next rules would remove from the
// journals that this node leads.
func (h *HistorySize) expiring(next *snapshot) map[string]int64 {
	if h.replicas == nil {
		return nil
	}
	all := h.replicas.Excess(func(topic string, recorded journal.Retention) int64 {
		if l := next.For(topic); l.RetainBytes != recorded.Bytes && !l.Homed() {
			return l.RetainBytes
		}
		return 0
	})
	counts := map[string]int64{}
	for id, cuts := range all {
		for _, cut := range cuts {
			if h.leads(id) {
				counts[journal.ParseName(cut.Name).Topic] += cut.Messages
			}
		}
	}
	return counts
}
