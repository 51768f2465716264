package metrics

import (
	"maps"
	"runtime"
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/gossip"
	"github.com/nsqmesh/nsqmesh/node/replicas"
)

func (s *scrape) build(b Build) {
	gauge(s, "build_info", "Always 1: what runs here, and the nsqd that it is compatible with.", 1,
		"version", b.Version, "nsqd_version", b.Nsqd, "goversion", runtime.Version())
	gauge(s, "node_info", "Always 1: which node this is.", 1,
		"node", b.Name, "cluster", b.Cluster, "zone", readable(b.Zone), "region", readable(b.Region))
}

// readable makes name valid UTF-8, as Prometheus requires of labels. Zones and regions may be any bytes.
func readable(name string) string { return strings.ToValidUTF8(name, "?") }

func (s *scrape) node(n Node) {
	gauge(s, "healthy", "1 if the last write to the disk succeeded, as /ping has it.", yes(n.Healthy))
	gauge(s, "ready", "1 if the node takes messages, as /health/ready has it.", yes(n.Ready))
	gauge(s, "draining", "1 if the node takes no messages any more because it is to go.", yes(n.Draining))
	gauge(s, "connections", "Connections of the TCP protocol, of producers and consumers.", n.Connections)
	if n.DiskFree >= 0 {
		gauge(s, "disk_free_bytes", "Room on the disk of the data folder; not on Windows.", n.DiskFree)
	}
	if n.DiskTotal >= 0 {
		gauge(s, "disk_size_bytes", "Size of that disk; not on Windows.", n.DiskTotal)
	}
}

func (s *scrape) journals(n Node) {
	for _, durability := range slices.Sorted(maps.Keys(n.Journals)) {
		j := n.Journals[durability]
		gauge(s, "journal_size_bytes", "Size of the files with the messages of durable topics.", j.Bytes, "durability", durability)
		gauge(s, "journal_retained_messages", "Messages that all channels have finished and that are kept to be read again.",
			j.Retained, "durability", durability)
		counter(s, "journal_failures_total", "Writes and syncs of a journal that failed. Publishes that waited for them were refused.",
			j.Failures, "durability", durability)
		counter(s, "journal_damaged_total", "Parts of a journal that could not be read, with their messages.", j.Damaged, "durability", durability)
	}
	roles := map[string]int{}
	stuck, missing := 0, 0
	for _, j := range n.Replicated {
		roles[j.Role]++
		stuck += yes(!j.Majority)
		if j.Role == replicas.RoleLeader {
			missing += j.Missing
		}
	}
	for _, role := range []string{replicas.RoleLeader, replicas.RoleFollower, replicas.RoleClosed} {
		gauge(s, "replicated_journals", "Copies of replicated journals on this node by role; closed ones cannot be used.", roles[role], "role", role)
	}
	gauge(s, "replicated_journals_stuck", "Of these, the journals without a majority: nothing can be published to them or delivered.", stuck)
	gauge(s, "replicated_copies_missing", "Copies on other nodes that are missing or do not answer, of the journals that this node leads.", missing)
}

func (s *scrape) registry(r Registry) {
	gauge(s, "registry_documents", "Nodes of whose topics and channels this node knows, itself and dead ones included.", r.Documents)
	gauge(s, "registry_entries", "What their documents hold in all.", r.Entries)
	rejected := func(n uint64, reason string) {
		counter(s, "registry_rejected_total", "What came from other nodes and could not be read, or was of a kind that this version does not know.",
			n, "reason", reason)
	}
	rejected(r.Garbage, "garbage")
	rejected(r.Foreign, "unknown")
}

func (s *scrape) mesh(m Mesh) {
	members := map[gossip.Status]int{}
	for _, one := range m.Members {
		members[one.Status]++
	}
	// Send zeros too, so that alerts find the series.
	for _, status := range []gossip.Status{gossip.Alive, gossip.Suspect, gossip.Dead, gossip.Left} {
		gauge(s, "mesh_members", "Members by status, this node included.", members[status], "status", status.String())
	}
	gauge(s, "mesh_links", "Links to other nodes that are up.", m.Links)
	gauge(s, "mesh_serving", "1 if this node takes part in gossip.", yes(m.Serving))
	gauge(s, "mesh_isolated", "1 if this node hears nobody and keeps silent members as they were.", yes(m.Isolated))
	gauge(s, "mesh_in_sync", "1 if this node lacked nothing when it last compared registries with another.", yes(m.InSync))
	gauge(s, "mesh_health_score", "How late this node's own answers to probes are: 0 is healthy, 8 is bad.", m.HealthScore)
	gauge(s, "mesh_round_trip_seconds", "The longest round trip of all links.", m.MaxRoundTrip.Seconds())
	traffic := func(transport string, in, out uint64) {
		const help = "Bytes between nodes: gossip by UDP (packet) and TCP (stream), links that carry the registry (link)."
		counter(s, "mesh_traffic_bytes_total", help, in, "transport", transport, "direction", "in")
		counter(s, "mesh_traffic_bytes_total", help, out, "transport", transport, "direction", "out")
	}
	traffic("packet", m.PacketBytesIn, m.PacketBytesOut)
	traffic("stream", m.StreamBytesIn, m.StreamBytesOut)
	traffic("link", m.LinkBytesIn, m.LinkBytesOut)
	counter(s, "mesh_hints_total", "Changes of the registry that other nodes sent to this one.", m.Hints)
	counter(s, "mesh_pushes_total", "Changes of the registry sent over links.", m.Pushes)
	counter(s, "mesh_merges_total", "Parts of other nodes' documents that were taken in.", m.Merges)
	counter(s, "mesh_syncs_total", "Comparisons of registries.", m.Syncs)
	counter(s, "mesh_pulls_total", "Requests for what was missing.", m.Pulls)
	dropped := func(n uint64, what string) {
		counter(s, "mesh_dropped_total", "What was dropped, to be repaired by the next comparison: changes not sent (push) or not merged (chunk) because they came too fast, what was unreadable (hint_garbage, chunk_garbage), calls beyond the limit (call).",
			n, "what", what)
	}
	dropped(m.DroppedPushes, "push")
	dropped(m.DroppedChunks, "chunk")
	dropped(m.BadHints, "hint_garbage")
	dropped(m.BadChunks, "chunk_garbage")
	dropped(m.RefusedCalls, "call")
}
