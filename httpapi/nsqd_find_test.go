package httpapi

import (
	"log/slog"
	"net/http"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/node"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

func TestNodeThatHasNotMetItsMeshCannotSayThatAReplicatedJobIsUnknown(t *testing.T) {
	dir, log := t.TempDir(), slog.New(slog.DiscardHandler)
	queues := node.NewQueues(nil, queue.Options{DataPath: dir, Log: log})
	t.Cleanup(func() { queues.Broker.Close() })
	lone := node.New(node.Options{
		Queues: queues, Registry: registry.New(registry.Options{ID: strings.Repeat("1", 32), DataPath: dir, Log: log}, nil), Log: log,
		LiveNodes: func() int { return 0 },
		Policies: []policy.Rule{
			{Pattern: "*", Source: policy.File, Policy: policy.Policy{"replace": "/id"}},
			{Pattern: "replicated*", Source: policy.File, Policy: policy.Policy{"replicas": "3"}},
			{Pattern: "*declared", Source: policy.File, Policy: policy.Policy{"auto-create": "false"}},
		},
	})
	lone.ApplyRegistry()
	for _, c := range []struct {
		topic    string
		unjoined bool
		want     int
	}{
		{"replicated", true, http.StatusServiceUnavailable},
		{"replicated-declared", true, http.StatusServiceUnavailable},
		{"replicated", false, http.StatusOK},
		{"single", true, http.StatusOK},
	} {
		n := newTestNode(t, func(o *NsqdOptions) { o.Node, o.MeshID = lone, func() (string, bool) { return "", c.unjoined } })
		if w := n.post("/find?id=1&topic="+c.topic, ""); w.Code != c.want {
			t.Errorf("%+v: got %d %s", c, w.Code, w.Body)
		}
	}
}
