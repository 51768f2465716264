package httpapi

import (
	"encoding/json"
	"net/http"
	"slices"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/access"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

// Lists show a user who may see only some topics just those.

// viewsSome needs the right to view any one topic. The route's handler must leave out the hiddenTopics.
func viewsSome(*http.Request, *params) []access.Need {
	return []access.Need{{Rights: access.View, SomeTopic: true}}
}

// hiddenTopics returns a function that reports the topics which the sender must not see, or nil if she sees all.
func (r *router) hiddenTopics(req *http.Request) func(topic string) bool {
	const allTopics = ""
	if r.gate.Stranger(req).Sees(allTopics) { // even without credentials
		return nil
	}
	if p := r.gate.Sender(req); !p.Sees(allTopics) {
		return func(topic string) bool { return !p.Sees(topic) }
	}
	return nil
}

// hideStats removes every mention of the hidden topics from stats, including the connections that publish to them.
func hideStats(stats *api.Stats, hidden func(string) bool) {
	stats.Topics = slices.DeleteFunc(stats.Topics, func(t api.Topic) bool { return hidden(t.Name) })
	stats.Deleted = slices.DeleteFunc(stats.Deleted, hidden)
	stats.Uncounted = stats.Uncounted.OfTopics(func(topic string) bool { return !hidden(topic) })
	hiddenCount := func(p api.PubCount) bool { return hidden(p.Topic) }
	stats.Producers = slices.DeleteFunc(stats.Producers, func(c api.Client) bool {
		topicUnknown := len(c.PubCounts) == 0 // so it may be a hidden one
		return topicUnknown || slices.ContainsFunc(c.PubCounts, hiddenCount)
	})
	for _, t := range stats.Topics {
		for _, c := range t.Channels {
			for i := range c.Clients { // a consumer may publish, too
				c.Clients[i].PubCounts = slices.DeleteFunc(slices.Clone(c.Clients[i].PubCounts), hiddenCount)
			}
		}
	}
}

func visibleTopics(v *registry.View, hidden func(string) bool) []string {
	return slices.DeleteFunc(append([]string{}, v.Topics()...), hidden)
}

// topics serves /topics: the names of all topics that the sender may see.
func (a *lookupdAPI) topics(req *http.Request, _ *params) (any, error) {
	v := a.Directory.Lookups.View()
	if hidden := a.routes.hiddenTopics(req); hidden != nil {
		return map[string][]string{"topics": visibleTopics(v, hidden)}, nil
	}
	return json.RawMessage(v.TopicsJSON()), nil
}

// nodes lists all producers with the topics that the sender may see. It needs no login: clients find nodes to publish to
// here.
func (a *lookupdAPI) nodes(req *http.Request, _ *params) (any, error) {
	v, hidden := a.Directory.Lookups.View(), a.routes.hiddenTopics(req)
	if hidden == nil {
		return json.RawMessage(v.NodesJSON()), nil
	}
	type node struct {
		registry.Producer
		Tombstones []bool   `json:"tombstones"`
		Topics     []string `json:"topics"`
	}
	list := []node{}
	for _, whole := range v.Nodes() {
		n := node{whole.Producer, []bool{}, []string{}}
		for i, topic := range whole.Topics {
			if !hidden(topic) {
				n.Tombstones, n.Topics = append(n.Tombstones, whole.Tombstones[i]), append(n.Topics, topic)
			}
		}
		list = append(list, n)
	}
	return map[string][]node{"producers": list}, nil
}
