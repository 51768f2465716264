package sim

import (
	"fmt"
	"io"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/model"
)

// meeting is two groups of nodes that have lived apart. The model knows only one mesh, so this counts messages itself.
type meeting struct {
	*world
	t *testing.T
}

func meet(t *testing.T, f func(meeting)) {
	var trace io.Writer
	if *traced {
		trace = os.Stdout
	}
	script := Script{stepf("mesh")}
	if stalled := inWorld(t, script, trace, func(w *world) { f(meeting{w, t}) }); stalled != "" {
		t.Fatal(stalled)
	}
}

// group starts nodes that do not reach some others, with a catalog group of this many voters.
func (m meeting) group(size, voters int, apartFrom []*node) (first int) {
	m.script[0] = stepf("mesh raft-bootstrap-expect=%d", voters)
	first = m.lastNode + 1
	for range size {
		n := m.addNode()
		for _, other := range apartFrom {
			m.cuts = append(m.cuts, [2]int{n.number, other.number}, [2]int{other.number, n.number})
		}
		m.boot(n)
	}
	time.Sleep(2 * model.Settle)
	return first
}

func (m meeting) do(node int, topic string, paths ...string) {
	m.t.Helper()
	for _, path := range paths {
		scope := ""
		if strings.HasSuffix(path, "/delete") {
			scope = "mesh"
		}
		if a := m.call(node, nsqdPort, "POST "+path, "x", "topic", topic, "channel", "c", "scope", scope); a.outcome != model.OK {
			m.t.Errorf("node %d: %s of %s: %s", node, path, topic, a.text)
		}
	}
}

// live leaves a message in the topics of one group, and deletes or pauses those of the other.
func (m meeting) live(node int, policy, own, other string) {
	if policy != "" {
		m.call(node, nsqdPort, "POST /policy/set", policy, "pattern", own+"*")
		time.Sleep(model.Settle)
	}
	for _, name := range []string{"-topic", "-channel"} {
		m.do(node, own+name, "/topic/create", "/channel/create", "/pub")
	}
	m.do(node, other+"-topic", "/topic/create", "/topic/delete")
	m.do(node, other+"-channel", "/topic/create", "/channel/create", "/channel/delete")
}

// want checks how many messages wait in the channels of all running nodes, and on how many nodes a topic is paused.
func (m meeting) want(when string, messages, paused int) {
	m.t.Helper()
	time.Sleep(3 * model.Settle)
	found := ""
	for _, n := range m.running() {
		var stats struct {
			Topics []struct {
				Name     string `json:"topic_name"`
				Paused   bool
				Channels []struct{ Depth int }
			}
		}
		m.call(n.number, nsqdPort, "GET /stats", "", "format", "json").into(&stats)
		found += fmt.Sprintln(n.number, stats.Topics)
		for _, topic := range stats.Topics {
			if topic.Paused {
				paused--
			}
			for _, c := range topic.Channels {
				messages -= c.Depth
			}
		}
	}
	if messages != 0 || paused != 0 {
		m.t.Errorf("%s, %d messages and %d pauses are missing:\n%s", when, messages, paused, found)
	}
}

const fsynced, replicated = `{"durability":"fsync"}`, `{"replicas":"3"}`

func TestDeletesAndPausesStayInTheMeshThatMadeThem(t *testing.T) {
	tests := map[string]struct {
		sizes, voters [2]int
		policy        string
		long          bool
	}{
		"two nodes":                    {sizes: [2]int{1, 1}},
		"a node with a catalog group":  {sizes: [2]int{2, 1}, voters: [2]int{0, 1}, policy: fsynced, long: true},
		"into a catalog group":         {sizes: [2]int{3, 1}, voters: [2]int{3, 0}, policy: fsynced, long: true},
		"a mesh with a catalog group":  {sizes: [2]int{1, 3}, voters: [2]int{0, 3}, long: true},
		"two meshes with replicas":     {sizes: [2]int{3, 3}, policy: replicated, long: true},
		"replicas and a catalog group": {sizes: [2]int{3, 3}, voters: [2]int{0, 3}, policy: replicated, long: true},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			if test.long && testing.Short() {
				t.Skip("takes long")
			}
			meet(t, func(m meeting) {
				a := m.group(test.sizes[0], test.voters[0], nil)
				b := m.group(test.sizes[1], test.voters[1], m.members())
				m.live(b, test.policy, "b", "a")
				if test.policy == replicated { // a join lifts the stamps of this mesh above those in the journals of the other
					m.group(1, 0, m.members()[b-1:])
				}
				m.live(a, test.policy, "a", "b")
				m.do(b, "a-channel", "/topic/pause")
				m.want("apart", 4, 1)
				m.heal(Step{})
				m.want("after the join", 4, 1)
				m.do(a, "a-channel", "/topic/unpause")
				if test.policy == replicated {
					m.halt(m.nodes[b])
					m.want("after a failover", 4, 0)
				}
				m.do(a, "b-topic", "/topic/delete")
				m.do(m.lastNode, "a-channel", "/channel/delete")
				m.want("after two deletes in the joined mesh", 2, 0)
			})
		})
	}
}

func TestPowerCutDuringAFirstJoinLosesNothing(t *testing.T) {
	long(t)
	for _, at := range []string{"write", "sync", "name"} {
		for skip := range 5 {
			meet(t, func(m meeting) {
				a := m.group(2, 0, nil)
				b := m.group(1, 0, m.members())
				m.live(a, fsynced, "a", "b")
				m.live(b, fsynced, "b", "a")
				m.halt(m.nodes[b])
				m.heal(Step{})
				m.boot(m.nodes[b])
				m.crash(m.nodes[b], model.PowerCut, stepf("stop at=%s skip=%d", at, skip))
				m.boot(m.nodes[b])
				m.want(fmt.Sprintf("after a power cut at %s %d", at, skip), 4, 0)
			})
		}
	}
}
