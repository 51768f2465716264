package sim

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/model"
)

// publication is a call that publishes, as a publisher remembers it.
type publication struct {
	topic, by string
	bodies    []string
	delay     time.Duration
	failed    bool
}

// topicOf returns the topic of a body in a pipeline. Several topics, as in topic=a,b, take turns.
func (p publication) topicOf(body int) string {
	topics := strings.Split(p.topic, ",")
	return topics[body%len(topics)]
}

// newBody returns a body with a new name. With "mesh keys=N" most have an id and one of N keys. w.mu is held.
func (w *world) newBody(size int) string {
	w.published++
	name, keys := fmt.Sprintf("m%04d", w.published), w.script[0].number("keys", 0)
	padding := strings.Repeat(name+" ", size/len(name+" "))
	if keys == 0 || w.published%11 == 0 {
		return name + " " + padding
	}
	return model.Fields{Name: name, ID: name, Key: fmt.Sprint("k", w.published*2/3%keys), Job: w.jobOf(w.published), Padding: padding}.Body()
}

// again returns the publication with the same ids and keys. The names are new, as the model needs them.
func (w *world) again(p publication) publication {
	p.bodies = slices.Clone(p.bodies)
	w.tell(func(*model.Model) {
		for i, body := range p.bodies {
			f := model.FieldsOf(body)
			f.Name = model.Name(w.newBody(0))
			p.bodies[i] = f.Body()
		}
	})
	return p
}

// publishWithRetries makes a call and, with "mesh retries=N", repeats it at once through the next nodes while it fails.
func (w *world) publishWithRetries(node int, p publication) {
	p.failed = !w.publishOnce(node, p)
	for retries := w.script[0].number("retries", 0); p.failed && retries > 0; retries-- {
		node = node%w.script[0].number("nodes", 1) + 1
		p.failed = !w.publishOnce(node, w.again(p))
	}
	w.tell(func(*model.Model) { w.publications = append(w.publications, p) })
}

// repeat publishes again through a node: the last calls that failed, and the last one that did not, whose answer a publisher may have
// missed. A batch gains a new message and a repeat of that, so that it is stored in part.
func (w *world) repeat(s Step) {
	var chosen []publication
	w.tell(func(*model.Model) {
		left := map[bool]int{true: 3, false: 1}
		for _, p := range slices.Backward(w.publications) {
			if left[p.failed]--; left[p.failed] >= 0 {
				chosen = append(chosen, p)
			}
		}
	})
	for _, p := range slices.Backward(chosen) {
		if len(p.bodies) > 1 {
			w.tell(func(*model.Model) {
				fresh := w.newBody(0)
				p.bodies = slices.Concat(p.bodies, []string{fresh, fresh})
			})
		}
		w.publishOnce(s.node(), w.again(p))
	}
}

// race publishes a message, and repeats it through another node without waiting for the answer.
func (w *world) race(s Step) {
	p := publication{topic: s.topic(), by: "tcp"}
	w.tell(func(*model.Model) { p.bodies = []string{w.newBody(0)} })
	w.traffic.Go(func() { w.publishOnce(s.node(), p) })
	time.Sleep(s.duration("after", time.Millisecond))
	w.publishOnce(s.number("also", s.node()), w.again(p))
}

// awaitDue gives the quick consumers of a channel the time to get every message that need not wait.
func (w *world) awaitDue(s Step) {
	time.Sleep(model.Settle)
	w.tell(func(m *model.Model) { m.HeldUp(s.topic(), s.text("channel", "billing")) })
}

// keyed is the feature of a topic with a home. A plan has it in addition to the others, so that it meets them all.
var keyed = feature{
	"{key=/key,key=/key,key=/key dedupe=/id,key=/key dedupe=/id,key=/key key-in-flight=2,key=/key key-in-flight=3 dedupe=/id,key=topic," +
		"dedupe=/id} {,,,,,,,require-fields=true} {,dedupe-window=20s} {,,,dedupe-max-ids=5,dedupe-max-ids=40}",
	[]move{
		one("repeat node=NODE"),
		one("race node=NODE also=NODE TOPIC after={0s,1ms,5ms}"),
		(*planner).moveHome,
		(*planner).moveHome,
		one("publish node=NODE TOPIC count={3,8} by=tcp-pipeline"),
		one("traffic node=NODE TOPIC count={10,30} every={1ms,100ms,700ms} by={tcp,http}"),
		one(consumeLine + "ready={5,20} work={10ms,300ms,3s,8s}"),
	},
}

// moveHome asks for another home, sometimes twice in a row, and sometimes crashes a node in the middle of the handover.
func (p *planner) moveHome() {
	topic := "topic=" + pick(p, p.topics...)
	for range 1 + p.IntN(2) {
		storage := pick(p, p.storage, p.drawStorage())
		p.lazy = p.lazy || !p.syncs(storage)
		p.add("policy node=NODE %s %s %s %s {,home=auto,home=nodeNODE,home=nodeNODE}", topic, storage, p.keying, p.settings)
		p.add("wait for={1ms,5ms,30ms,100ms,300ms}")
	}
	if p.IntN(3) == 0 {
		node := p.node()
		p.add("stop node=%d %s %s", node, pick(p, "how=kill", p.blow()), anyMoment)
		p.wait()
		p.add("start node=%d", node)
	}
}

// keepKeysBusy gives the keys a backlog, consumers on two nodes, and a publisher that goes on for a while.
func (p *planner) keepKeysBusy() {
	topic := "topic=" + pick(p, p.topics...)
	p.add("publish node=NODE %s count=30 by={tcp-batch,tcp-pipeline}", topic)
	p.add("traffic node=NODE %s count=30 every={30ms,300ms} by={tcp,http}", topic)
	p.add("consume id=11 node=NODE %s CHANNEL ready=4 work={10ms,300ms,300ms,3s}", topic)
	p.add("consume id=12 node=NODE %s CHANNEL ready=4 work={10ms,300ms,300ms,3s}", topic)
}

// drawTurns returns a rate or weights for the keys of a channel, if it has keys. Weights come with the kind of consumer that shows them.
func (p *planner) drawTurns() string {
	if !strings.Contains(p.keying, "key=/key") {
		return ""
	}
	turns := p.choose("{,key-rate=5/s,key-rate=20/s,key-weight=k0:3,key-weight=k1:2,key-weight=k0:4 key-rate=10/s}")
	if strings.Contains(turns, "key-weight") {
		p.moves = append(p.moves, one(consumeLine+"ready=1 work=100ms"))
	}
	return turns
}

// serveByWeight lets one worker take a backlog of weighted keys. They get a topic of their own,
// because the model can judge only a sole consumer that takes one message at a time.
func (p *planner) serveByWeight() {
	p.add("policy node=NODE topic=tenants %s key=/key", p.storage)
	p.add("channel-policy node=NODE topic=tenants channel=billing key-weight={k0:3,k1:2,k0:4}")
	p.add("create topic=tenants channel=billing")
	p.add("wait for=%v", 2*msgTimeout)
	p.add("publish node=NODE topic=tenants count=60 by=tcp-batch")
	p.add("wait for=6s")
	p.add("consume id=6 node=NODE topic=tenants ready=1 work=200ms")
	p.add("wait for=10s")
	p.add("close id=6 how=politely")
}

// addKeys gives the topics a home, and returns the arguments of the step "mesh" that go with it.
func (p *planner) addKeys() string {
	p.keying = p.choose(keyed.settings)
	if !strings.Contains(p.keying, "dedupe=") {
		p.keying, _, _ = strings.Cut(p.keying, "dedupe-")
	}
	p.moves = append(p.moves, keyed.moves...)
	return "keys={2,3,8} {,retries=2}"
}
