package sim

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

// retainedBodies returns the retained messages of the topic orders.
func (w *world) retainedBodies() (all []string) {
	for line := range strings.Lines(w.call(w.running()[0].number, nsqdPort, "GET /messages", "", "topic", "orders", "from", "start", "until", "end").text) {
		var m api.KeptMessage
		if json.Unmarshal([]byte(line), &m) == nil && m.Body != nil {
			all = append(all, *m.Body)
		}
	}
	return all
}

// storedTicks returns the times in the retainedBodies, without the year.
func (w *world) storedTicks() string {
	var all []string
	for _, body := range w.retainedBodies() {
		all = append(all, strings.TrimSuffix(strings.TrimPrefix(body, `{"at":"2026-`), `:00:00Z"}`))
	}
	return strings.Join(all, " ")
}

func (w *world) wantTicks(t *testing.T, when, want string) {
	t.Helper()
	if got := w.storedTicks(); got != want {
		t.Errorf("%s the topic has the ticks %q, want %q", when, got, want)
	}
}

// outage returns the steps in which all nodes are down for a while.
func outage(nodes int, length string) string {
	var stops, starts string
	for node := 1; node <= nodes; node++ {
		stops += fmt.Sprintf("stop node=%d how=power-cut\n", node)
		starts += fmt.Sprintf("start node=%d\n", node)
	}
	return stops + "wait for=" + length + "\n" + starts + "wait for=15s\n"
}

const keepTicks = " retain-bytes=1MB durability=fsync\n"

func TestOnlyTheLatestMissedTickComes(t *testing.T) {
	byHand(t, "mesh nodes=3\npolicy schedule=@monthly replicas=3"+keepTicks+"wait", func(w *world, take func(string)) {
		w.wantTicks(t, "at first", "")
		take(outage(3, "2400h"))
		w.wantTicks(t, "after 100 days", "04-01T00")
		take("policy schedule=@monthly home=node2" + keepTicks + "wait\n" + outage(3, "240h"))
		w.wantTicks(t, "after a handover and a restart", "04-01T00")

		take("stop node=2")
		w.call(1, nsqdPort, "POST /policy/change", `{"schedule":"@hourly"}`, "pattern", "orders")
		take("wait\n" + outage(3, "2h"))
		w.wantTicks(t, "after a change that the home has missed", "04-01T00 04-21T02")
	})
}

func TestScheduleThatIsSetAgainOwesNothing(t *testing.T) {
	const hourly = " schedule=@hourly" + keepTicks
	byHand(t, "mesh\npolicy"+hourly, func(w *world, take func(string)) {
		take(outage(1, "1h"))
		w.wantTicks(t, "after a crash that followed the change at once", "01-01T01")
		take("policy" + keepTicks + outage(1, "2h") + "policy" + hourly + "wait")
		w.wantTicks(t, "in the mesh", "01-01T01")
		if listed := w.call(1, nsqdPort, "GET /policy", "").text; !strings.Contains(listed, `"schedule":"@hourly"`) {
			t.Errorf("the policies are %s", listed)
		}
		file, _ := json.Marshal(api.Wanted{Prune: true, Definition: api.Definition{Policies: map[string]map[string]string{"orders": {"schedule": "@daily"}}}})
		var c api.Comparison
		a := w.call(1, nsqdPort, "POST /definition/compare", string(file))
		if !a.into(&c) || len(c.Delete) > 0 || !strings.Contains(a.text, "the next ticks are Fri 2026-01-02 00:00:00 UTC, Sat") {
			t.Errorf("a file with the schedule alone gives %s", a.text)
		}
	})
	byHand(t, "mesh\nconfigure"+hourly+"policy"+keepTicks, func(w *world, take func(string)) {
		take(outage(1, "2h"))
		w.wantTicks(t, "with a config file", "01-01T02")
		withFile := w.script
		w.script = slices.Clip(withFile[:1])
		take(outage(1, "1s"))
		w.script = withFile
		take(outage(1, "2h"))
		w.wantTicks(t, "when it returns to the file", "01-01T02")
	})
}

func TestFastClockOfAHomeHastensNoTick(t *testing.T) {
	byHand(t, "mesh nodes=2\npolicy schedule=@hourly home=node1"+keepTicks+"wait", func(w *world, take func(string)) {
		take("clock node=1 ahead=90m\nwait\nstop node=2\nwait for=20s\nstart node=2\n" + outage(1, "1s"))
		w.wantTicks(t, "with one fast clock", "")
		take("clock node=2 ahead=90m\nwait")
		w.wantTicks(t, "when both agree", "01-01T01")
	})
}

func TestScheduleCreatesItsTopicLikeAPublisher(t *testing.T) {
	byHand(t, "mesh nodes=2\npolicy schedule=@hourly auto-create=false"+keepTicks+"wait", func(w *world, take func(string)) {
		take(outage(2, "1h"))
		w.wantTicks(t, "without auto-create", "")
		take("policy schedule=@hourly idle-delete=1s dedupe=bytes:0-4" + keepTicks + "wait for=10s")
		w.wantTicks(t, "with it", "01-01T01")
		take(outage(2, "59m"))
		take("delete\nwait for=2s")
		if topics := w.call(1, lookupPort, "GET /topics", "").text; strings.Contains(topics, "orders") {
			t.Errorf("at %v the deleted topic is back", time.Since(w.began))
		}
		take("wait for=20s\n")
		w.wantTicks(t, "after a delete", "01-01T02")
		take("pause\n" + outage(2, "1h") + "unpause")
		w.wantTicks(t, "after a pause, and with the same id for dedupe,", "01-01T02 01-01T03")
	})
}

func TestTickSurvivesACrashAtEachWrite(t *testing.T) {
	long(t)
	sweep{
		before:    "mesh nodes=2 sync=5ms\nschedule schedule=10s home=node1\nwait for=14900ms",
		operation: "schedule schedule=10s home=node2", after: "recover", logs: "home handed over", check: func(*world) {},
	}.run(t)
}

func TestShortHandoverSkipsNoTick(t *testing.T) {
	byHand(t, "mesh nodes=2 delay=40ms sync=40ms", func(w *world, take func(string)) {
		for i := range 10 { // each at another tenth of a second
			time.Sleep(time.Until(time.Now().Truncate(time.Second).Add(3*time.Second + time.Duration(i)*time.Second/10)))
			settings := fmt.Sprintf(`{"schedule":"@every 1s","retain":"1h","durability":"fsync","home":"node%d"}`, 1+i%2)
			w.call(1, nsqdPort, "POST /policy/change", settings, "pattern", "orders")
		}
		take("wait")
		stored := w.storedTicks()
		for second := 12; second < 38; second++ {
			if n := strings.Count(stored, fmt.Sprintf("T00:00:%dZ", second)); n != 1 {
				t.Errorf("the tick of second %d is stored %d times", second, n)
			}
		}
	})
}
