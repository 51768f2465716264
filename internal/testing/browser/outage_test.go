package browser

import (
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

func testHungWorkerIsNoReasonForMore(t *testing.T, b *browser) {
	node := startNode(t)
	post(t, node.lookupd("/policy/set?pattern=jobs"), `{"alert-depth": "5"}`)
	post(t, node.nsqd("/mpub?topic=jobs"), strings.Repeat("invoice\n", 10))
	nextJob(t, startNamedWorker(t, node, "mailer"))
	page := b.open("http://"+node.addr.AdminHTTP, 1280, 900)
	page.says("/", "The consumers of jobs/workers have finished nothing")
	if text := page.text(".alerts"); strings.Contains(text, "Add consumers") {
		t.Errorf("the overview says: %s", text)
	}
}

// startOutage returns a node whose only peer, carl, is dead. That had a message in the channel c of each topic,
// and was the home of one.
func startOutage(t *testing.T) *process {
	anna := startNode(t, "--node-name=anna")
	carl := startNode(t, "--node-name=carl", "--gossip-seed="+anna.addr.Gossip)
	testkit.Wait(t, "a mesh of two", func() bool { return anna.countListed("/nodes") == 2 && carl.countListed("/nodes") == 2 })
	fill := func(node *process, topic string) {
		post(t, node.nsqd("/topic/create?topic="+topic), "")
		post(t, node.nsqd("/channel/create?channel=c&topic="+topic), "")
		post(t, node.nsqd("/pub?topic="+topic), `{"k": 1}`)
		anna.awaitChannel(topic, "c")
	}
	fill(anna, "plain")
	fill(carl, "plain")
	fill(carl, "ordered")
	post(t, carl.lookupd("/policy/set?pattern=ordered"), `{"key": "/k", "home": "carl"}`)
	testkit.Wait(t, "anna to know the home", func() bool {
		return strings.Contains(get(t, anna.nsqd("/api/v1/topics/ordered")), `"journal":"","node":"carl"`)
	})
	carl.Kill()
	return anna
}

func testActionsSucceedBesideADeadNode(t *testing.T, b *browser) {
	page := b.open("http://"+startOutage(t).addr.AdminHTTP, 1280, 900)
	page.says("/topics", "carl has been dead", "ordered refuses publishes", "plain fsync")
	act := func(path, verb, button string) {
		t.Helper()
		page.awaitOffer(path, verb)
		page.press(verb)
		page.press(button)
	}
	act("/topics/plain/c", "Pause", "Pause the channel")
	page.done("it will apply this when it returns")
	page.awaitOffer("/messages?topic=plain&channel=c", "Drop")
	page.press("Drop")
	page.click("main form button")
	page.done("deleted 1 message")

	t.Log("carl keeps its message, so this is no success")
	act("/topics/plain/c", "Empty", "Empty the channel")
	if text := page.text(".notice.warn:has(details)"); !strings.Contains(text, "emptied on 1 of 2 nodes") {
		t.Errorf("no warning: %s", page.text("main"))
	}

	act("/topics/plain/c", "Delete", "Delete the channel c")
	page.done("deleted")
	for _, topic := range []string{"plain", "ordered"} {
		act("/topics/"+topic, "Delete", "Delete the topic "+topic)
		page.done("deleted")
		if heading := page.text("h1"); heading != "Topics" {
			t.Errorf("deleting %s ends on %q", topic, heading)
		}
	}
	page.says("/events", "Delete topic ordered", "partly done")
	if text := page.text("main"); strings.Contains(text, "failed") {
		t.Errorf("the events have a failure: %s", text)
	}
	page.checkNoErrors()
}
