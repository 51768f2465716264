package sim

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

const keyedPolicy = "policy node=3 topic=orders key=/key dedupe=/id "

// busyHome returns a script in which a home changes while it has a backlog, deferred messages, jobs in flight and a publisher.
func busyHome(t *testing.T, before, change string) Script {
	script, err := Parse("mesh nodes=3 keys=3 retries=2 delay=2ms sync=5ms\n" + keyedPolicy + before + ` home=node1
create topic=orders channel=billing
create topic=orders channel=audit
wait for=6s
publish node=2 topic=orders count=12 by=tcp-batch
publish node=2 topic=orders defer=3s
publish node=3 topic=orders count=12 by=tcp-pipeline
traffic node=3 topic=orders count=20 every=50ms
consume id=1 node=1 topic=orders ready=1 work=300ms
consume id=2 node=3 topic=orders ready=2 work=200ms
wait for=500ms
` + change + "\nwait for=4s\nrepeat node=3")
	if err != nil {
		t.Fatal(err)
	}
	return script
}

func TestHandoverKeepsOrderAndIDs(t *testing.T) {
	const fsync = "durability=fsync"
	for name, c := range map[string]struct{ before, change string }{
		"another node":    {fsync, keyedPolicy + fsync + " home=node2"},
		"another journal": {"replicas=3", keyedPolicy + "replicas=3 home=node2"},
		"more replicas":   {fsync, keyedPolicy + "replicas=3"},
		"fewer replicas":  {"replicas=3", keyedPolicy + fsync + " home=node2"},
		"up and down":     {"", keyedPolicy + fsync + "\nwait for=50ms\n" + keyedPolicy},
		"there and back":  {fsync, keyedPolicy + fsync + " home=node2\nwait for=100ms\n" + keyedPolicy + fsync + " home=node1"},
		"drain":           {fsync, "drain node=1 wait=0s then=leave"},
	} {
		t.Run(name, func(t *testing.T) { holds(t, busyHome(t, c.before, c.change)) })
	}
}

// homesOn returns what a node says of all homes.
func (w *world) homesOn(node int) map[string]api.Home {
	var answer api.Policies
	must(json.Unmarshal([]byte(w.call(node, nsqdPort, "GET /policy", "").text), &answer))
	return answer.Homes
}

// byHand lets a test take steps after those of a script, without the checks at the end.
func byHand(t *testing.T, first string, test func(w *world, take func(steps string))) {
	script, err := Parse(first)
	must(err)
	stalled := inWorld(t, script, nil, func(w *world) {
		takeAll := func(steps []Step) {
			for _, s := range steps {
				w.take(s)
			}
		}
		takeAll(script)
		test(w, func(steps string) {
			more, err := Parse("mesh\n" + steps)
			must(err)
			takeAll(more[1:])
		})
	})
	if stalled != "" {
		t.Fatal(stalled)
	}
}

func TestNodesAgreeOnTheHomesOfAConfigFile(t *testing.T) {
	byHand(t, "mesh nodes=3 delay=2ms\nconfigure node=0 topic=t* dedupe=body", func(w *world, take func(string)) {
		const topics = 60
		for i := range 3 * topics {
			go w.call(1+i%3, nsqdPort, "POST /pub", "same", "topic", fmt.Sprint("t", i/3))
		}
		take("wait for=15s")
		if sum := w.depthOfAllTopics(); sum != topics {
			t.Errorf("%d messages are stored, want one in each of %d topics", sum, topics)
		}
	})
}

func TestHandoverWaitsVisiblyUntilAUserGivesUp(t *testing.T) {
	byHand(t, "mesh nodes=3\n"+keyedPolicy+"home=node1\npublish topic=orders\ndisk node=2 fault=full\nwait for=6s", func(w *world, take func(string)) {
		publishes := func() bool { return w.call(3, nsqdPort, "POST /pub", "x", "topic", "orders").text == "OK" }
		first := w.homesOn(1)["orders"].At
		take(keyedPolicy + "home=node2\nwait for=10s")
		if h := w.homesOn(1)["orders"]; h.At != first || !h.Waits || !strings.Contains(h.Handover, "node2") || !publishes() {
			t.Errorf("got %+v, want the first home to go on and to name the full node", h)
		}
		take("heal\nwait for=10s")
		if h := w.homesOn(1)["orders"]; h.At == first || h.Handover != "" {
			t.Errorf("got %+v after the disk has room, want the second home", h)
		}
		take("stop node=2 how=kill\nwait for=10s\n" + keyedPolicy + "home=node1")
		if publishes() {
			t.Error("a new home takes publishes without the messages of the old one")
		}
		take(keyedPolicy + "home=auto")
		if !publishes() {
			t.Error("home=auto has not replaced a home that is down")
		}
	})
}

func TestPreviewMissesNoMessageInAHandover(t *testing.T) {
	for name, c := range map[string]struct {
		storage string
		sync    time.Duration
		mayName bool // the handover takes longer than a preview waits
	}{
		"local journals":      {"durability=fsync", 20 * time.Millisecond, false},
		"replicated journals": {"replicas=3", 20 * time.Millisecond, false},
		"slow disks":          {"durability=fsync", 900 * time.Millisecond, true},
	} {
		t.Run(name, func(t *testing.T) {
			home := keyedPolicy + c.storage + " home=node"
			script := fmt.Sprintf("mesh nodes=3 keys=3 sync=%v\n%s1\ncreate\nwait for=20s\npublish count=12 by=tcp-batch\nwait for=6s", c.sync, home)
			byHand(t, script, func(w *world, take func(string)) {
				preview := func() {
					var got api.PolicyChange
					w.call(3, nsqdPort, "POST /policy/preview", `{"message-ttl":"1s"}`, "pattern", "orders", "action", "change").into(&got)
					// The new home is named for a moment, while its replicas have the topic and it has not opened it.
					complete := len(got.Losses) == 1 && got.Losses[0].Messages == 12 && !slices.Contains(got.Uncounted, "node1")
					named := c.mayName && slices.Contains(got.Uncounted, "node1")
					if !complete && !named {
						t.Errorf("got %+v with %q uncounted, want 12 messages", got.Losses, got.Uncounted)
					}
				}
				first := w.homesOn(3)["orders"].At
				var calls sync.WaitGroup
				calls.Go(func() { take(home + "2") })
				for range 40 {
					calls.Go(preview)
					time.Sleep(c.sync / 2) // so that a preview falls into each step
				}
				calls.Wait()
				if w.homesOn(3)["orders"].At == first {
					t.Error("the home has not moved during the previews")
				}
			})
		})
	}
}

func TestPreviewDoesNotWaitForANodeThatHasNothingToLose(t *testing.T) {
	byHand(t, `mesh nodes=3
configure node=1 topic=orders message-ttl=1h
policy topic=orders replicas=3
create
wait for=20s
publish node=1
publish node=2
wait for=6s`, func(w *world, _ func(string)) {
		began := time.Now()
		var got api.PolicyChange
		w.call(3, nsqdPort, "POST /policy/preview", `{"message-ttl":"24h"}`, "pattern", "orders", "action", "change").into(&got)
		if took := time.Since(began); took > time.Second || got.After == nil {
			t.Errorf("got %+v after %v of virtual time, want a preview at once", got, took)
		}
	})
}

func TestSafestConfigFileCountsForAHome(t *testing.T) {
	byHand(t, `mesh nodes=3
configure node=1 topic=orders key=topic replicas=3
configure node=2 topic=orders key=topic
configure node=3 topic=orders key=topic
publish node=2 topic=orders
publish node=1 topic=orders
wait for=6s`, func(w *world, take func(string)) {
		first := w.homesOn(1)["orders"].At
		for node := 1; node <= 3; node++ {
			take(fmt.Sprintf("stop node=%d how=cleanly\nwait for=3s\nstart node=%[1]d\nwait for=6s", node))
		}
		if last := w.homesOn(1)["orders"].At; !strings.HasPrefix(first, "journal3/") || last != first {
			t.Errorf("the home is %s, and %s after a rolling restart; want the same replicated journal", first, last)
		}
	})
}

func TestHandoverUsesUpNoAttempt(t *testing.T) {
	const policy = keyedPolicy + "durability=fsync max-attempts=1 home=node"
	byHand(t, "mesh nodes=3 keys=3 delay=1ms sync=20ms\n"+policy+`1
create topic=orders channel=billing
publish topic=orders count=300 by=tcp-batch
consume id=1 node=3 topic=orders ready=3 work=1ms`, func(w *world, take func(string)) {
		for i := range 6 {
			take(fmt.Sprintf("%s%d\nwait for=700ms", policy, 2-i%2))
		}
		take("wait for=10s")
		if stats := w.call(3, nsqdPort, "GET /stats", "", "format", "json").text; !strings.Contains(stats, `"finish_count":300,`) {
			t.Errorf("the consumer has not finished all 300 messages: %s", stats)
		}
	})
}

func TestDeadLettersKeepTheirOriginsWhenTheirHomeLeaves(t *testing.T) {
	byHand(t, `mesh nodes=2
policy topic=orders* key=topic max-attempts=1 dead-letter-topic=orders_dead home=node1
create topic=orders channel=billing
publish topic=orders count=3
consume id=1 node=2 topic=orders answer=requeue
wait for=2s
close id=1
drain node=1 wait=0s then=leave
wait for=10s`, func(w *world, _ func(string)) {
		if got := w.call(2, nsqdPort, "POST /topic/waiting/return", "", "topic", "orders_dead").text; !strings.Contains(got, `"messages":3`) {
			t.Errorf("got %s, want three letters sent back", got)
		}
	})
}

func TestNewTopicWithoutAMajorityNamesTheWayOut(t *testing.T) {
	byHand(t, "mesh nodes=3\n"+keyedPolicy+"\nstop node=1 how=kill\nstop node=2 how=kill\nwait for=20s", func(w *world, take func(string)) {
		publish := func() string { return w.call(3, nsqdPort, "POST /pub", "x", "topic", "orders").text }
		if got := publish(); !strings.Contains(got, "home=NODE") {
			t.Errorf("got %s, want a refusal that says what to do", got)
		}
		take(keyedPolicy + "home=node3")
		if got := publish(); got != "OK" {
			t.Errorf("got %s after following the advice", got)
		}
	})
}

// A body without an id may be sent again only if it is known not to be stored.
func TestPublishIsTriedAgainWhileTheIDsCannotBeRead(t *testing.T) {
	const dedupe = "policy replicas=3 dedupe=/id home=node2"
	script := "mesh nodes=3 keys=2 disk-scale=16384\n" + dedupe + "\ncreate\nwait for=7s\npublish count=7 size=3000\n" +
		dedupe + " dedupe-window=10m\nwait for=2s\ndisk node=2 fault=reads"
	byHand(t, script, func(w *world, take func(string)) {
		answered := make(chan string, 1)
		go func() { answered <- w.call(1, nsqdPort, "POST /pub", "no id", "topic", "orders").text }()
		take("wait for=100ms")
		waited := len(answered) == 0
		take("heal")
		if got := <-answered; got != "OK" || !waited {
			t.Errorf("got %q, want OK once the disk reads again; it waited for that: %t", got, waited)
		}
	})
}
