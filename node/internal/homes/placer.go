package homes

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/node/internal/peers"
)

const (
	countPause    = 100 * time.Millisecond // between two counts of the homes, for each countTopics of them
	countTopics   = 256
	placePatience = electionTimeout / 2 // for the journal of the chosen node, which may still be forming
)

// placer spreads the first homes of replicated topics. It remembers its recent choices, because the registry shows a
// home only after its election, and many topics may begin at once.
type placer struct {
	mu     sync.Mutex
	recent map[string]placement // by topic

	owners  map[string]string // the last result of Homes.owners
	counted time.Time
}

type placement struct {
	node       string
	at         time.Time
	candidates int
}

// choose returns the candidate with the fewest homes, given the node of each topic that has one. A topic keeps its
// node when its election is repeated, unless more candidates have come since.
func (p *placer) choose(topic string, candidates peers.Members, owners map[string]string) (_ peers.Member, found bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	maps.DeleteFunc(p.recent, func(_ string, one placement) bool { return time.Since(one.at) > voteLife })
	earlier, repeated := p.recent[topic]
	switch {
	case len(candidates) == 0:
		return peers.Member{}, false
	case repeated && len(candidates) <= earlier.candidates:
		return candidates.Find(earlier.node)
	}
	delete(p.recent, topic)
	load := map[string]int{}
	for _, node := range owners {
		load[node]++
	}
	for other, one := range p.recent {
		if owners[other] == "" {
			load[one.node]++
		}
	}
	byLoad := func(a, b peers.Member) int { return cmp.Compare(load[a.ID], load[b.ID]) }
	chosen := slices.MinFunc(ranked(topic, candidates), byLoad)
	p.recent[topic] = placement{chosen.ID, time.Now(), len(candidates)}
	return chosen, true
}

// stillWaits reports whether a topic still waits for the node that choose has returned, if that has no journal yet.
func (p *placer) stillWaits(topic string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return time.Since(p.recent[topic].at) <= placePatience
}

// owners returns the node for which each topic's home counts. With many topics it returns a recent result, whose gaps
// placer.recent fills. The caller must not change it.
func (h *Homes) owners(members peers.Members) map[string]string {
	p := &h.placer
	p.mu.Lock()
	known, counted := p.owners, p.counted
	p.mu.Unlock()
	if time.Since(counted) < min(time.Duration(len(known)/countTopics)*countPause, voteLife/2) {
		return known
	}
	byTopic, byLocation := map[string]string{}, map[location]string{}
	for _, topic := range h.o.Registry.View().Topics() {
		at := h.recordOf(topic).at
		if at.isZero() {
			continue
		}
		if _, known := byLocation[at]; !known {
			owner, _ := h.ownerOf(at, members)
			byLocation[at] = owner.ID
		}
		byTopic[topic] = byLocation[at]
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.owners, p.counted = byTopic, time.Now()
	return byTopic
}
