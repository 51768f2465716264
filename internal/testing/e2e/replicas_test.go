package e2e

import (
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// replicated is a mesh of three nodes that come back where they were, with a topic that all of them store, under load.
type replicated struct {
	t     *testing.T
	nodes []*process
	seeds []string // flags
	load  *load
	all   *tally
}

func startReplicated(t *testing.T) *replicated {
	t.Helper()
	r := startReplicas(t)
	post(t, r.nodes[0].nsqd("/topic/create?topic=orders"), "")
	post(t, r.nodes[0].nsqd("/channel/create?topic=orders&channel=c"), "")
	const most = 400_000
	r.all = newTally(most)
	for range 2 {
		c := newConsumer(t, "orders", "c", 100, r.all.handle)
		var lookups []string
		for _, p := range r.nodes {
			lookups = append(lookups, p.addr.LookupHTTP)
		}
		if err := c.ConnectToNSQLookupds(lookups); err != nil {
			t.Fatal(err)
		}
	}
	testkit.Wait(t, "consumers at every node", func() bool {
		return !slices.ContainsFunc(r.nodes, func(p *process) bool { return p.topic("orders").channel("c").Clients < 2 })
	})
	r.load = startLoad(t, r.nodes, most)
	return r
}

// startReplicas starts the nodes without load.
func startReplicas(t *testing.T, flags ...string) *replicated {
	t.Helper()
	r := &replicated{t: t}
	const timeout = "--msg-timeout=30s" // within patience: a message that was relayed through a killed node stays in flight until then
	for range 3 {
		r.nodes = append(r.nodes, newNode(t, t.TempDir(), slices.Concat(fixedPorts(t), []string{timeout}, flags)...))
	}
	for _, p := range r.nodes {
		p.start(r.seeds...)
		r.seeds = append(r.seeds, "--gossip-seed="+p.addr.Gossip)
	}
	for _, p := range r.nodes {
		p.flags = append(p.flags, r.seeds...)
	}
	waitForNodes(t, 3, r.nodes...)
	testkit.Wait(t, "a mesh that takes the policy", func() bool {
		status, _ := request(http.MethodPost, r.nodes[0].nsqd("/policy/set?pattern=orders"), strings.NewReader(`{"replicas":"3"}`))
		return status == http.StatusOK
	})
	r.awaitFullGroups()
	return r
}

func (p *process) journals() (all []api.Journal) {
	var a api.Journals
	if status, answer := request(http.MethodGet, p.nsqd("/journals"), nil); status == http.StatusOK {
		if err := json.Unmarshal([]byte(answer), &a); err != nil {
			p.t.Error(err)
		}
	}
	return a.Journals
}

// awaitFullGroups waits until every node leads one journal, of which all three nodes have a complete copy. Before that the loss of a
// node may take the majority with it: a new copy has no vote, and a young group does not warn of that.
func (r *replicated) awaitFullGroups() {
	r.t.Helper()
	incomplete := func(c api.JournalCopy) bool { return !c.Voter || !c.Alive }
	testkit.Wait(r.t, "nodes that lead their own journals, with three complete copies each", func() bool {
		return !slices.ContainsFunc(r.nodes, func(p *process) bool {
			leads := 0
			for _, j := range p.journals() {
				if len(j.Warnings) > 0 || len(j.Members) != 3 || slices.ContainsFunc(j.Members, incomplete) {
					return true
				}
				if j.Role == "leader" {
					leads++
				}
			}
			return leads != 1
		})
	})
}

func TestReplicatedMessagesSurviveKillOfOwner(t *testing.T) {
	t.Parallel()
	r := startReplicated(t)
	r.load.advance(300)
	status := func(want int, text string) {
		t.Helper()
		testkit.Wait(t, "journal status with "+text, func() bool {
			got, out, _ := nsqmesh("", "journal", "status", "--lookupd-http-address="+r.nodes[1].addr.LookupHTTP)
			return got == want && strings.Contains(out, text)
		})
	}
	status(0, "OK")
	r.nodes[0].Kill()
	r.load.advance(300)
	status(1, "does not answer")
	if got, answer := request(http.MethodPost, r.nodes[1].nsqd("/policy/set?pattern=orders"),
		strings.NewReader(`{"replicas":"5"}`)); got != http.StatusBadRequest ||
		!strings.Contains(answer, "needs 5 nodes") {
		t.Errorf("more replicas than nodes: %d %s", got, answer)
	}
	r.end()
}

// end waits for all messages and returns how many came twice.
func (r *replicated) end() (twice int64) {
	r.t.Helper()
	sent, refused := r.load.end()
	awaitWhileRising(r.t, "every acknowledged message", &r.all.distinct, func() bool { return !r.load.anyMissing(r.all) })
	twice = r.all.duplicates.Load()
	r.t.Logf("%d acknowledged, %d times another node was tried, %d duplicates", sent, refused, twice)
	return twice
}

// TestHistoryIsCompleteDuringTakeover covers the kill or hang of a single node.
func TestReplicatedMessagesSurviveOutageAndLostMachine(t *testing.T) {
	long(t)
	r := startReplicated(t)
	r.load.advance(300)
	for _, p := range r.nodes {
		p.Signal(syscall.SIGKILL)
	}
	for _, p := range r.nodes {
		p.Await()
	}
	for _, p := range r.nodes {
		p.launch(nil)
	}
	for _, p := range r.nodes {
		p.awaitReady()
	}
	r.load.advance(300)
	r.awaitFullGroups()

	lost := r.nodes[2]
	lost.Kill()
	r.nodes[2] = startNode(t, t.TempDir(), append(fixedPorts(t), r.seeds...)...)
	testkit.Wait(t, "the mesh to forget a machine", func() bool {
		status, _ := request(http.MethodPost, r.nodes[0].lookupd("/mesh/forget?node="+lost.addr.Gossip), nil)
		return status == http.StatusOK
	})
	r.load.advance(300)
	r.awaitFullGroups()
	r.end()
}

func TestRollingRestartDeliversReplicatedMessagesOnce(t *testing.T) {
	long(t)
	r := startReplicated(t)
	for _, p := range r.nodes {
		r.load.advance(300)
		p.stop()
		r.load.advance(300)
		p.start()
		r.awaitFullGroups()
	}
	// A node that is too busy to answer is taken for dead, and then messages may come twice.
	elects := func(p *process) bool { return strings.Contains(p.Log.String(), "this node holds an election") }
	if n := r.end(); n > 0 && !slices.ContainsFunc(r.nodes, elects) {
		t.Errorf("got %d duplicates, want none", n)
	}
}

func TestJournalIsRecoveredFromLastReplica(t *testing.T) {
	t.Parallel()
	r := startReplicas(t)
	post(t, r.nodes[0].nsqd("/topic/create?topic=orders"), "")
	post(t, r.nodes[0].nsqd("/channel/create?topic=orders&channel=c"), "")
	for _, p := range r.nodes {
		post(t, p.nsqd("/mpub?topic=orders"), "one\ntwo\nthree")
	}
	last := r.nodes[2]
	testkit.Wait(t, "copies of all messages", func() bool { // their end comes with the next entry
		return !slices.ContainsFunc(r.nodes, func(p *process) bool {
			return slices.ContainsFunc(p.journals(), func(j api.Journal) bool {
				return slices.ContainsFunc(j.Members, func(c api.JournalCopy) bool { return c.Behind > 0 })
			})
		})
	})
	for _, p := range r.nodes[:2] {
		p.Kill()
	}
	testkit.Wait(t, "a status that says what to do", func() bool {
		status, out, _ := nsqmesh("", "journal", "status", "--lookupd-http-address="+last.addr.LookupHTTP)
		return status == 1 && strings.Count(out, "nsqmesh journal recover ") == 3
	})
	last.Kill()
	recover := []string{"journal", "recover", "--data-path=" + last.dir}
	status, ids, errOut := nsqmesh("", recover...)
	if status != 0 || strings.Count(ids, "\n") != 3 || !strings.Contains(errOut, "Nothing was changed") {
		t.Fatalf("list: %d\n%s%s", status, ids, errOut)
	}
	if _, out, _ := nsqmesh("", append(recover, "-o", "json")...); !json.Valid([]byte(out)) || !strings.Contains(out, strings.Fields(ids)[0]) {
		t.Errorf("list as JSON: %s", out)
	}
	if status, out, errOut := nsqmesh("", append(recover, strings.Fields(ids)...)...); status != 0 {
		t.Fatalf("recover: %d\n%s%s", status, out, errOut)
	}
	last.start()
	testkit.Wait(t, "all messages on the last node", func() bool { return last.topic("orders").channel("c").Depth == 9 })
}
