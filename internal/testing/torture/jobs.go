package main

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/internal/testing/model"
)

const (
	longJobEvery = 100 // deliveries with a key, of which one takes longer than its timeout
	touchEvery   = messageTimeout / 5
)

// longJobs are the messages that consumers keep by TOUCH. On real time the model cannot tell whether a TOUCH has arrived, so runs with
// only gentle faults check here that no such job is given to a second consumer.
type longJobs struct {
	running sync.Map // by jobName: a *atomic.Bool that says whether it has come again
	stops   sync.Map // by node: the time.Time when it last began to stop
	checked atomic.Int64
}

type jobName struct{ channel, body string }

func (j *longJobs) delivered(c model.Consumer, body string) {
	if again, runs := j.running.Load(jobName{c.Channel, body}); runs {
		again.(*atomic.Bool).Store(true)
	}
}

func (t *torture) takesLong(got *nsq.Message) bool {
	_, raw := got.Delegate.(*session) // it disconnects at any time
	return !raw && got.Attempts == 1 && settings[t.cfg.setting].keyed() && rand.IntN(longJobEvery) == 0
}

// runLongJob keeps a message for up to three timeouts, and then calls finish.
func (t *torture) runLongJob(c model.Consumer, got *nsq.Message, finish func()) {
	defer finish()
	name, again := jobName{c.Channel, string(got.Body)}, new(atomic.Bool)
	t.jobs.running.Store(name, again)
	defer t.jobs.running.Delete(name)
	began, inTime := time.Now(), true
	for d := messageTimeout + rand.N(2*messageTimeout); time.Since(began) < d; {
		before := time.Now()
		time.Sleep(touchEvery)
		t.ledger.tell(func(m *model.Model) { m.Touched(c, name.body) })
		got.Touch()
		inTime = inTime && time.Since(before) < 2*touchEvery
	}
	stop, stopped := t.jobs.stops.Load(c.Node)
	cutOff := stopped && stop.(time.Time).After(began.Add(-messageTimeout))
	if cutOff || !inTime || slices.ContainsFunc(t.cfg.faults, isHarsh) {
		return
	}
	t.jobs.checked.Add(1)
	if again.Load() {
		t.fail(fmt.Errorf("%s/%s delivered %s again, while a consumer of node %d sent TOUCH for it", c.Topic, c.Channel, model.Name(name.body), c.Node))
	}
}

func isHarsh(fault string) bool { return fault != "home" && fault != "rolling" && fault != "restart" }
