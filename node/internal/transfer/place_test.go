package transfer

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

func TestManualShowsTheForwardingTable(t *testing.T) {
	words := map[verdict]string{yes: "yes", ifNearlyEmpty: "up to a tenth", no: "no"}
	var table strings.Builder
	for _, row := range forwarding {
		table.WriteString("| " + row.kind + " |")
		for _, v := range row.verdicts {
			table.WriteString(" " + words[v] + " |")
		}
		table.WriteString("\n")
	}
	page, err := os.ReadFile("../../../docs/appendix/mesh.md")
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(strings.ReplaceAll(string(page), "\r", ""), "---|\n"+table.String()+"\n") {
		t.Errorf("the manual lacks this table:\n%s", &table)
	}
}

var dropOldest = policy.Limits{MaxDepth: 100, DropOldest: true}

func TestWhichPublishesMayChangeTheirNode(t *testing.T) {
	pause := func(n *testNode) { n.topic().Pause(true) }
	pauseChannel := func(n *testNode) { n.Channel("t", "a").Pause(true) }
	for name, c := range map[string]struct {
		topic           string
		limits          policy.Limits
		prepare         func(*testNode)
		leaves, arrives bool // when this node stops, and when another does
	}{
		"plain":                         {leaves: true, arrives: true},
		"ephemeral":                     {topic: "t#ephemeral", prepare: func(n *testNode) { n.Topic("t#ephemeral") }, arrives: true},
		"a missing topic":               {topic: "missing", arrives: true},
		"paused here":                   {prepare: pause, arrives: true},
		"a channel paused here":         {prepare: pauseChannel, arrives: true},
		"paused here, with drop-oldest": {limits: dropOldest, prepare: pause, arrives: true},
		"paused everywhere": {leaves: true, arrives: true, prepare: func(n *testNode) {
			pause(n)
			pauseChannel(n)
			n.Registry.Intents.Intend(registry.Intent{Kind: registry.Pause, Topic: "t", Paused: true})
			n.Registry.Intents.Intend(registry.Intent{Kind: registry.Pause, Topic: "t", Channel: "a", Paused: true})
		}},
		"at max-depth":                {limits: policy.Limits{MaxDepth: 1}, prepare: func(n *testNode) { n.put(1, "x") }, arrives: true},
		"relay=false":                 {limits: policy.Limits{NoRelay: true}},
		"the relay is off":            {prepare: func(n *testNode) { n.o.Relays = false }},
		"a forwarder":                 {prepare: func(n *testNode) { n.Subscribe("t", "a", queue.Terms{NoRelay: true}) }},
		"drop-oldest":                 {limits: dropOldest, leaves: true, arrives: true},
		"drop-oldest without a depth": {limits: policy.Limits{DropOldest: true}, leaves: true, arrives: true},
		"the stop's wait is over":     {prepare: func(n *testNode) { n.EndForwarding(time.Second) }, arrives: true},
	} {
		inMesh(t, name, func(t *testing.T, m *testMesh) {
			n, other, topic := m.add(relaying, "a"), m.add(relaying, "a"), cmp.Or(c.topic, "t")
			n.enforce(c.limits)
			if c.prepare != nil {
				c.prepare(n)
			}
			other.answer = refuse
			if err := n.Forward(topic, oneMessage(), queue.ErrDraining); !errors.Is(err, queue.ErrDraining) {
				t.Errorf("a node that does not stop answers %v", err)
			}
			other.answer = nil
			m.Check(n.Forward(topic, oneMessage(), queue.ErrDraining)) // only a stop has conditions
			m.Check(n.CheckDiverted(*other.latest.Load()))
			if err := n.CheckDiverted(Batch{Topic: topic, Diverted: true}); (err == nil) != c.arrives {
				t.Errorf("from a node that stops: %v", err)
			}
			m.Check(n.Broker.Save())
			if err := n.Forward(topic, oneMessage(), queue.ErrExiting); (err == nil) != c.leaves || other.latest.Load().Diverted != c.leaves {
				t.Errorf("during a stop: %v, and the other node got %+v", err, other.latest.Load())
			}
		})
	}
}

func TestStopFillsOnlyATenthOfATargetThatDropsOldest(t *testing.T) {
	for _, c := range []struct {
		has, gets int
		fits      bool
	}{{0, 10, true}, {0, 11, false}, {9, 1, true}, {10, 1, false}, {10, 0, false}} {
		inMesh(t, fmt.Sprint(c.has, "+", c.gets), func(t *testing.T, m *testMesh) {
			from, to := m.add(relaying, "a"), m.add(relaying, "a")
			from.enforce(dropOldest)
			to.enforce(dropOldest)
			to.put(c.has, "x")
			to.answer = to.CheckDiverted
			m.Check(from.Broker.Save())
			duringHandover := queue.ErrNotLeader
			if err := from.Forward("t", slices.Repeat(oneMessage(), c.gets), duringHandover); (err == nil) != c.fits {
				t.Errorf("got %v", err)
			}
		})
	}
}

func TestStoppingSidecarKeepsItsUplinkButDoesNotOvertakeItsBuffer(t *testing.T) {
	for buffered := range 2 {
		inMesh(t, fmt.Sprint(buffered), func(t *testing.T, m *testMesh) {
			from, _ := m.add(sidecar, "a"), m.add(permanent, "a")
			from.put(buffered, "x")
			from.enforce(policy.Limits{Replicas: 3, Durability: policy.OnDisk, NoRelay: true})
			synctest.Wait()
			m.Check(from.Broker.Save())
			if err := from.Forward("t", oneMessage(), queue.ErrExiting); (err == nil) != (buffered == 0) {
				t.Errorf("got %v", err)
			}
			from.EndForwarding(time.Second)
			m.Check(from.Forward("t", oneMessage(), queue.ErrNotLeader)) // it was admitted before the stop
		})
	}
}

func TestClosedTopicForwardsOnlyPublishesAndOnlyForAStop(t *testing.T) {
	inMesh(t, "with a home", func(t *testing.T, m *testMesh) {
		from, home := m.add(permanent, "a"), m.add(permanent, "a")
		from.enforce(homeAt(home))
		topic := from.topic()
		isSent := func(kind Kind) bool {
			sh := shipmentForHome(topic, &from.Limits, oneMessage())
			sh.kind = kind
			return from.storeAtHome(topic, sh, queue.ErrExiting, nil) == nil
		}
		if isSent(Forwarded) {
			t.Error("the publish to a deleted topic went on")
		}
		m.Check(from.Broker.Save())
		if publish, moved := isSent(Forwarded), isSent(Moved); !publish || moved {
			t.Errorf("a stop sends a publish: %t, and stored messages: %t", publish, moved)
		}
	})
}

func TestOnlyBoundReplicatedTopicsNeedTheOwnJournal(t *testing.T) {
	on, off := relaying, permanent
	three := []registry.Node{on, on, on}
	for name, c := range map[string]struct {
		policy policy.Policy
		nodes  []registry.Node
		want   bool
	}{
		"plain":               {policy.Policy{"replicas": "3"}, three, false},
		"plain on some":       {policy.Policy{"replicas": "3"}, []registry.Node{on, on, on, on}, false},
		"relay off here":      {policy.Policy{"replicas": "3"}, []registry.Node{off, on, on}, true},
		"relay off elsewhere": {policy.Policy{"replicas": "3"}, []registry.Node{on, on, off}, true},
		"relay=false":         {policy.Policy{"replicas": "3", "relay": "false"}, three, true},
		"drop-oldest":         {policy.Policy{"replicas": "3", "max-depth": "9", "when-full": "drop-oldest"}, three, true},
		"limits that refuse":  {policy.Policy{"replicas": "3", "max-depth": "9", "max-bytes": "1GB"}, three, false},
		"retained everywhere": {policy.Policy{"replicas": "3", "retain-bytes": "1GB"}, three, false},
		"retained on some":    {policy.Policy{"replicas": "3", "retain-bytes": "1GB"}, []registry.Node{on, on, on, on}, true},
		"a home":              {policy.Policy{"replicas": "3", "key": "topic", "max-depth": "9", "when-full": "drop-oldest"}, three, false},
		"no replicas":         {policy.Policy{"max-depth": "100", "when-full": "drop-oldest"}, three, false},
	} {
		inMesh(t, name, func(t *testing.T, m *testMesh) {
			n := m.add(c.nodes[0], "a")
			for _, other := range c.nodes[1:] {
				m.add(other)
			}
			n.Limits = policy.NewRules([]policy.Rule{{Pattern: "t", Policy: c.policy}}).For("t")
			if got := n.NeedsOwnJournal(); got != c.want {
				t.Errorf("got %t, want %t", got, c.want)
			}
		})
	}
}
