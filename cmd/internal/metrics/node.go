package metrics

import (
	"cmp"
	"maps"
	"runtime"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/gossip"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/standing"
	"github.com/nsqmesh/nsqmesh/node/access"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/replicas"
)

func (s *scrape) build(b Build) {
	gauge(s, "build_info", "Always 1. The labels name this release and the nsqd version that it is compatible with.", 1,
		"version", b.Version, "nsqd_version", b.Nsqd, "goversion", runtime.Version())
	gauge(s, "node_info", "Always 1. The labels identify this node.", 1,
		"node", b.Name, "cluster", b.Cluster, "zone", b.Zone, "region", b.Region)
}

func (s *scrape) node(n Node) {
	gauge(s, "healthy", "0 while writes fail or the disk is too full for them, as /ping reports, and otherwise 1.", oneIf(n.Healthy))
	gauge(s, "disk_slow", "1 if the disk has been slow or has hung within the last two minutes.", oneIf(n.DiskSlow))
	gauge(s, "ready", "1 if the node serves clients, as /health/ready reports.", oneIf(n.Ready))
	gauge(s, "draining", "1 if the node is draining, and forwards publishes to other nodes.", oneIf(n.Draining))
	gauge(s, "connections", "Open TCP connections of publishers and consumers.", n.Connections)
	counter(s, "connections_refused_total", "Connections turned away because file descriptors were short.", n.RefusedConnections)
	uncounted := map[string]int{}
	for _, store := range n.Uncounted {
		uncounted[store.Cause]++
	}
	for _, cause := range []string{api.StoreUnreadable, api.StoreClosed, api.StoreNoQuorum, api.StoreInElection} {
		gauge(s, "uncounted_stores", "Stores whose messages may be in no depth: unreadable disk queues, and replicas without a leader (closed, no-quorum or election).",
			uncounted[cause], "cause", cause)
	}
	for _, topic := range n.DeadLetterTopics {
		gauge(s, "dead_letter_topic", "Always 1. A policy names this topic as its dead-letter-topic, so its depth counts dead letters.", 1, "topic", topic)
	}
	for _, kind := range slices.SortedFunc(maps.Keys(n.Refusals), func(a, b access.Refused) int {
		return cmp.Or(cmp.Compare(a.Door, b.Door), cmp.Compare(a.Right, b.Right))
	}) {
		counter(s, "access_refusals_total",
			"Requests refused at tcp, http, admin or mesh, by the right that was missing; login means no valid credentials, "+
				"untried a client that lacks the required TLS or left without trying to log in, connection too many, "+
				"network an address outside trusted_networks.",
			n.Refusals[kind], "door", string(kind.Door), "right", kind.Right)
	}
	gauge(s, "policy_reload_failing", "1 while the policies of the config file cannot be read again, so that the old ones stay.", oneIf(n.PolicyReloadFails))
	if n.BackupAge > 0 {
		gauge(s, "backup_age_seconds", "Time since the last complete backup began that this node took part in. Absent before the first.", n.BackupAge.Seconds())
	}
	if m := n.Memory; m != nil {
		gauge(s, "memory_budget_bytes", "Memory that all queues of the node share. Beyond half of it, backlogs overflow to disk.", m.Budget)
		gauge(s, "memory_used_bytes", "Memory that counts against the budget. Messages in flight may exceed the budget by half.", m.Used)
		const help = "1 if, within the last minute, the lack of memory has slowed a channel, refused a deferred publish or a new id of replace or unique, or dropped ephemeral messages."
		gauge(s, "memory_holds_back", help, oneIf(m.Slows), "effect", "slowed")
		gauge(s, "memory_holds_back", help, oneIf(m.Refuses), "effect", "refused")
		gauge(s, "memory_holds_back", help, oneIf(m.Drops), "effect", "dropped")
		gauge(s, "upload_bytes", "Memory that large bodies hold or have reserved while they arrive and are stored.", n.Uploads.Bytes)
		gauge(s, "uploads_waiting", "Large bodies that wait for memory.", n.Uploads.Waiting)
		counter(s, "uploads_aborted_total", "Connections closed because their upload had stalled while others waited for memory.", n.Uploads.Aborted)
	}
	if n.DiskFree >= 0 {
		gauge(s, "disk_free_bytes", "Free space on the disk of the data directory. Absent on Windows.", n.DiskFree)
	}
	if n.DiskTotal >= 0 {
		gauge(s, "disk_size_bytes", "Size of the disk of the data directory. Absent on Windows.", n.DiskTotal)
		gauge(s, "disk_reserve_bytes", "Free space below which a node with durable topics refuses its largest topics. Absent on Windows.", n.DiskReserve)
	}
	gauge(s, "unsaved_bytes", "Disk space that a clean stop needs for the messages that are only in memory.", n.UnsavedBytes)
	for _, topic := range n.RefusedByDisk {
		gauge(s, "disk_refusing", "1 while this node's disk is too full for the topic. Another node may take its publishes. Absent otherwise.", 1, "topic", topic)
	}
	counter(s, "disk_refused_publishes_total", "Publishes that this node did not store because a disk was nearly full. Another node may have.", n.DiskRefusals)
	counter(s, "disk_removed_messages_total", "Retained messages that were removed early because the disk was nearly full.", n.RemovedEarly)
	for _, b := range slices.SortedFunc(maps.Keys(n.Budgets), func(a, b policy.Budget) int { return cmp.Compare(a.Pattern, b.Pattern) }) {
		gauge(s, "pattern_limit_bytes", "The max-bytes of a policy.", b.Bytes, "pattern", b.Pattern)
		gauge(s, "pattern_used_bytes", "Bytes on this node that count for that max-bytes.", n.Budgets[b], "pattern", b.Pattern)
	}
}

func (s *scrape) journals(n Node) {
	for _, durability := range slices.Sorted(maps.Keys(n.Journals)) {
		j := n.Journals[durability]
		gauge(s, "journal_size_bytes", "Size of the journal files, reserved space included. Durability is disk, fsync, or replicated for all replicas on this node.", j.Bytes, "durability", durability)
		gauge(s, "journal_retained_messages", "Messages that all channels have finished, retained for replay. Only its leader counts those of a replicated journal.",
			j.Retained, "durability", durability)
		counter(s, "journal_failures_total", "Failed journal writes and fsyncs. Publishes that waited for them were rejected.",
			j.Failures, "durability", durability)
		counter(s, "journal_damaged_total", "Damaged parts of a journal, whose messages could not be read.", j.Damaged, "durability", durability)
	}
	roles := map[string]int{}
	var stuck, missing, atRisk int
	var waiting int64
	var lag time.Duration
	for _, j := range n.Replicated {
		roles[j.Role]++
		stuck += oneIf(!j.Majority)
		if j.Role == replicas.RoleLeader {
			missing, atRisk, lag = missing+j.Missing, atRisk+oneIf(j.AtRisk), max(lag, j.Lag)
		}
		for _, n := range j.Waiting {
			waiting += n
		}
	}
	for _, role := range []string{replicas.RoleLeader, replicas.RoleFollower, replicas.RoleClosed} {
		gauge(s, "replicated_journals", "Journal replicas on this node, by role. Closed ones cannot be used.", roles[role], "role", role)
	}
	gauge(s, "replicated_journals_stuck", "Replicated journals on this node without a quorum. They cannot accept or deliver messages.", stuck)
	gauge(s, "replicated_copies_missing",
		"Replicas of the journals that this node leads that are missing, unreachable, behind or unable to write.", missing)
	gauge(s, "replicated_journals_at_risk",
		"Journals that this node leads and that the loss of one more node would stop, or that of a zone if the mesh has enough zones.", atRisk)
	gauge(s, "replicated_lag_seconds",
		"For how long the slowest reachable replica of a journal that this node leads has lacked an entry. Below 2 when in step.", lag.Seconds())
	gauge(s, "replicated_waiting_messages",
		"Messages that this node knows of in journals without a quorum. They are in no depth, and each replica reports them.", waiting)
}

func (s *scrape) registry(r Registry) {
	gauge(s, "registry_documents", "Node documents in this node's registry, including its own and those of dead nodes.", r.Documents)
	gauge(s, "registry_entries", "Entries in all node documents.", r.Entries)
	rejected := func(n uint64, reason string) {
		counter(s, "registry_rejected_total", "Updates from other nodes that were malformed (garbage) or of a kind that this release does not know (unknown).",
			n, "reason", reason)
	}
	rejected(r.Garbage, "garbage")
	rejected(r.Foreign, "unknown")
}

// leaverReporters is how many nodes name the members that have left. If all did, a rollout would make series by the square of their number.
const leaverReporters = 3

// leavers sends a series for each member that has stopped cleanly, so that alerts can tell it from a crashed one. Only
// the live nodes with the lowest ids do so, or the series would grow with the square of the mesh's size.
func (s *scrape) leavers(members []gossip.Member) {
	var live []gossip.Member
	leftEmpty := map[string]int64{} // by name, which several members may have had
	stopped := map[string]bool{}
	for _, m := range members {
		switch is := standingOf(m); {
		case is == standing.Up:
			live = append(live, m)
		case is == standing.StoppedEmpty:
			leftEmpty[m.Name] = max(leftEmpty[m.Name], m.Since.Unix())
		case is.Effects(m.Sidecar).Has(standing.AlertsAsStopped):
			stopped[m.Name] = true
		}
	}
	slices.SortFunc(live, func(a, b gossip.Member) int { return cmp.Compare(a.ID, b.ID) })
	if slices.IndexFunc(live, func(m gossip.Member) bool { return m.Self }) >= leaverReporters {
		return
	}
	for _, name := range slices.Sorted(maps.Keys(leftEmpty)) {
		gauge(s, "mesh_left_empty_timestamp_seconds", "When a member left empty. Only three nodes of the mesh report this.", leftEmpty[name], "member", name)
	}
	for _, name := range slices.Sorted(maps.Keys(stopped)) {
		gauge(s, "mesh_stopped_member", "1 for a member that was stopped cleanly with messages, replicas or a vote. Only three nodes of the mesh report this.",
			1, "member", name)
	}
}

func standingOf(m gossip.Member) standing.Standing { return standing.Of(m.Status.String(), m.Empty) }

// startGrace is how long the first nodes of a starting mesh wait for the others, before they count them as dead.
const startGrace = 10 * time.Minute

// unmetDead returns how many of the unmet members count as dead, so that a restart ends no alert. While most permanent
// nodes are down, the whole mesh may be starting, so those that nobody saw die get startGrace.
func (m Mesh) unmetDead() (dead int) {
	up, permanent := 0, 0
	for _, one := range slices.Concat(m.Members, m.Unmet) {
		if !one.Sidecar {
			permanent++
			up += oneIf(standingOf(one) == standing.Up)
		}
	}
	for _, one := range m.Unmet {
		effects := standingOf(one).Effects(one.Sidecar)
		mayBeStarting := 2*up < permanent && time.Since(one.Since) < startGrace
		if one.SeenDead {
			dead += oneIf(effects.Has(standing.AlertsAsDead))
		} else if !mayBeStarting {
			dead += oneIf(effects.Has(standing.AlertsUnseen))
		}
	}
	return dead
}

func (s *scrape) mesh(m Mesh) {
	members := map[gossip.Status]int{gossip.Dead: m.unmetDead()}
	for _, one := range m.Members {
		members[one.Status]++
	}
	// Send zeros too, so that alerts find the series.
	for _, status := range []gossip.Status{gossip.Alive, gossip.Suspect, gossip.Dead, gossip.Left} {
		gauge(s, "mesh_members", "Members by status, this node included. The dead include those that were lost before this node started.", members[status], "status", status.String())
	}
	s.leavers(m.Members)
	gauge(s, "mesh_clock_difference_seconds", "Largest difference between the clocks of this node and of a member; 0 up to 5 s.", m.ClockDifference.Seconds())
	gauge(s, "mesh_links", "Open links to other members.", m.Links)
	gauge(s, "mesh_serving", "1 if this node takes part in gossip.", oneIf(m.Serving))
	gauge(s, "mesh_isolated", "1 if this node receives nothing from any member. Silent members then keep their status.", oneIf(m.Isolated))
	gauge(s, "mesh_in_sync", "1 if this node was missing nothing at its last registry comparison with another member.", oneIf(m.InSync))
	gauge(s, "mesh_health_score", "This node's gossip health score, which rises when probes are late: 0 is healthy, 8 is bad.", m.HealthScore)
	gauge(s, "mesh_round_trip_seconds", "Longest round-trip time of all links.", m.MaxRoundTrip.Seconds())
	traffic := func(transport string, in, out uint64) {
		const help = "Bytes exchanged with other nodes: gossip over UDP (packet) and TCP (stream), and registry links (link)."
		counter(s, "mesh_traffic_bytes_total", help, in, "transport", transport, "direction", "in")
		counter(s, "mesh_traffic_bytes_total", help, out, "transport", transport, "direction", "out")
	}
	traffic("packet", m.PacketBytesIn, m.PacketBytesOut)
	traffic("stream", m.StreamBytesIn, m.StreamBytesOut)
	traffic("link", m.LinkBytesIn, m.LinkBytesOut)
	counter(s, "mesh_hints_total", "Registry changes received from other nodes.", m.Hints)
	counter(s, "mesh_pushes_total", "Registry changes sent over links.", m.Pushes)
	counter(s, "mesh_merges_total", "Chunks of other nodes' documents merged into the registry.", m.Merges)
	counter(s, "mesh_syncs_total", "Registry comparisons with other members (anti-entropy).", m.Syncs)
	counter(s, "mesh_pulls_total", "Requests to other members for missing registry changes.", m.Pulls)
	dropped := func(n uint64, what string) {
		counter(s, "mesh_dropped_total", "Dropped items, which anti-entropy repairs: changes that came too fast to send (push) or merge (chunk), "+
			"malformed ones (hint_garbage, chunk_garbage), and calls over the limit (call).",
			n, "what", what)
	}
	dropped(m.DroppedPushes, "push")
	dropped(m.DroppedChunks, "chunk")
	dropped(m.BadHints, "hint_garbage")
	dropped(m.BadChunks, "chunk_garbage")
	dropped(m.RefusedCalls, "call")
}
