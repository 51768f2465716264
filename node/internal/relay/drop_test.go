package relay

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// namedConsumer is a consumer that an operator can select.
type namedConsumer struct{ *consumer }

func (namedConsumer) String() string { return "worker" }

func TestOnlyAWorkersAnswerIsRecordedAsASuccess(t *testing.T) {
	for _, how := range []string{"finished", "emptied", "emptied before its delivery", "moved", "sampled"} {
		t.Run(how, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				const jobs = 20
				m := newMesh(t, "source", "other")
				defer m.end()
				m.publish("source", slices.Repeat([]string{"x"}, jobs)...)
				first := m.consume("source", jobs) // the successes of retries are recorded on any topic
				ids := message.IDs(first.take())
				first.subscription.SetReady(0)
				first.subscription.Requeue(ids, make([]time.Duration, jobs), noFailure(t))
				first.subscription.Close()

				want := removeRelayed(t, m.channel("other", "t", "c"), how, jobs)
				time.Sleep(time.Second)
				source := m.nodes["source"].broker.Load()
				if c := source.Stats("t", "c")[0].Channels[0]; c.Depth+c.InFlight != 0 {
					t.Errorf("the source still has messages: %+v", c)
				}
				got := 0
				for _, r := range m.topic("source", "t").Attempts("c", ids, new(source.AttemptsReach()))["c"] {
					if r.Outcome == "finished" {
						got++
					}
				}
				if got != want {
					t.Errorf("%d successes are on record, want %d", got, want)
				}
			})
		})
	}
}

// removeRelayed fetches jobs for a new worker and gets rid of them. It returns how many the worker has finished.
func removeRelayed(t *testing.T, c *queue.Channel, how string, jobs int) (finished int) {
	var terms queue.Terms
	if how == "sampled" {
		terms.SampleRate = 10
	}
	worker := &consumer{wake: make(chan struct{}, 1)}
	s, err := c.Subscribe(namedConsumer{worker}, terms)
	if err != nil {
		t.Fatal(err)
	}
	worker.subscription = s
	s.SetReady(jobs)
	switch how {
	case "emptied":
		worker.take()
		err = c.Empty()
	case "emptied before its delivery":
		time.Sleep(2 * time.Second)
		err = c.Empty()
	case "moved":
		worker.take()
		_, err = c.Move(queue.Reclaim{Consumer: "worker"}, "aside")
	default:
		ids := message.IDs(worker.take())
		s.Finish(ids, noFailure(t))
		finished = len(ids)
	}
	if err != nil {
		t.Fatal(err)
	}
	return finished
}
