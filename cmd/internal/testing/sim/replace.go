package sim

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/nsqmesh/nsqmesh/cmd/internal/testing/model"
)

// jobOf returns the job that the message with a number names. With "mesh jobs=N", two of three name one of N.
func (w *world) jobOf(number int) string {
	jobs := w.script[0].number("jobs", 0)
	if jobs == 0 || number%3 == 0 {
		return ""
	}
	return fmt.Sprint("j", number%jobs)
}

// cancel cancels the jobs of the latest messages.
func (w *world) cancel(s Step) {
	var last int
	w.tell(func(*model.Model) { last = w.published })
	for i := range min(s.number("count", 1), last+1) {
		job := cmp.Or(w.jobOf(last-i), "none")
		var end func(model.Outcome, string)
		w.tell(func(m *model.Model) { end = m.Cancel(s.node(), s.topic(), job) })
		a := w.sendCancel(s, job)
		w.say("  %s answers the cancel of %s: %s", nodeName(s.node()), job, a.text)
		w.tell(func(*model.Model) { end(a.outcome, a.text) })
	}
}

// sendCancel makes one call. The text of an OK is the result alone.
func (w *world) sendCancel(s Step, job string) answer {
	if s.text("by", "http") == "http" {
		a := w.call(s.node(), nsqdPort, "POST /cancel", "", "topic", s.topic(), "id", job)
		var document struct{ Result string }
		if a.into(&document) {
			a.text = document.Result
		}
		return a
	}
	c, err := w.connect(context.Background(), s.node())
	if err != nil {
		return failed(err)
	}
	defer c.Close()
	c.ask([]byte(`{"feature_negotiation":true,"cancel":true}`), "IDENTIFY") // a refusal shows in the next command
	a := c.ask([]byte(job), "CANCEL", s.topic())
	a.text = strings.TrimPrefix(a.text, "CANCEL ")
	return a
}

var cancelling = one("cancel node=NODE TOPIC count={1,3,8} by={http,tcp}")

// addReplace is addKeys for a topic with replace.
func (p *planner) addReplace() string {
	p.keying = p.choose("replace=/job {,,,dedupe=/id} {,,,,,,,,,,,require-fields=true}")
	p.moves = append(append(p.moves, keyed.moves...), deferring, failing, cancelling, (*planner).cancelAndCrash, (*planner).toggleReplace,
		finding, one("find node=NODE TOPIC count=40 every={100ms,1s}"), (*planner).findDuringFault)
	return "keys=2 jobs={4,16,61} {,retries=2}"
}

// toggleReplace unsets replace and sets it again, while publishes go on.
func (p *planner) toggleReplace() {
	topic := "topic=" + pick(p, p.topics...)
	storage := cmp.Or(p.storage, "durability=disk")
	p.add("traffic node=NODE %s count=30 every={30ms,300ms}", topic)
	p.add("policy node=NODE %s %s %s", topic, storage, p.settings)
	p.wait()
	p.add("policy node=NODE %s %s %s %s", topic, storage, p.keying, p.settings)
	p.add("{wait for=1ms,wait for=12s}")
	p.add("cancel node=NODE %s count=8", topic)
}

// cancelAndCrash cancels jobs that wait, and ends a node as soon as that is answered.
func (p *planner) cancelAndCrash() {
	topic, node := "topic="+pick(p, p.topics...), p.node()
	p.add("publish node=NODE %s count=5 {,defer=8s}", topic)
	p.add("cancel node=NODE %s count=3", topic)
	p.add("stop node=%d %s", node, p.blow())
	p.wait()
	p.add("start node=%d", node)
}
