package sim

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/model"
)

// startApart starts a new node that reaches none of its seeds until the network heals.
func (m meeting) startApart(sidecar bool) *node {
	n := m.addNode()
	n.sidecar = sidecar
	m.cutUnseen(n)
	m.boot(n)
	return n
}

func (m meeting) setPolicy(node int, pattern, policy string) {
	m.t.Helper()
	if a := m.call(node, nsqdPort, "POST /policy/set", policy, "pattern", pattern); a.outcome != model.OK {
		m.t.Errorf("node %d: policy %s: %s", node, policy, a.text)
	}
	time.Sleep(model.Settle)
}

func (m meeting) readiness(n *node) answer {
	return m.call(n.number, nsqdPort, "GET /health/ready", "")
}

func TestNewNodeHoldsPublishesUntilItKnowsItsMesh(t *testing.T) {
	meet(t, func(m meeting) {
		first := m.group(3, 0, nil)
		m.setPolicy(first, "orders", replicated)
		m.do(first, "orders", "/topic/create", "/channel/create")
		n := m.startApart(true)
		answered := make(chan answer, 1)
		go func() { answered <- m.call(n.number, nsqdPort, "POST /pub", "x", "topic", "orders") }()
		time.Sleep(6 * time.Second)
		if len(answered) > 0 {
			t.Error("the node has answered before it knew the topic's policy")
		}
		m.heal(Step{})
		if a := <-answered; a.outcome != model.OK {
			t.Errorf("the publish got %s", a.text)
		}
		m.crash(n, model.Kill, Step{})
		m.want("without the new node", 1, 0)
	})
}

func TestWhatANewNodeHasBufferedMovesToSafety(t *testing.T) {
	const keyed = `{"replicas":"3","key":"/k"}`
	for name, sidecar := range map[string]bool{"a sidecar": true, "a lasting node": false} {
		t.Run(name, func(t *testing.T) {
			meet(t, func(m meeting) {
				first := m.group(3, 0, nil)
				m.setPolicy(first, "orders", keyed)
				m.do(first, "orders", "/topic/create", "/channel/create")
				n := m.startApart(sidecar)
				time.Sleep(16 * time.Second)
				const count = 60
				for i := range count {
					if i == count/6 {
						m.heal(Step{})
					}
					if a := m.call(n.number, nsqdPort, "POST /pub", fmt.Sprintf(`{"k":1,"n":%d}`, i), "topic", "orders"); a.outcome != model.OK {
						t.Errorf("publish %d got %s", i, a.text)
					}
					time.Sleep(200 * time.Millisecond)
				}
				time.Sleep(model.Settle)
				m.crash(n, model.Kill, Step{})
				m.want("without the new node", count, 0)
			})
		})
	}
}

func TestWhatANodeHasBufferedBeforeARestartReachesEveryChannel(t *testing.T) {
	meet(t, func(m meeting) {
		first := m.group(2, 0, nil)
		m.do(first, "orders", "/topic/create", "/channel/create")
		n := m.startApart(true)
		time.Sleep(16 * time.Second)
		m.do(n.number, "orders", "/pub")
		m.halt(n)
		m.boot(n)
		time.Sleep(5 * time.Second)
		m.heal(Step{})
		time.Sleep(2 * model.Settle)
		if stats, _ := m.stats(n.number); len(stats.Topics) != 1 || len(stats.Topics[0].Channels) != 1 {
			t.Errorf("the node has %+v, want the topic with the mesh's channel", stats.Topics)
		}
	})
}

func TestNodeThatRanAloneImposesNothingOnAMesh(t *testing.T) {
	const dropping, retaining = `{"message-ttl":"5s"}`, `{"retain":"1h"}`
	tests := map[string]struct {
		policy       string
		meshPolicy   string // for the same pattern
		voters       int
		meshIsUnused bool
		restarts     bool
		meshAge      time.Duration
		refusal      string
	}{
		"a policy of an earlier run":    {policy: dropping, restarts: true, refusal: "* (message-ttl)"},
		"a policy, into an older mesh":  {policy: dropping, meshAge: 2 * time.Minute, refusal: "* (message-ttl)"},
		"a catalog group":               {voters: 1, restarts: true, refusal: "raft discard"},
		"a policy that removes nothing": {policy: fsynced, restarts: true},
		"retention":                     {policy: retaining, restarts: true},
		"a shorter retention":           {policy: retaining, meshPolicy: `{"retain":"2h"}`, restarts: true, refusal: "depend on retain"},
		"the policy of the mesh":        {policy: `{"max-depth":"9"}`, meshPolicy: `{"max-depth":"9"}`, restarts: true},
		"a mesh without topics":         {policy: dropping, voters: 1, restarts: true, meshIsUnused: true},
		"nodes that start together":     {policy: `{"message-ttl":"1h"}`, voters: 1},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			meet(t, func(m meeting) {
				first, messages := m.group(2, 0, nil), 0
				if test.meshPolicy != "" {
					m.setPolicy(first, "*", test.meshPolicy)
				}
				if !test.meshIsUnused {
					m.do(first, "orders", "/topic/create", "/channel/create", "/pub")
					messages++
				}
				time.Sleep(test.meshAge)
				n := m.nodes[m.group(1, test.voters, m.members())]
				time.Sleep(2 * model.Settle)
				if test.policy != "" {
					m.setPolicy(n.number, "*", test.policy)
				}
				if test.restarts {
					m.halt(n)
					m.boot(n)
				}
				m.heal(Step{})
				m.want("after they have met", messages, 0)
				if a := m.readiness(n); (a.outcome == model.OK) != (test.refusal == "") || !strings.Contains(a.text, test.refusal) {
					t.Errorf("the node's readiness is %q, want the refusal %q", a.text, test.refusal)
				}
				if test.refusal == "" || test.voters > 0 {
					return
				}
				m.call(n.number, nsqdPort, "POST /policy/change", `{"message-ttl":null,"retain":null}`, "pattern", "*")
				m.want("without the policy", messages, 0)
				if a := m.readiness(n); a.outcome != model.OK {
					t.Errorf("without the policy, the node's readiness is %q", a.text)
				}
			})
		})
	}
}

func TestNewNodeCarriesNoPolicyOfAnotherIntoTheMesh(t *testing.T) {
	meet(t, func(m meeting) {
		m.do(m.group(2, 0, nil), "orders", "/topic/create", "/channel/create", "/pub")
		mesh := m.members()
		tried := m.nodes[m.group(1, 0, mesh)]
		time.Sleep(2 * model.Settle)
		m.setPolicy(tried.number, "*", `{"message-ttl":"5s"}`)
		m.halt(tried)
		m.heal(Step{})
		m.boot(tried)
		m.group(1, 0, mesh) // it reaches only the node that was tried alone
		m.heal(Step{})
		m.want("after both have met the mesh", 1, 0)
	})
}

func TestSidecarSendsItsBacklogBeforeNewerMessagesOfAKey(t *testing.T) {
	t.Run("from its journal", func(t *testing.T) { sidecarKeepsOrder(t, "mesh") })
	t.Run("from memory", func(t *testing.T) { sidecarKeepsOrder(t, "mesh durability=memory") })
}

// sidecarKeepsOrder starts a sidecar with the config file of a mesh line, and publishes there through its first join.
func sidecarKeepsOrder(t *testing.T, mesh string) {
	meet(t, func(m meeting) {
		first := m.group(3, 0, nil)
		m.setPolicy(first, "orders", `{"replicas":"3","key":"/k"}`)
		m.do(first, "orders", "/topic/create", "/channel/create")
		consumer, err := m.connect(context.Background(), first)
		must(err)
		defer consumer.Close()
		consumer.ask(nil, "SUB", "orders", "c")
		consumer.send(nil, "RDY", 500)
		var got []string
		ended := make(chan struct{})
		go func() {
			defer close(ended)
			for {
				_, message, err := consumer.read()
				if err != nil {
					return
				}
				if body := string(message[26:]); body != "filler" {
					got = append(got, body)
				}
				consumer.send(nil, "FIN", string(message[10:26]))
			}
		}()
		m.script[0] = stepf("%s", mesh)
		n := m.startApart(true)
		time.Sleep(16 * time.Second)
		m.call(n.number, nsqdPort, "POST /mpub", strings.Repeat("filler\n", 3000), "topic", "orders") // the backlog takes several batches
		var sent []string
		for i, afterJoin := 0, 0; afterJoin < 10 && i < 1000; i++ {
			if i == 9 {
				m.script[0] = stepf("mesh delay=20ms")
				m.heal(Step{})
			}
			sent = append(sent, fmt.Sprintf(`{"k":1,"n":%d}`, i))
			m.call(n.number, nsqdPort, "POST /pub", sent[i], "topic", "orders")
			if m.readiness(n).outcome == model.OK {
				afterJoin++
			}
			time.Sleep(20 * time.Millisecond)
		}
		time.Sleep(time.Duration(len(sent))*200*time.Millisecond + model.Settle)
		consumer.Close()
		if <-ended; !slices.Equal(got, sent) {
			t.Errorf("of %d messages, got %v", len(sent), got)
		}
	})
}

func TestSidecarSendsTheJournalOfATopicThatGetsAReplicatedHome(t *testing.T) {
	meet(t, func(m meeting) {
		first := m.group(3, 0, nil)
		m.setPolicy(first, "orders", `{"durability":"fsync","retain":"1h"}`)
		n := m.startApart(true)
		m.heal(Step{})
		m.do(first, "orders", "/topic/create", "/channel/create")
		m.do(n.number, "orders", "/pub", "/pub")
		m.setPolicy(first, "orders", `{"replicas":"3","key":"/k","retain":"1h"}`)
		time.Sleep(2 * model.Settle)
		m.crash(n, model.Kill, Step{})
		m.want("without the sidecar", 2, 0)
	})
}
