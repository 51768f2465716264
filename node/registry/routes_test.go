package registry

import (
	"encoding/json"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

func TestRoutesLeadToEveryMessage(t *testing.T) {
	kinds := map[string]Node{
		"a": {Relays: true}, "b": {Relays: true}, "draining": {Relays: true, Draining: true}, "norelay": {},
		"side": {Relays: true, Sidecar: true}, "side2": {Relays: true, Sidecar: true}, "side-norelay": {Sidecar: true},
		"stopping": {Relays: true, Draining: true, Stopping: true},
	}
	for name, c := range map[string]struct {
		nodes                              string // the first is asked, and those with a star have the topic
		tombstoned                         string
		outside, forbidden, stock, publish bool
		want                               string // :0 marks a producer without an HTTP port
	}{
		"the asked node stands in":   {nodes: "b a side*", want: "side b"},
		"it comes before the others": {nodes: "b side* side2*", want: "side b side2"},
		"a sidecar names another":    {nodes: "side* draining norelay a", want: "side a"},
		"nobody can stand in":        {nodes: "draining norelay side*", want: "side"},
		"a permanent node has it":    {nodes: "a b* side*", want: "b side"},
		"its permanent node drains":  {nodes: "a draining* side*", want: "draining a side"},
		"a stock nsqd cannot relay":  {nodes: "a side*", stock: true, want: "side a stock"},
		"only a stock nsqd has it":   {nodes: "a side", stock: true, want: "stock"},
		"the sidecar does not relay": {nodes: "a side side-norelay*", want: "side-norelay"},
		"the policy forbids it":      {nodes: "a side*", forbidden: true, want: "side"},
		"tombstoned sidecar":         {nodes: "a side*", tombstoned: "side", want: ""},
		"tombstoned stand-in":        {nodes: "a b side*", tombstoned: "a", want: "side b"},
		"tombstoned holder":          {nodes: "a* side*", tombstoned: "a", want: "side"},

		"outside":                    {outside: true, nodes: "a b* draining* side*", want: "out:0"},
		"outside, a single node":     {outside: true, nodes: "a*", want: "out"},
		"outside, only here":         {outside: true, nodes: "a* b side", want: "out"},
		"outside, only elsewhere":    {outside: true, nodes: "a b*", want: "out:0"},
		"outside, other tombstoned":  {outside: true, nodes: "a* b*", tombstoned: "b", want: "out"},
		"outside, some cannot relay": {outside: true, nodes: "a* norelay*", stock: true, want: "out norelay stock"},
		"outside, none can relay":    {outside: true, nodes: "a norelay*", want: "norelay"},
		"outside, no relay here":     {outside: true, nodes: "norelay a*", want: "a"},
		"outside, forbidden":         {outside: true, nodes: "a* b*", forbidden: true, want: "a b"},
		"outside, draining here":     {outside: true, nodes: "draining* a*", want: "out a"},
		"outside, stopping here":     {outside: true, nodes: "stopping* a*", want: "out:0"},
		"publisher, stopping here":   {outside: true, publish: true, nodes: "stopping* a*", want: "out"},
		"outside, tombstoned here":   {outside: true, nodes: "a* b*", tombstoned: "a", want: "b"},
		"outside, all tombstoned":    {outside: true, nodes: "a b*", tombstoned: "b", want: ""},
		"publisher outside":          {outside: true, publish: true, nodes: "a b* norelay", want: "out"},
		"publisher, tombstoned here": {outside: true, publish: true, nodes: "a* b", tombstoned: "a", want: "b"},
	} {
		t.Run(name, func(t *testing.T) {
			m, nodes := &mesh{rng: rand.New(rand.NewPCG(1, 2))}, strings.Fields(c.nodes)
			for i := range nodes {
				m.nodes = append(m.nodes, New(Options{ID: id(i), Generation: 1}, nil))
				m.nodes[i].Connect(lossyMembership{m, i})
			}
			for i, word := range nodes {
				host, hasTopic := strings.CutSuffix(word, "*")
				n := kinds[host]
				n.BroadcastAddress, n.TCPPort, n.HTTPPort = host, 1, 2
				m.nodes[i].SetNode(n)
				if hasTopic {
					m.nodes[i].SetTopic("t", Topic{})
				}
			}
			for !m.agrees() {
				m.round()
			}
			asked := m.nodes[0]
			if c.stock {
				asked.Lookups.Identify(Producer{RemoteAddress: "x", BroadcastAddress: "stock", TCPPort: 1, HTTPPort: 2}).Register("t", "")
			}
			asked.Lookups.View() // the tombstone must replace a view that exists
			asked.Lookups.TombstoneProducer("t", c.tombstoned+":2")
			routes := Routes{View: asked.Lookups.View(), Relayed: func(string) bool { return !c.forbidden }}
			if c.outside {
				routes.ExternalHost, routes.ExternalPort = "out", 9
			}
			text := routes.LookupJSON("t")
			if c.publish {
				text = routes.PublishJSON("t")
			}
			var answer struct{ Producers []Producer }
			err := json.Unmarshal(text, &answer)
			isAt := func(p Producer, word string) bool {
				host, withheld := strings.CutSuffix(word, ":0")
				return p.BroadcastAddress == host && (p.HTTPPort == 0) == withheld
			}
			if err != nil || !slices.EqualFunc(answer.Producers, strings.Fields(c.want), isAt) {
				t.Errorf("got %s, want %q", text, c.want)
			}
			if text := routes.LookupJSON("unknown"); text != nil {
				t.Errorf("an unknown topic has the answer %s", text)
			}
		})
	}
}
