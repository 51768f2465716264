package browser

import (
	"strings"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// startNamedWorker connects a worker to the channel jobs/workers, and returns its jobs unanswered.
func startNamedWorker(t *testing.T, node *process, name string) <-chan *nsq.Message {
	t.Helper()
	config := nsq.NewConfig()
	config.ClientID = name
	config.Hostname = "rack"
	config.MsgTimeout = 10 * time.Minute
	config.Logger = nil
	c, err := nsq.NewConsumer("jobs", "workers", config)
	if err != nil {
		t.Fatal(err)
	}
	jobs := make(chan *nsq.Message, 1000)
	c.AddHandler(nsq.HandlerFunc(func(m *nsq.Message) error {
		m.DisableAutoResponse()
		jobs <- m
		return nil
	}))
	t.Cleanup(c.Stop)
	if err := c.ConnectToNSQD(node.addr.TCP); err != nil {
		t.Fatal(err)
	}
	return jobs
}

func nextJob(t *testing.T, jobs <-chan *nsq.Message) *nsq.Message {
	t.Helper()
	testkit.Wait(t, "a job", func() bool { return len(jobs) > 0 })
	return <-jobs
}

func TestSupportFollowsAJobFromItsStuckWorkerToItsEnd(t *testing.T) {
	t.Parallel()
	const channel, worker = "/topics/jobs/workers", "<b>mailer</b> on rack"
	b, anna := startBrowser(t), startNode(t, "--node-name=anna")
	bert := startNode(t, "--node-name=bert", "--gossip-seed="+anna.addr.Gossip)
	page := b.open("http://"+anna.addr.AdminHTTP, 1280, 900)
	post(t, anna.nsqd("/pub?topic=jobs"), "invoice")
	jobs := startNamedWorker(t, bert, "<b>mailer</b>")
	id := string(nextJob(t, jobs).ID[:])
	anna.awaitChannel("jobs", "workers")

	t.Log("see who has it, at another node")
	page.says(channel, worker, "Oldest job", "Usual time")
	if age := page.text("section[aria-labelledby=consumers] tbody td:nth-last-child(3)"); !strings.HasSuffix(age, "s") {
		t.Errorf("the worker's oldest job is %q old", age)
	}
	page.says("/messages?id="+id, "In flight in workers on anna to "+worker, "via bert for", "has been running for")

	t.Log("release it, and see its next attempt finish")
	page.press("Release")
	page.press("Release")
	page.done("released 1 message")
	nextJob(t, jobs).Finish()
	page.says("/search?q="+id, "was not found in a queue, but has 2 attempts on record")
	page.click("section[aria-label=Messages] li a")
	page.says(page.path(), "Attempt 1 in workers at "+worker, "via bert was released by an operator", "Attempt 2 in workers",
		"via bert finished after", "Failures and retries are on record since")
	page.useDarkPhone()
	page.says("/messages?id="+id, "Attempt 2 in workers")
	page.resize(1280, 900)

	t.Log("see that the answers lack a dead node")
	bert.Kill()
	page.says("/messages?id="+id, "so its records are missing")
	page.says(channel+"?span=day", "without bert", "The graphs lack its past")
	page.checkNoErrors()
}
