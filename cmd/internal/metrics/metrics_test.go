package metrics

import (
	"bytes"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil/promlint"

	"github.com/nsqmesh/nsqmesh/node/access"
	"github.com/nsqmesh/nsqmesh/node/policy"

	"github.com/nsqmesh/nsqmesh/cmd/internal/metrics/process"
	"github.com/nsqmesh/nsqmesh/gossip"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/raftstore"
)

var write = flag.Bool("write", false, "write the tables of docs/reference/metrics.md")

// busy returns a Source that produces every metric.
func busy() Source {
	return Source{
		Process: func(w io.Writer) error { return WriteLog(w, 2) },
		Queues: func() []api.Topic {
			return []api.Topic{
				{Name: "orders", Depth: 3, BackendDepth: 1, MessageCount: 10, MessageBytes: 200, Duplicates: 21, WithoutID: 22, OtherBodies: 31, RememberedIDs: 32, ForgottenIDs: 33, RefusedWithoutField: 34, JobIDs: 37, ReplacedCount: 38, CancelledCount: 39, Restoring: true, Lost: api.Lost{Emptied: 16}, Paused: true, Channels: []api.Channel{
					{Name: "billing", Depth: 7, BackendDepth: 2, InFlight: 4, Deferred: 5, MessageCount: 9, RequeueCount: 6, TimeoutCount: 8,
						Lost: api.Lost{Expired: 13, DeadLettered: 14, Filtered: 17}, ReadyCount: 15, Keys: &api.Keys{Keys: 23, Behind: 24, Full: true, WithoutKey: 25, Delayed: 19}, Unfiltered: 18, PostponeCount: 26, ReplacedCount: 40, CancelledCount: 41, Throttled: "max-rate",
						ZoneLocalCount: 1, RegionLocalCount: 2, GlobalCount: 6, ClientCount: 3, Relayed: []api.Relayed{{Node: "n2", Received: 11, Sent: 12}},
						Latency: api.Latency{Count: 1, Percentiles: []api.Percentile{{Quantile: 0.999, Value: 25e6}}}},
					{Name: "tail#ephemeral", Depth: 1, Paused: true},
				}},
				{Name: "refunds", MessageCount: 1},
			}
		},
		Node: func() Node {
			return Node{Healthy: true, Ready: true, Connections: 2, DiskFree: 5, DiskTotal: 10, DeadLetterTopics: []string{"letters"},
				Memory:    &api.MemoryBudget{Budget: 40, Used: 41, Slows: true},
				BackupAge: time.Hour, DiskRefusals: 3, UnsavedBytes: 8, RefusedByDisk: []string{"orders"},
				RemovedEarly: 4, Budgets: map[policy.Budget]int64{{Pattern: "logs*", Bytes: 9}: 7},
				Refusals: map[access.Refused]uint64{{Door: access.TCP, Right: "publish"}: 1},
				Journals: map[string]journal.Stats{"fsync": {Bytes: 6, Retained: 5, Damaged: 7, Failures: 8}}}
		},
		Publishes: func() Publishes {
			return Publishes{
				Schedules: map[string]api.Schedule{"orders": {NextTick: time.Unix(35, 0), LateMs: 36_000}},
				Refusals:  []api.TopicRefusal{{Topic: "orders", Reason: api.RefusedFull, Now: true}, {Topic: "orders", Reason: api.RefusedDenied, Lately: 1}},
				Refused:   map[api.Reason]uint64{api.RefusedFull: 4},
				Times:     map[string]Histogram{"fsync": {AtMost: map[time.Duration]uint64{time.Millisecond: 2}, Count: 3, Sum: time.Second}},
			}
		},
		Disk: func() (api.Disk, error) {
			return api.Disk{Topics: []api.TopicDisk{{Topic: "orders", Waiting: 1, Retained: 2, Copies: 3}, {Topic: "refunds", Waiting: 4}}, Rest: api.DiskRest{Journals: 9}}, nil
		},
		Mesh: func() Mesh {
			return Mesh{
				Stats: gossip.Stats{Links: 2, InSync: true, LinkBytesIn: 70, DroppedPushes: 3},
				Members: []gossip.Member{
					{Status: gossip.Alive, Self: true}, {Status: gossip.Alive}, {Status: gossip.Dead}, {Status: gossip.Left, Name: "evicted"},
					{Status: gossip.Left, Name: "sidecar", Empty: true, Since: time.Unix(90, 0)},
					{Status: gossip.Left, Name: "sidecar", Empty: true, Since: time.Unix(60, 0)},
				},
			}
		},
		Raft: func() raftstore.Status {
			return raftstore.Status{
				Candidate: true, Role: "leader", Authority: true, Cluster: "g1", Leader: "node1", Term: 4, LastIndex: 9, CommitIndex: 8, Applied: 7,
				Snapshot: 5, Snapshots: 2, SnapshotAge: 90 * time.Second, LastContact: 250 * time.Millisecond,
				Servers: []raftstore.Server{{Voter: true, Alive: true}, {Voter: true, Alive: true}, {Voter: true}, {Alive: true}},
			}
		},
		Guards: func() Guards {
			return Guards{map[string]int64{"tls-cert": 1}, []api.Weakness{{Kind: "differs", Option: "auth-file", Nodes: []string{"b"}}}}
		},
		Registry:  func() Registry { return Registry{Documents: 3, Entries: 12, Garbage: 1} },
		Build:     Build{"1.2.3", "1.3.0", "node1", "shop", "a", "eu"},
		Log:       slog.New(slog.DiscardHandler),
		MaxQueues: 100,
	}
}

func pageOf(t *testing.T, s Source) string {
	t.Helper()
	w := httptest.NewRecorder()
	Handler(s).ServeHTTP(w, httptest.NewRequest("GET", "/metrics", nil))
	if w.Code != 200 {
		t.Fatalf("got %d %s", w.Code, w.Body)
	}
	return w.Body.String()
}

func TestMetrics(t *testing.T) {
	tests := map[string]struct {
		change       func(*Source)
		shows, hides []string
	}{
		"a topic": {nil, []string{
			`nsqmesh_topic_depth_messages{topic="orders"} 3`, `nsqmesh_topic_backend_depth_messages{topic="orders"} 1`,
			`nsqmesh_topic_messages_total{topic="orders"} 10`, `nsqmesh_topic_message_bytes_total{topic="orders"} 200`,
			`nsqmesh_topic_channels{topic="orders"} 2`, `nsqmesh_topic_paused{topic="orders"} 1`, `nsqmesh_topic_paused{topic="refunds"} 0`}, nil},
		"publishes": {nil, []string{`nsqmesh_topic_refusing{reason="full",topic="orders"} 1`, `nsqmesh_refused_publishes_total{reason="full"} 4`,
			`nsqmesh_publish_duration_seconds_bucket{durability="fsync",le="0.001"} 2`, `nsqmesh_publish_duration_seconds_bucket{durability="fsync",le="+Inf"} 3`},
			[]string{`refusing{reason="denied"`}},
		"a stopped member that is missed": {nil, []string{`nsqmesh_mesh_stopped_member{member="evicted"} 1`}, []string{`stopped_member{member="sidecar"`}},
		"a member that died before this node started": {func(s *Source) {
			s.Mesh = func() Mesh { return Mesh{Unmet: []gossip.Member{{Status: gossip.Dead, SeenDead: true}}} }
		}, []string{`nsqmesh_mesh_members{status="dead"} 1`}, nil},
		"the room for a stop": {nil, []string{`nsqmesh_unsaved_bytes 8`, `nsqmesh_disk_refusing{topic="orders"} 1`}, nil},
		"the use of the disk": {nil, []string{`nsqmesh_topic_disk_bytes{topic="orders",use="copies"} 3`,
			`nsqmesh_disk_used_bytes{use="waiting"} 5`, `nsqmesh_disk_used_bytes{use="journals"} 9`}, nil},
		"a channel": {nil, []string{
			`nsqmesh_channel_depth_messages{channel="billing",topic="orders"} 7`, `nsqmesh_channel_backend_depth_messages{channel="billing",topic="orders"} 2`,
			`nsqmesh_channel_in_flight_messages{channel="billing",topic="orders"} 4`, `nsqmesh_channel_deferred_messages{channel="billing",topic="orders"} 5`,
			`nsqmesh_channel_messages_total{channel="billing",topic="orders"} 9`, `nsqmesh_channel_requeues_total{channel="billing",topic="orders"} 6`,
			`nsqmesh_channel_timeouts_total{channel="billing",topic="orders"} 8`, `nsqmesh_channel_consumers{channel="billing",topic="orders"} 3`,
			`nsqmesh_channel_paused{channel="billing",topic="orders"} 0`, `nsqmesh_channel_paused{channel="tail#ephemeral",topic="orders"} 1`}, nil},
		"lost messages by reason, only where there are any": {nil, []string{
			`nsqmesh_channel_lost_messages_total{channel="billing",reason="expired",topic="orders"} 13`,
			`nsqmesh_channel_lost_messages_total{channel="billing",reason="dead-lettered",topic="orders"} 14`,
			`nsqmesh_channel_ready_messages{channel="billing",topic="orders"} 15`}, []string{`channel="billing",reason="emptied"`}},
		"the age of the oldest message": {func(s *Source) {
			s.Queues = func() []api.Topic {
				return []api.Topic{{Name: "t", Channels: []api.Channel{{Name: "late", Oldest: time.Now().Add(-50000 * time.Second).UnixNano()}, {Name: "empty"}}}}
			}
		}, []string{`nsqmesh_channel_oldest_message_age_seconds{channel="late",topic="t"} 500`,
			`nsqmesh_channel_oldest_message_age_seconds{channel="empty",topic="t"} 0`}, nil},
		"messages that were lost in a topic": {nil, []string{`nsqmesh_topic_lost_messages_total{reason="emptied",topic="orders"} 16`}, nil},
		"latency is in seconds, by percentile": {nil, []string{
			`nsqmesh_channel_processing_latency_seconds{channel="billing",percentile="99.9",topic="orders"} 0.025`}, nil},
		"deliveries by locality only where they are counted": {nil,
			[]string{`nsqmesh_channel_deliveries_total{channel="billing",locality="region",topic="orders"} 2`},
			[]string{`nsqmesh_channel_deliveries_total{channel="tail`}},
		"keys and duplicates only where a policy has them": {nil, []string{
			`nsqmesh_topic_duplicate_messages_total{topic="orders"} 21`, `nsqmesh_topic_messages_without_id_total{topic="orders"} 22`,
			`nsqmesh_topic_other_body_duplicates_total{topic="orders"} 31`,
			`nsqmesh_topic_remembered_ids{topic="orders"} 32`,
			`nsqmesh_topic_forgotten_ids_total{topic="orders"} 33`,
			`nsqmesh_topic_missing_field_publishes_total{topic="orders"} 34`,
			`nsqmesh_channel_delayed_keys{channel="billing",topic="orders"} 19`,
			`nsqmesh_channel_keys{channel="billing",topic="orders"} 23`, `nsqmesh_channel_behind_key_messages{channel="billing",topic="orders"} 24`,
			`nsqmesh_channel_keys_full{channel="billing",topic="orders"} 1`, `nsqmesh_channel_messages_without_key_total{channel="billing",topic="orders"} 25`},
			[]string{`nsqmesh_channel_keys{channel="tail`, `duplicate_messages_total{topic="refunds"}`}},
		"relayed messages": {nil, []string{
			`nsqmesh_channel_relayed_messages_total{channel="billing",direction="in",node="n2",topic="orders"} 11`,
			`nsqmesh_channel_relayed_messages_total{channel="billing",direction="out",node="n2",topic="orders"} 12`}, nil},
		"sums of the node": {nil, []string{
			"nsqmesh_topics 2", "nsqmesh_channels 2", "nsqmesh_depth_messages 11", "nsqmesh_backend_depth_messages 3",
			"nsqmesh_in_flight_messages 4", "nsqmesh_deferred_messages 5", `nsqmesh_metrics_left_out{kind="channel"} 0`}, nil},
		"beyond the limit topics and channels are counted, and still in the sums": {func(s *Source) { s.MaxQueues = 2 },
			[]string{`nsqmesh_metrics_left_out{kind="topic"} 1`, `nsqmesh_metrics_left_out{kind="channel"} 1`, "nsqmesh_topics 2",
				"nsqmesh_depth_messages 11", `channel="billing"`},
			[]string{"refunds", "tail#"}},
		"a limit of 0 leaves all out": {func(s *Source) { s.MaxQueues = 0 },
			[]string{`nsqmesh_metrics_left_out{kind="topic"} 2`, "nsqmesh_topics 2"}, []string{"orders"}},
		"without ephemeral ones": {func(s *Source) { s.ExcludeEphemeral = true },
			[]string{`nsqmesh_metrics_left_out{kind="channel"} 1`, "nsqmesh_channels 2", "nsqmesh_depth_messages 11"}, []string{"tail"}},
		"the node": {nil, []string{"nsqmesh_healthy 1", "nsqmesh_ready 1", "nsqmesh_draining 0", "nsqmesh_connections 2",
			"nsqmesh_disk_refused_publishes_total 3", "nsqmesh_disk_removed_messages_total 4", `nsqmesh_pattern_used_bytes{pattern="logs*"} 7`,
			"nsqmesh_memory_budget_bytes 40", `nsqmesh_memory_holds_back{effect="slowed"} 1`, `nsqmesh_memory_holds_back{effect="dropped"} 0`,
			"nsqmesh_disk_free_bytes 5", "nsqmesh_disk_size_bytes 10", `nsqmesh_dead_letter_topic{topic="letters"} 1`,
			`nsqmesh_journal_size_bytes{durability="fsync"} 6`, `nsqmesh_journal_retained_messages{durability="fsync"} 5`, `nsqmesh_journal_damaged_total{durability="fsync"} 7`, `nsqmesh_journal_failures_total{durability="fsync"} 8`,
			`nsqmesh_node_info{cluster="shop",node="node1",region="eu",zone="a"} 1`, `nsqd_version="1.3.0",version="1.2.3"`}, nil},
		"a disk of unknown size is not shown": {func(s *Source) { s.Node = func() Node { return Node{DiskFree: -1, DiskTotal: -1} } },
			[]string{"nsqmesh_healthy 0"}, []string{"nsqmesh_disk_free", "nsqmesh_disk_size"}},
		"a zone that is not UTF-8": {func(s *Source) { s.Build.Zone = "a\xff" }, []string{`zone="a?"`}, nil},
		"the mesh": {nil, []string{"nsqmesh_mesh_links 2", "nsqmesh_mesh_in_sync 1", "nsqmesh_mesh_isolated 0",
			`nsqmesh_mesh_left_empty_timestamp_seconds{member="sidecar"} 90`,
			`nsqmesh_mesh_members{status="alive"} 2`, `nsqmesh_mesh_members{status="dead"} 1`, `nsqmesh_mesh_members{status="suspect"} 0`,
			`nsqmesh_mesh_traffic_bytes_total{direction="in",transport="link"} 70`, `nsqmesh_mesh_dropped_total{what="push"} 3`}, nil},
		"a node without a mesh": {func(s *Source) { s.Mesh = nil }, []string{"nsqmesh_topics 2"}, []string{"nsqmesh_mesh"}},
		"raft": {nil, []string{`nsqmesh_raft_info{cluster_id="g1"} 1`, "nsqmesh_raft_authority 1", "nsqmesh_raft_candidate 1", "nsqmesh_raft_has_leader 1",
			"nsqmesh_raft_has_quorum 1", "nsqmesh_raft_is_leader 1", `nsqmesh_raft_voters{alive="yes"} 2`, `nsqmesh_raft_voters{alive="no"} 1`,
			"nsqmesh_raft_spares 1", "nsqmesh_raft_term 4", "nsqmesh_raft_last_index 9", "nsqmesh_raft_commit_index 8", "nsqmesh_raft_applied_index 7",
			"nsqmesh_raft_last_contact_seconds 0.25", "nsqmesh_raft_snapshots_total 2", "nsqmesh_raft_snapshot_index 5",
			"nsqmesh_raft_snapshot_age_seconds 90"}, nil},
		"a node that only follows a group has no log": {func(s *Source) {
			s.Raft = func() raftstore.Status {
				return raftstore.Status{Role: "follower", Cluster: "g1", Leader: "node1", Applied: 7, SnapshotAge: -1, LastContact: -1}
			}
		}, []string{"nsqmesh_raft_has_leader 1", "nsqmesh_raft_is_leader 0", "nsqmesh_raft_applied_index 7"},
			[]string{"raft_term", "raft_commit_index", "raft_snapshot", "raft_last_contact"}},
		"no leader is reported as 0": {func(s *Source) {
			s.Raft = func() raftstore.Status {
				return raftstore.Status{Authority: true, Cluster: "g1", LastLeader: "node1", SnapshotAge: -1, LastContact: -1}
			}
		}, []string{"nsqmesh_raft_has_leader 0", "nsqmesh_raft_has_quorum 0"}, nil},
		"a mesh without candidates": {func(s *Source) { s.Raft = func() raftstore.Status { return raftstore.Status{} } },
			[]string{"nsqmesh_mesh_links 2"}, []string{"nsqmesh_raft"}},
		"the registry": {nil, []string{"nsqmesh_registry_documents 3", "nsqmesh_registry_entries 12",
			`nsqmesh_registry_rejected_total{reason="garbage"} 1`}, nil},
		"Go and the process": {func(s *Source) { s.Process = process.WriteMetrics }, []string{"go_goroutines ", "go_memstats_heap_alloc_bytes ", "go_info{"}, nil},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			s := busy()
			if test.change != nil {
				test.change(&s)
			}
			got := pageOf(t, s)
			for _, want := range test.shows {
				if !strings.Contains(got, want) {
					t.Errorf("lacks %s", want)
				}
			}
			for _, not := range test.hides {
				if strings.Contains(got, not) {
					t.Errorf("shows %s", not)
				}
			}
		})
	}
}

// TestNames runs Prometheus's linter for names, units and help texts.
func TestNames(t *testing.T) {
	problems, err := promlint.New(strings.NewReader(pageOf(t, busy()))).Lint()
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range problems {
		t.Errorf("%s: %s", p.Metric, p.Text)
	}
	seen := map[string]bool{}
	for _, m := range allMetrics() {
		if seen[m.name] {
			t.Errorf("%s is defined twice", m.name)
		}
		seen[m.name] = true
		if !strings.HasSuffix(m.help, ".") || len(m.help) < 10 {
			t.Errorf("%s: help %q is not a sentence", m.name, m.help)
		}
	}
	for _, line := range strings.Split(pageOf(t, busy()), "\n") {
		if name, _, _ := strings.Cut(strings.TrimPrefix(line, "# HELP "), " "); strings.HasPrefix(line, "# HELP nsqmesh") {
			delete(seen, name)
		}
	}
	if len(seen) > 0 {
		t.Errorf("never shown: %v", seen)
	}
}

// TestManyTopics checks that MaxQueues limits the size of a scrape.
func TestManyTopics(t *testing.T) {
	s := busy()
	s.Queues = func() (all []api.Topic) {
		for i := range 5000 {
			all = append(all, api.Topic{Name: fmt.Sprintf("t%04d", i), Channels: []api.Channel{{Name: "c"}}})
		}
		return all
	}
	got := pageOf(t, s)
	if n := strings.Count(got, "\nnsqmesh_topic_depth_messages{"); n != 50 || !strings.Contains(got, `left_out{kind="topic"} 4950`) {
		t.Errorf("%d topics are shown", n)
	}
}

func TestScrapesAreCompressedOnRequest(t *testing.T) {
	s := httptest.NewServer(Handler(busy()))
	defer s.Close()
	resp, err := s.Client().Get(s.URL)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if page, err := io.ReadAll(resp.Body); err != nil || !resp.Uncompressed || !bytes.Contains(page, []byte("nsqmesh_topics 2")) {
		t.Errorf("compressed: %v, error: %v, page: %.100s", resp.Uncompressed, err, page)
	}
}

// sections are the metrics in the order of docs/reference/metrics.md.
var sections = []struct {
	title string
	send  func(*scrape, Source)
}{
	{"Topics", func(now *scrape, s Source) { now.topic(&s.Queues()[0]) }},
	{"Channels", func(now *scrape, s Source) { now.channel("", &s.Queues()[0].Channels[0]) }},
	{"Publishes", func(now *scrape, s Source) { now.publishes(s.Publishes(), s.MaxQueues, false) }},
	{"The node", func(now *scrape, s Source) {
		now.queues(nil, nil, 0, false)
		now.node(s.Node())
		now.build(s.Build)
		now.log(0)
	}},
	{"Durable topics", func(now *scrape, s Source) { now.journals(s.Node()) }},
	{"The data directory", func(now *scrape, s Source) {
		d, _ := s.Disk()
		now.topicDisk(now.disk(d)["orders"])
	}},
	{"The registry", func(now *scrape, s Source) { now.registry(s.Registry()) }},
	{"The mesh", func(now *scrape, s Source) { now.mesh(s.Mesh()) }},
	{"Security", func(now *scrape, s Source) { now.guards(s.Guards()) }},
	{"Raft", func(now *scrape, s Source) { now.raft(s.Raft()) }},
}

// metricsOf returns the metrics of a section, in the order in which they are sent.
func metricsOf(send func(*scrape, Source)) []*metric {
	now := newScrape()
	send(now, busy())
	return now.order
}

func allMetrics() (all []*metric) {
	for _, c := range sections {
		all = append(all, metricsOf(c.send)...)
	}
	return all
}

// TestDocs compares the tables in docs/reference/metrics.md with ours, or writes them.
func TestDocs(t *testing.T) {
	const page = "../../../docs/reference/metrics.md"
	written, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	b := bytes.NewBuffer(bytes.Clone(written[:bytes.Index(written, []byte("\n## Topics\n"))]))
	for _, c := range sections {
		fmt.Fprintf(b, "\n## %s\n\n| metric | kind | labels | meaning |\n|---|---|---|---|\n", c.title)
		for _, m := range metricsOf(c.send) {
			kind := strings.ToLower(m.kind.String())
			fmt.Fprintf(b, "| `%s` | %s | %s | %s |\n", m.name, kind, strings.Join(m.labels, ", "), m.help)
		}
	}
	if bytes.Equal(written, b.Bytes()) {
		return
	}
	if !*write {
		t.Fatal("docs/reference/metrics.md differs from the tables: run go test ./cmd/internal/metrics -write")
	}
	if err := os.WriteFile(page, b.Bytes(), 0o644); err != nil {
		t.Fatal(err)
	}
}
