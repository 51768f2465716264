package relay

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// The largest workload takes about 2 MB. With the reminders and the news, that is a third of the budget.
const (
	smallMemory = 48 << 20
	smallBudget = smallMemory / 4
	sideBatch   = 600 // reminders, and as many news, of 1 kB each
)

func TestIdleBacklogsChangeNoWorkload(t *testing.T) {
	for i := range max(*workloads/20, 1) {
		seed := *firstWorkload + i
		inBubble(t, fmt.Sprint(seed), func(t *testing.T) {
			var s score
			for variant := uint64(0); variant == 0 || (variant < variants && s.loses()); variant++ {
				w := drawWorkload(seed, variant)
				r := rand.New(rand.NewPCG(seed, 2))
				alone := playInSmallMemory(t, w, func(*realMesh, string) {})
				beside := playInSmallMemory(t, w, func(m *realMesh, node string) { m.addBacklogs(r, node) })
				s.count(beside.result(w.length), alone)
			}
			if t.Log(&s); s.loses() {
				t.Errorf("it does worse beside idle backlogs: %v", drawWorkload(seed, 0))
			}
		})
	}
}

// playInSmallMemory plays a workload after it has prepared the first and the last node. Halfway through, these get
// deferred publishes and a burst for an ephemeral channel. Nothing may be refused, dropped, late or held back.
func playInSmallMemory(t *testing.T, w *workload, prepare func(m *realMesh, node string)) *stage {
	s := newStage(w)
	m := &sideTraffic{realMesh: newRealMesh(t, s, smallMemory)}
	defer m.end()
	names := differentBodies(s.nodes)
	m.at = slices.Compact([]string{names[0], names[len(names)-1]})
	for _, node := range m.at {
		prepare(m.realMesh, node)
	}
	s.play(m, w.length+reminderDelay+time.Second)
	if want := 2 * sideBatch * len(m.at); m.onTime != want {
		t.Errorf("%d of %d reminders and news came on time", m.onTime, want)
	}
	m.checkNobodyIsHeldBack()
	return s
}

// sideTraffic adds reminders and news to a workload.
type sideTraffic struct {
	*realMesh
	at     []string // nodes
	onTime int
}

const reminderDelay = 2 * time.Second

func (m *sideTraffic) publish(node int, jobs []int) {
	m.realMesh.publish(node, jobs)
	m.checkNobodyIsHeldBack()
	if slices.Contains(jobs, len(m.stage.jobs)/2) {
		for _, node := range m.at {
			m.send(node, "reminders"+node, "c", reminderDelay)
			m.send(node, "news"+node, "c#ephemeral", 0)
		}
	}
}

// send publishes a batch for a consumer that answers once it has all of it.
func (m *sideTraffic) send(node, topic, channel string, delay time.Duration) {
	due := time.Now().Add(delay)
	var held []message.ID
	c := m.connect(m.channel(node, topic, channel))
	c.deliver = func(id message.ID, _ int) {
		if late := time.Since(due); late >= 0 && late < 100*ms {
			m.onTime++
		}
		if held = append(held, id); len(held) == sideBatch {
			c.subscription.Finish(held, ignoreLate)
		}
	}
	c.setReady(sideBatch)
	m.pour(node, topic, sideBatch, 1000, delay)
}

func (m *realMesh) checkNobodyIsHeldBack() {
	for name, n := range m.nodes {
		if got := n.broker.Load().Memory(); got.Slows || got.Refuses || got.Drops {
			m.t.Fatalf("node %s is short of memory: %+v", name, got)
		}
	}
}

// addBacklogs gives a node one large backlog or many small ones, of more than its budget in all.
func (m *realMesh) addBacklogs(r *rand.Rand, node string) {
	const size = 30_000
	backlogs := []int{1, 5, 30}[r.IntN(3)]
	count := int((1.2 + r.Float64()) * smallBudget / size)
	for i := range backlogs {
		topic, delay := fmt.Sprint("idle", node, "-", i), time.Duration(0)
		switch []string{"no channel", "paused topic", "paused", "away", "not ready", "scheduled"}[r.IntN(6)] {
		case "paused topic":
			m.channel(node, topic, "c")
			m.topic(node, topic).Pause(true)
		case "paused":
			m.channel(node, topic, "c").Pause(true)
		case "away":
			m.channel(node, topic, "c")
		case "not ready":
			m.connect(m.channel(node, topic, "c"))
		case "scheduled":
			m.channel(node, topic, "c")
			delay = time.Hour
		}
		m.pour(node, topic, count/backlogs, size, delay)
	}
}

func (m *realMesh) connect(channel *queue.Channel) *realClient {
	c := &realClient{stage: m.stage}
	var err error
	if c.subscription, err = channel.Subscribe(c, queue.Terms{MsgTimeout: time.Minute}); err != nil {
		m.t.Fatal(err)
	}
	return c
}

// pour publishes messages of one size, ten at a time.
func (m *realMesh) pour(node, topic string, count, size int, delay time.Duration) {
	one := message.Message{Body: strings.Repeat("x", size)}
	if delay > 0 {
		one.Due = time.Now().Add(delay).UnixNano()
	}
	for batch := range slices.Chunk(slices.Repeat([]message.Message{one}, count), 10) {
		if err := m.topic(node, topic).Put(batch); err != nil {
			m.t.Fatal(err)
		}
	}
}
