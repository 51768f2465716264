package metrics

import (
	"maps"
	"slices"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

// Guards holds the expiry of this node's certificates, and the weaknesses that it sees in the mesh.
type Guards struct {
	Expiry     map[string]int64 // Unix seconds, by option
	Weaknesses []api.Weakness
}

func (s *scrape) guards(g Guards) {
	for _, option := range slices.Sorted(maps.Keys(g.Expiry)) {
		gauge(s, "certificate_expiry_timestamp_seconds", "When the certificate or CA that this node uses for an option expires.",
			g.Expiry[option], "option", option)
	}
	for _, w := range g.Weaknesses {
		gauge(s, "weak_nodes", "Nodes on which a security option differs from the others, has a file that is unreadable or expires soon, "+
			"leaves links plain, or is unfinished, as a first gossip key is until all nodes require it. Absent while there are none.", len(w.Nodes), "kind", w.Kind, "option", w.Option)
	}
}
