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
	maxCounted    = 256                 // homes; chance spreads more of them evenly enough, and costs no counting
	placePatience = electionTimeout / 2 // for the journal of the chosen node, which may still be forming
)

// placer spreads the first homes of replicated topics. It remembers its recent choices, because the registry shows a
// home only after its election, and many topics may begin at once.
type placer struct {
	mu     sync.Mutex
	recent map[string]placement // by topic
}

type placement struct {
	node string
	at   time.Time
}

// choose returns the candidate with the fewest homes, given the node of each topic that has one. It finds none once the
// topic has waited too long for that node.
func (p *placer) choose(topic string, candidates peers.Members, owners map[string]string) (_ peers.Member, found bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	maps.DeleteFunc(p.recent, func(_ string, one placement) bool { return time.Since(one.at) > voteLife })
	earlier, repeated := p.recent[topic]
	switch {
	case len(candidates) == 0, repeated && time.Since(earlier.at) > placePatience:
		return peers.Member{}, false
	case repeated:
		return candidates.Find(earlier.node)
	}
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
	p.recent[topic] = placement{chosen.ID, time.Now()}
	return chosen, true
}

// owners returns the node for which each topic's home counts, or nil if there are more than maxCounted.
func (h *Homes) owners(members peers.Members) map[string]string {
	var homed []string
	for _, topic := range h.o.Registry.View().Topics() {
		if h.o.Registry.Home(topic) != "" {
			homed = append(homed, topic)
		}
		if len(homed) > maxCounted {
			return nil
		}
	}
	byTopic, byLocation := map[string]string{}, map[location]string{}
	for _, topic := range homed {
		at := h.recordOf(topic).at
		if _, known := byLocation[at]; !known {
			owner, _ := h.ownerOf(at, members)
			byLocation[at] = owner.ID
		}
		byTopic[topic] = byLocation[at]
	}
	return byTopic
}
