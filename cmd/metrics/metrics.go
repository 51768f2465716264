// Package metrics exports the state of a node to Prometheus.
//
// It defines the metrics, their names and their help texts (a test generates the tables of docs/metrics.md from them). All values
// are read at scrape time; nothing is counted here, so it needs no locks and adds no cost per message. At most MaxQueues topics and
// channels get their own series, because high label cardinality hurts Prometheus.
package metrics

import (
	"log/slog"
	"net/http"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/nsqmesh/nsqmesh/gossip"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/replicas"
	"github.com/nsqmesh/nsqmesh/raftstore"
)

// maxScrapes limits concurrent requests, because each iterates over all topics. Further ones are refused.
const maxScrapes = 4

// Source provides the values of the metrics.
type Source struct {
	Queues   func() []api.Topic // of all topics
	Node     func() Node
	Mesh     func() Mesh             // nil for a node without a mesh
	Raft     func() raftstore.Status // nil for a node without a mesh
	Registry func() Registry         // this node's copy of the registry

	Build Build
	Log   *slog.Logger

	MaxQueues        int // limit for topics and channels with their own series
	ExcludeEphemeral bool
}

// Build holds the labels of build_info and node_info.
type Build struct{ Version, Nsqd, Name, Cluster, Zone, Region string }

// Node holds the values for the process as a whole.
type Node struct {
	Healthy, Ready, Draining bool
	Connections              int
	DiskFree, DiskTotal      int64                    // bytes; -1 if not known
	Journals                 map[string]journal.Stats // by durability
	Replicated               []replicas.Journal
}

// Mesh holds the node's gossip statistics and member list.
type Mesh struct {
	gossip.Stats
	Members []gossip.Member
}

// Registry holds the size of the registry and its counts of rejected input.
type Registry struct {
	Documents, Entries int
	Garbage, Foreign   uint64
}

// Handler serves the metrics in Prometheus format.
func Handler(s Source) http.Handler {
	r := prometheus.NewRegistry()
	r.MustRegister(&collector{s}, collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return promhttp.HandlerFor(r, promhttp.HandlerOpts{
		ErrorLog:            slog.NewLogLogger(s.Log.Handler(), slog.LevelWarn),
		MaxRequestsInFlight: maxScrapes,
	})
}

// collector builds all metrics from scratch on each scrape.
type collector struct{ source Source }

// Describe sends nothing, which makes the collector unchecked: the set of metrics depends on the node's state.
func (c *collector) Describe(chan<- *prometheus.Desc) {}

// Collect reads and sends the current values.
func (c *collector) Collect(out chan<- prometheus.Metric) {
	now, s := &scrape{out, map[string]*metric{}}, c.source
	now.build(s.Build)
	node := s.Node()
	now.node(node)
	now.journals(node)
	if s.Registry != nil {
		now.registry(s.Registry())
	}
	if s.Mesh != nil {
		now.mesh(s.Mesh())
	}
	if s.Raft != nil {
		if st := s.Raft(); st.Known() {
			now.raft(st)
		}
	}
	now.queues(s.Queues(), s.MaxQueues, s.ExcludeEphemeral)
}
