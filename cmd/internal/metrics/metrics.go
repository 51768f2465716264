// Package metrics exports the state of a node to Prometheus.
//
// It defines the metrics, their names and their help texts (a test generates the tables of docs/reference/metrics.md from them). All values
// are read at scrape time; nothing is counted here, so it needs no locks and adds no cost per message. At most MaxQueues topics and
// channels get their own series, because high label cardinality hurts Prometheus.
package metrics

import (
	"compress/gzip"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/node/access"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/prometheus/common/expfmt"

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
	Disk     func() (api.Disk, error) // may be nil
	Mesh     func() Mesh              // nil for a node without a mesh
	Raft     func() raftstore.Status  // nil for a node without a mesh
	Registry func() Registry          // this node's copy of the registry
	Guards   func() Guards            // may be nil

	Publishes func() Publishes // may be nil

	Process func(io.Writer) error // writes the metrics of the process; may be nil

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
	RefusedConnections       int64
	DiskFree, DiskTotal      int64 // bytes; -1 if not known
	DiskReserve              int64
	UnsavedBytes             int64
	RefusedByDisk            []string // topics
	DiskRefusals             int64
	RemovedEarly             int64                    // retained messages
	Budgets                  map[policy.Budget]int64  // used bytes
	Journals                 map[string]journal.Stats // by durability
	Replicated               []replicas.Journal
	DeadLetterTopics         []string // that policies name, each once
	Refusals                 map[access.Refused]uint64
	BackupAge                time.Duration // 0 without a backup
	PolicyReloadFails        bool
	Uncounted                api.UncountedStores
	DiskSlow                 bool
	Memory                   *api.MemoryBudget // nil without a limit
	Uploads                  Uploads
}

// Uploads describes the large bodies that clients are sending.
type Uploads struct {
	Bytes   int64
	Waiting int
	Aborted uint64
}

// Mesh holds the node's gossip statistics and member list.
type Mesh struct {
	gossip.Stats
	Members []gossip.Member
	Unmet   []gossip.Member // further members, which have been away since this node started

	ClockDifference time.Duration // the largest, to the clock of another member
}

// Registry holds the size of the registry and its counts of rejected input.
type Registry struct {
	Documents, Entries int
	Garbage, Foreign   uint64
}

// Handler serves the metrics in Prometheus's text format.
func Handler(s Source) http.Handler {
	scrapes := make(chan struct{}, maxScrapes)
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		select {
		case scrapes <- struct{}{}:
			defer func() { <-scrapes }()
		default:
			http.Error(w, "too many scrapes at the same time, try again later", http.StatusServiceUnavailable)
			return
		}
		w.Header().Set("Content-Type", string(expfmt.NewFormat(expfmt.TypeTextPlain)))
		out := io.Writer(w)
		if strings.Contains(req.Header.Get("Accept-Encoding"), "gzip") {
			w.Header().Set("Content-Encoding", "gzip")
			packed := gzip.NewWriter(w)
			defer func() { _ = packed.Close() }()
			out = packed
		}
		if err := s.write(out); err != nil {
			s.Log.Warn("failed to write metrics", "err", err)
		}
	})
}

// write reads the current values and writes them.
func (s *Source) write(w io.Writer) error {
	if s.Process != nil {
		if err := s.Process(w); err != nil {
			return err
		}
	}
	now := newScrape()
	now.build(s.Build)
	node := s.Node()
	node.RefusedByDisk = node.RefusedByDisk[:min(len(node.RefusedByDisk), max(s.MaxQueues, 0))]
	now.node(node)
	now.journals(node)
	if s.Publishes != nil {
		now.publishes(s.Publishes(), s.MaxQueues, s.ExcludeEphemeral)
	}
	var diskByTopic map[string]api.TopicDisk
	if s.Disk != nil {
		if d, err := s.Disk(); err == nil { // the other metrics say more about a disk that cannot be read
			diskByTopic = now.disk(d)
		}
	}
	if s.Registry != nil {
		now.registry(s.Registry())
	}
	if s.Guards != nil {
		now.guards(s.Guards())
	}
	if s.Mesh != nil {
		now.mesh(s.Mesh())
	}
	if s.Raft != nil {
		if st := s.Raft(); st.Known() {
			now.raft(st)
		}
	}
	now.queues(s.Queues(), diskByTopic, s.MaxQueues, s.ExcludeEphemeral)
	return now.write(w)
}
