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
	// countPause is how long a count of the homes is reused, for each countTopics topics in it.
	countPause = 100 * time.Millisecond

	countTopics = 256

	// placePatience is how long an election waits for the journal of the chosen node, which may still
	// be forming.
	placePatience = electionTimeout / 2
)

// placer spreads the first homes of replicated topics. It remembers its recent choices, because the registry shows a
// home only after its election, and many topics may begin at once.
type placer struct {
	mu sync.Mutex

	// recent holds the choices of the last voteLife, by topic.
	recent map[string]placement

	// owners caches the result of Homes.owners: the id of the node for which each topic's home counts.
	owners map[string]string

	// counted is when owners was computed.
	counted time.Time
}

// placement records which node was chosen for a topic's first home, and when.
type placement struct {
	node string
	at   time.Time

	// candidates is how many nodes there were to choose from. With more, the choice is made again.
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
	for _, topic := range h.o.Registry.Lookups.View().Topics() {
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
