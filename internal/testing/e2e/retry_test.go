package e2e

import (
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

func TestRetryReachesAllNodesAndNamesThoseThatAreDown(t *testing.T) {
	t.Parallel()
	nodes := startMesh(t, 2)
	succeed(t, nodes[0], "channel", "create", "jobs/workers")
	worker := subscribe(t, nodes[0], "jobs", "workers")
	worker.Send("RDY 10\n")
	for _, n := range nodes {
		post(t, n.nsqd("/pub?topic=jobs&defer=1800000"), "scheduled")
		post(t, n.nsqd("/mpub?topic=jobs"), "1\n2")
	}
	for _, m := range worker.Messages(4) {
		worker.Sendf("REQ %s 1800000\n", m.ID)
	}
	for _, n := range nodes {
		testkit.Wait(t, "the requeues", func() bool { return n.topic("jobs").channel("workers").Deferred == 3 })
		testkit.Wait(t, "both nodes in lookups", func() bool { return n.listsProducers("jobs", nodes...) })
	}
	wantWords(t, succeed(t, nodes[0], "channel", "retry", "jobs/workers", "--preview"), "would retry 4 messages")
	wantWords(t, succeed(t, nodes[0], "channel", "retry", "jobs/workers"), "retried 4 messages")
	for _, m := range worker.Messages(4) {
		worker.Sendf("FIN %s\n", m.ID)
	}
	for _, n := range nodes {
		testkit.Wait(t, "each node to count its own messages as finished", func() bool {
			c := n.topic("jobs").Channels[0]
			return c.FinishCount == 2 && c.Deferred == 1
		})
	}
	nodes[1].Kill()
	if status, out, errOut := runTool(t, nodes[0], "", "channel", "retry", "jobs/workers"); status == 0 || !strings.Contains(errOut, "1 node did not take part") {
		t.Errorf("without a node it ended with %d: %s%s", status, out, errOut)
	}
}

func TestCreatedChannelIsOnAPermanentNode(t *testing.T) {
	t.Parallel()
	permanent := startNode(t, t.TempDir())
	beside := startNode(t, t.TempDir(), "--sidecar", "--gossip-seed="+permanent.addr.Gossip)
	waitForNodes(t, 2, permanent, beside)
	succeed(t, beside, "channel", "create", "jobs/workers")
	status, _, errOut := runTool(t, beside, "[policy.mail]\nmax-attempts = 6\n[topic.mail]\nchannels = [\"workers\"]\n", "apply", "-")
	if status != 0 {
		t.Fatalf("apply ended with %d: %s", status, errOut)
	}
	post(t, permanent.lookupd("/channel/create?topic=stock&channel=workers"), "")
	post(t, "http://"+permanent.addr.AdminHTTP+"/api/topics", `{"topic":"stock","channel":"others"}`)
	for _, topic := range []string{"jobs", "mail"} {
		testkit.Wait(t, "a node for "+topic, func() bool { return beside.listsProducers(topic, permanent) })
	}
	if got := permanent.topic("stock"); got.Name != "" {
		t.Errorf("the routes of stock NSQ have created %+v", got)
	}
}

func TestCommandsSayThatClientsGiveUpAfterFiveAttempts(t *testing.T) {
	t.Parallel()
	n := startNode(t, t.TempDir())
	for command, warns := range map[string]bool{
		"policy set a max-attempts=5": false, "policy set b max-attempts=6": true, "policy change c:d max-attempts=10": true, "apply -": true,
	} {
		_, out, errOut := runTool(t, n, "[policy.e]\nmax-attempts = 6\n", strings.Fields(command)...)
		if strings.Contains(out, "go-nsq and pynsq discard") != warns {
			t.Errorf("%s printed: %s%s", command, out, errOut)
		}
	}
}
