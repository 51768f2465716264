package browser

import (
	"errors"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
	"github.com/nsqmesh/nsqmesh/node/client"
)

// startWorker connects the Go client, with its defaults, to the channel jobs/workers. It returns a function that stops it.
func startWorker(t *testing.T, node *process, handle nsq.HandlerFunc) (stop func()) {
	t.Helper()
	c, err := client.NewConsumer("jobs", "workers", nsq.NewConfig())
	if err != nil {
		t.Fatal(err)
	}
	c.SetLogger(nil, nsq.LogLevelError)
	c.AddHandler(handle)
	t.Cleanup(c.Stop)
	if err := c.ConnectToNSQD(node.addr.TCP); err != nil {
		t.Fatal(err)
	}
	return c.Stop
}

func TestOperatorFollowsFailingJobsFromTheWarningToTheRetry(t *testing.T) {
	t.Parallel()
	const channel, failure = "/topics/jobs/workers", "no column <b>total</b> in invoices"
	b, node := startBrowser(t), startNode(t)
	page := b.open("http://"+node.addr.AdminHTTP, 1280, 900)
	page.visit("/actions/change-policy")
	page.fill("pattern", "jobs", "set.retry-delay", "30m", "set.max-attempts", "10", "set.dead-letter-topic", "failed")
	page.press("Set the policy")
	page.done("go-nsq and pynsq discard a message after 5 attempts")
	post(t, node.nsqd("/topic/create?topic=jobs"), "")
	post(t, node.nsqd("/channel/create?topic=jobs&channel=workers"), "")

	stop := startWorker(t, node, func(*nsq.Message) error { return errors.New(failure) })
	post(t, node.nsqd("/mpub?topic=jobs"), strings.Repeat("invoice\n", 20))
	testkit.Wait(t, "all jobs to fail", func() bool { return node.channel("jobs", "workers").Deferred == 20 })
	page.says("/", "failing", "jobs / workers", "deliveries failed", "20 deferred")
	page.press("View errors")
	page.says(channel, "Needs attention", failure, "go-nsq and pynsq discard")

	stop()
	testkit.Wait(t, "the bad worker to leave", func() bool { return node.channel("jobs", "workers").ClientCount == 0 })
	var finished atomic.Int64
	startWorker(t, node, func(*nsq.Message) error {
		finished.Add(1)
		return nil
	})
	page.awaitOffer(channel, "Retry all now")
	page.press("Retry all now")
	page.says(page.path(), "this retries 20 messages now")
	if n := finished.Load(); n > 0 {
		t.Errorf("the preview has retried %d jobs", n)
	}
	page.press("Retry all now")
	page.done("retried 20 messages")

	testkit.Wait(t, "all jobs to be finished", func() bool { return node.channel("jobs", "workers").FinishCount == 20 })
	page.says(channel, "Depth 0 ", "In flight 0 ", "Deferred 0 ")
	page.says("/", "no channel is stuck")
	page.says("/events", "Retry jobs / workers")
	page.checkNoErrors()
}
