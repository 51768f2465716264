package sim

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// changeOrders changes settings of the topic orders at the first node. They are pairs of a name and a value.
func (w *world) changeOrders(t *testing.T, settings ...string) {
	t.Helper()
	c := policy.Change{Set: policy.Policy{}}
	for pair := range slices.Chunk(settings, 2) {
		c.Set[pair[0]] = pair[1]
	}
	if a := w.call(1, nsqdPort, "POST /policy/change", string(c.Body()), "pattern", "orders"); !a.into(new(api.PolicyChange)) {
		t.Fatalf("%v is refused: %s", c.Set, a.text)
	}
}

// describeTick returns a tick of the first day as JOB@HH:MM.
func describeTick(body string) string {
	var tick struct {
		At  time.Time
		Job string
	}
	must(json.Unmarshal([]byte(body), &tick))
	return tick.Job + tick.At.Format("@15:04")
}

// wantEntryTicks checks the retained messages of the topic orders.
func (w *world) wantEntryTicks(t *testing.T, when, want string) {
	t.Helper()
	var all []string
	for _, body := range w.retainedBodies() {
		all = append(all, describeTick(body))
	}
	if got := strings.Join(all, " "); got != want {
		t.Errorf("%s the topic has the ticks %q, want %q", when, got, want)
	}
}

// takeWaitingTicks finishes the messages that wait in the channel billing of orders, and describes them.
func (w *world) takeWaitingTicks() string {
	var all []string
	var got api.Received
	w.call(w.running()[len(w.running())-1].number, nsqdPort, "POST /receive", "", "topic", "orders", "channel", "billing", "max", "10", "wait", "100ms").into(&got)
	for _, m := range got.Messages {
		all = append(all, describeTick(*m.Body))
		w.call(1, nsqdPort, "POST /finish", "", "receipt", m.Receipt)
	}
	return strings.Join(all, " ")
}

func jobEvery(job, interval string) string {
	return fmt.Sprintf(`@every %s {"job":%q};`, interval, job)
}

func TestEachEntryGetsItsLatestMissedTickWhateverHappensToTheOthers(t *testing.T) {
	a, b, c := jobEvery("a", "1h"), jobEvery("b", "45m"), jobEvery("c", "10m")
	byHand(t, "mesh nodes=2\npolicy home=node2"+keepTicks+"create\nwait", func(w *world, take func(string)) {
		w.changeOrders(t, "schedule", a+b+"off "+c)
		take("wait\nstop node=2\nstop node=1\nwait for=62m\nstart node=1\nwait")
		w.changeOrders(t, "schedule", c+b+a+b) // the home misses this change, and ticks of a, b and c before it
		take("wait\nstart node=2\nwait for=20s")
		w.wantEntryTicks(t, "after the outage", "b@00:45 a@01:00")

		w.changeOrders(t, "home", "node1")
		take("wait\n" + outage(2, "9m"))
		w.wantEntryTicks(t, "after a handover", "b@00:45 a@01:00 c@01:10")
		w.changeOrders(t, "schedule", "off "+a+c)
		take("wait for=2s")
		var listed api.Policies
		w.call(1, nsqdPort, "GET /policy", "", "topic", "orders").into(&listed)
		if e := listed.ScheduleEntries; len(e) != 2 || e[0].LastTick.Format("15:04") != "01:00" || !e[0].NextTick.IsZero() || e[1].LastTick.Minute() != 10 {
			t.Errorf("the entries are %+v, want the last tick of each, and no next one of the first", e)
		}
	})
}

func TestEditOfAConfigFileCostsNoOtherEntryATick(t *testing.T) {
	a := jobEvery("a", "1h")
	byHand(t, "mesh\nconfigure"+keepTicks+"policy"+keepTicks, func(w *world, take func(string)) {
		file := w.script[1].Args
		deploy := func(schedule, down string) {
			w.script[1].Args = append(slices.Clip(file), "schedule="+schedule)
			take(outage(1, down))
		}
		deploy(a+jobEvery("b", "45m")+"off "+jobEvery("c", "10m"), "1s")
		deploy(jobEvery("c", "10m")+jobEvery("b", "20m")+a, "65m")
		w.wantEntryTicks(t, "after a deploy", "a@01:00")
		deploy(a+jobEvery("b", "20m"), "1h")
		w.wantEntryTicks(t, "after another", "a@01:00 a@02:00 b@02:00")
	})
}

func TestTheNewerTickOfAJobStays(t *testing.T) {
	byHand(t, "mesh\npolicy durability=fsync\ncreate", func(w *world, take func(string)) {
		w.changeOrders(t, "replace", "/job", "schedule", jobEvery("a", "1h")+jobEvery("a", "45m")+jobEvery("b", "30m"))
		take("wait\n" + outage(1, "61m"))
		if got := w.takeWaitingTicks(); got != "a@01:00 b@01:00" {
			t.Errorf("after an outage %q wait", got)
		}
	})
}

// An entry that is set while its home is cut off has a tick of its own to catch up on, after the others have gone on.
func TestEntryThatReachesItsHomeLateReplacesAndRepeatsNothing(t *testing.T) {
	byHand(t, "mesh nodes=2\npolicy durability=fsync home=node2\ncreate\nwait", func(w *world, take func(string)) {
		old := jobEvery("a", "1m") + `@every 1m {"name":"no id"};`
		w.changeOrders(t, "replace", "/job", "schedule", old)
		take("wait\ncut node=2\nwait")
		w.changeOrders(t, "schedule", old+jobEvery("a", "90s")+jobEvery("b", "90s")+`@every 60s {"name":"no id"}`)
		time.Sleep(time.Until(w.began.Add(130 * time.Second)))
		take("heal\nwait for=30s")
		got := strings.Fields(w.takeWaitingTicks())
		if slices.Sort(got); strings.Join(got, " ") != "@00:01 @00:02 a@00:02 b@00:01" {
			t.Errorf("%q wait", got)
		}
	})
}

func TestEntriesTakeTurnsInATopicWithRoomForOneTick(t *testing.T) {
	byHand(t, "mesh\npolicy durability=fsync\ncreate", func(w *world, take func(string)) {
		w.changeOrders(t, "max-depth", "1", "schedule", jobEvery("a", "1m")+jobEvery("b", "1m"))
		jobs := ""
		for range 4 {
			take("wait for=125s")
			job, _, _ := strings.Cut(w.takeWaitingTicks(), "@")
			jobs += job
		}
		if jobs != "abab" {
			t.Errorf("the jobs came in the order %q", jobs)
		}
	})
}
