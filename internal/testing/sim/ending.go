package sim

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
	"github.com/nsqmesh/nsqmesh/internal/testing/model"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// ending follows every script, so a script need not say what it expects.
var ending = Script{
	{Verb: "heal"}, {Verb: "restore"}, {Verb: "probe"}, {Verb: "look"}, {Verb: "await-served"}, {Verb: "consume-all"},
	{Verb: "await-whole"}, {Verb: "look"},
}

// restore starts the nodes that are down, replaces those that are gone, and gives the mesh its time to recover. Consumers go on as they
// are, however slow.
func (w *world) restore(s Step) {
	w.awaitDrain(s)
	for _, n := range w.members() {
		w.start(stepf("start node=%d", n.number))
	}
	w.traffic.Wait()
	if len(w.running()) < len(w.nodes) {
		time.Sleep(model.Settle)
		w.forget(s)
	}
	for range w.script[0].number("nodes", 1) - len(w.nodes) {
		w.join(s)
	}
	w.recover(s)
	for _, n := range w.running() {
		select {
		case <-n.process.ended:
			w.broken("stop", "node %d has ended by itself: %v", n.number, n.process.err)
		default:
		}
	}
}

// probe publishes a message to every topic on every node that is up. The model knows which of them must be taken.
func (w *world) probe(Step) {
	topics, _ := w.queues()
	for _, topic := range topics {
		for _, n := range w.running() {
			if !strings.HasSuffix(topic, deadTopic) {
				w.publish(n.number, topic, "tcp", 1, 0, 0)
				w.publishAsViewer(n.number, topic)
			}
		}
	}
}

// awaitServed checks that the consumers which finish their jobs get the waiting messages. consumeAll
// cannot, because it replaces them, which cures one that a node has lost track of.
func (w *world) awaitServed(Step) {
	for _, c := range w.consumers {
		var still standstills
		for queue := [2]string{c.Topic, c.Channel}; c.mustBeServedBy(c.Node); time.Sleep(time.Second) {
			counts, _ := w.countsOn(slices.DeleteFunc(w.running(), func(n *node) bool { return !c.mustBeServedBy(n.number) }))
			if stuck := still.note(map[[2]string]model.Counts{queue: counts[queue]}, w.longestStandstill()); stuck != "" {
				w.broken("progress", "the %v is idle for %v, while messages wait", c, w.longestStandstill())
				return
			}
			if len(still) == 0 {
				break
			}
		}
	}
}

func (c *consumer) mustBeServedBy(node int) (must bool) {
	if c.subscribed.Load() && c.answer == "finish" {
		c.w.tell(func(m *model.Model) { must = m.MustServe(c.Consumer, node) })
	}
	return must
}

// longestStandstill returns how long messages may wait beside an idle consumer. A journal counts a delayed
// message as waiting by the wall clock, while its key waits by the monotonic clock.
func (w *world) longestStandstill() time.Duration { return 2*model.Settle + w.script.skew() }

// consumeAll resumes all channels and consumes them. Then the model's debts must be paid, and the queues empty.
func (w *world) consumeAll(Step) {
	for id := range w.consumers {
		w.closeConsumer(stepf("close id=%d", id))
	}
	w.endSchedule()
	w.awaitTidy(false)
	topics, channels := w.queues()
	for _, topic := range topics {
		if topic != model.DefaultLetters {
			w.consumeTopic(topic, channels[topic])
		}
	}
	consumeLetters := sync.OnceFunc(func() { w.consumeTopic(lastDeadTopic, nil) })
	began, allowed := time.Now(), patience+w.timeAtLimits()+w.script.skew()
	var still standstills
	longestStandstill := w.longestStandstill()
	for shown := began; ; { // when the queues last showed a message
		time.Sleep(min(time.Second+time.Since(began)/4, model.Settle))
		var owed []string
		w.tell(func(m *model.Model) { owed = m.Owed() })
		counts, complete := w.counts()
		if counts[[2]string{model.DefaultLetters, ""}].InTopic > 0 {
			consumeLetters()
			var moved func()
			w.tell(func(m *model.Model) { moved = m.MoveLetters(lastDeadTopic) })
			w.everywhere(stepf("move topic=%s", model.DefaultLetters), "POST /topic/waiting/move", "to", lastDeadTopic)
			w.tell(func(*model.Model) { moved() })
		}
		stuck := still.note(counts, longestStandstill)
		switch left := unfinished(counts, complete); {
		case stuck != "":
			w.broken("progress", "%s delivers nothing for %v, with messages that wait and idle consumers", stuck, longestStandstill)
			return
		case len(left) > 0 && time.Since(began) > allowed:
			w.broken("progress", "%v after the faults, with idle consumers: %s", allowed, strings.Join(left, "; "))
			return
		case len(left) > 0:
			shown = time.Now()
		case len(owed) == 0:
			w.awaitTidy(true)
			return
		case time.Since(shown) > model.Recovery:
			w.broken("lost", "%d never finished, such as %s", len(owed), owed[0])
			return
		}
	}
}

// lastDeadTopic gets the default dead letters in the end, so that consumers can pay for them.
const lastDeadTopic = "last_" + deadTopic

// consumeTopic resumes a topic, and gives each of its channels consumers that finish all.
func (w *world) consumeTopic(topic string, channels []string) {
	if len(channels) == 0 {
		channels = []string{"billing"}
	}
	w.create(stepf("create topic=%s channel=%s", topic, channels[0])) // whatever auto-create says
	for _, channel := range channels {
		for _, n := range w.finishers() {
			w.consume(stepf("consume id=%d node=%d topic=%s channel=%s ready=100 work=1ms", len(w.consumers), n.number, topic, channel))
		}
	}
	for _, channel := range append(channels, "") {
		w.pause(stepf("unpause node=%d topic=%s channel=%s", w.running()[0].number, topic, channel))
	}
}

// finishers returns the nodes that have consumers in the end: all or, with "mesh finish=relayed", one that the others have to relay to.
func (w *world) finishers() []*node {
	all := w.running()
	if len(all) < 2 || w.script[0].text("finish", "") == "" || strings.Contains(w.script.String(), "relay=false") {
		return all
	}
	invariants.Sometimes("check: one node's consumers get the messages of all")
	return all[len(all)-1:]
}

// standstills holds since when each channel has had the same number of waiting messages, and none in flight or deferred that they could wait for.
type standstills map[standstill]time.Time

type standstill struct {
	queue   string
	waiting int
}

// note takes the present counts, and returns a channel that has stood still for too long, if there is one.
func (s *standstills) note(counts map[[2]string]model.Counts, longest time.Duration) (stuck string) {
	next := standstills{}
	for queue, c := range counts {
		if c.Waiting == 0 || c.InFlight+c.Deferred > 0 || strings.HasSuffix(queue[1], "#ephemeral") {
			continue
		}
		one := standstill{queue[0] + "/" + queue[1], c.Waiting}
		next[one] = cmp.Or((*s)[one], time.Now())
		if time.Since(next[one]) > longest {
			stuck = one.queue
		}
	}
	*s = next
	return stuck
}

// timeAtLimits returns how long the script's policies let a backlog take. With one key or one message in flight, each takes
// up to four round trips: to the consumer, to the replicas or a relay, and to pass the limit on to the next node.
func (w *world) timeAtLimits() (longest time.Duration) {
	var messages int
	w.tell(func(*model.Model) { messages = w.published })
	for _, s := range w.script {
		for _, setting := range []string{policy.MaxRate, policy.KeyRate} {
			if rate, err := strconv.Atoi(strings.TrimSuffix(s.text(setting, ""), "/s")); err == nil && rate > 0 {
				longest = max(longest, time.Duration(messages)*time.Second/time.Duration(rate))
			}
		}
		if s.text("key", "") == "topic" || s.text("max-in-flight", "") == "1" {
			longest = max(longest, time.Duration(messages)*8*w.script[0].duration("delay", 0))
		}
	}
	return longest
}

// unfinished returns the queues that show messages, in words. Ephemeral channels have no consumers by now.
func unfinished(counts map[[2]string]model.Counts, complete bool) (all []string) {
	if !complete {
		return []string{"a node does not answer"}
	}
	for queue, c := range counts {
		if c != (model.Counts{}) && queue[0] != humTopic && !strings.HasSuffix(queue[1], "#ephemeral") {
			all = append(all, fmt.Sprintf("%s/%s shows %+v", queue[0], queue[1], c))
		}
	}
	return all
}

// stepf returns the step of a formatted line.
func stepf(format string, args ...any) Step {
	words := strings.Fields(fmt.Sprintf(format, args...))
	return Step{words[0], words[1:]}
}
