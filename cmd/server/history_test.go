package server

import (
	"encoding/json"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

func TestHistoryAfterARestartLacksANodeOnlyIfAJournalIsUnanswered(t *testing.T) {
	t.Parallel()
	start := func(name, dir string, seeds ...string) testNode {
		return startNode(t, func(o *Options) { o.NodeName, o.DataPath, o.GossipSeeds, o.StopGrace = name, dir, seeds, 0 },
			func(s *Server) { s.seedTimeout = 0 })
	}
	answers := func(n testNode, method, path string, good func(text string) bool) {
		t.Helper()
		testkit.Wait(t, "the right answer to "+path, func() bool {
			status, text := call(t, "", method, n.Addresses().HTTP+path, `{"replicas":3,"retain":"1h"}`)
			return status == http.StatusOK && good(text)
		})
	}
	anything := func(string) bool { return true }
	a := start("a", t.TempDir())
	b, c := start("b", t.TempDir(), a.Addresses().Gossip), start("c", t.TempDir(), a.Addresses().Gossip)
	answers(c, "POST", "/policy/set?pattern=t", anything)
	answers(c, "POST", "/pub?topic=t", anything)
	for _, n := range []testNode{a, b} {
		testkit.Wait(t, "a node to have the topic, all copies and its members", func() bool {
			members, _ := os.ReadFile(n.file(membersFile))
			_, journals := call(t, "", "GET", n.Addresses().HTTP+"/journals", "")
			return n.broker.FindTopic("t") != nil && strings.Count(journals, `"voter":true`) == 9 && strings.Contains(string(members), c.id)
		})
	}
	for _, n := range []testNode{c, b, a} {
		n.stop()
	}

	const replay = "/channel/replay?topic=t&channel=new&from=start&preview=true"
	a = start("a", a.opts.DataPath)
	incomplete := func(text string) bool {
		return strings.Contains(text, "taken over") && !strings.Contains(text, "removed")
	}
	answers(a, "POST", replay, incomplete)
	answers(a, "GET", "/messages/find?topic=t", incomplete)
	start("b", b.opts.DataPath, a.Addresses().Gossip)
	answers(a, "POST", replay, func(text string) bool {
		var r api.Replay
		return json.Unmarshal([]byte(text), &r) == nil && r.Again > 0 && !slices.ContainsFunc(r.Nodes, func(n api.ReplayNode) bool { return n.Error != "" })
	})
}
