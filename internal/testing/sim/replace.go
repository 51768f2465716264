package sim

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/nsqmesh/nsqmesh/internal/testing/model"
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
		w.cancelJob(s, cmp.Or(w.jobOf(last-i), "none"))
	}
}

func (w *world) cancelJob(s Step, job string) {
	var end func(model.Outcome, string)
	wasRunning := func() {}
	w.tell(func(m *model.Model) {
		if end = m.Cancel(s.node(), s.topic(), job); s.text("by", "") == "interrupt" {
			wasRunning = m.Interrupt(s.topic(), job)
		}
	})
	a := w.sendCancel(s, job)
	w.say("  %s answers the cancel of %s: %s", nodeName(s.node()), job, a.text)
	w.tell(func(*model.Model) {
		if end(a.outcome, a.text); a.outcome == model.OK && a.text == model.Running {
			wasRunning()
		}
	})
}

// sendCancel makes one call. The text of an OK is the result alone.
func (w *world) sendCancel(s Step, job string) answer {
	if by := s.text("by", "http"); by != "tcp" {
		args := []string{"topic", s.topic(), "id", job}
		if by == "interrupt" {
			args = append(args, "interrupt", "true")
		}
		a := w.call(s.node(), nsqdPort, "POST /cancel", "", args...)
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

// jobSettings holds the settings that give jobs their ids, by a plan's seed modulo 18.
var jobSettings = map[uint64]string{
	1:  "replace=/job {,,,dedupe=/id}",
	10: "replace=/job {,,,dedupe=/id}",
	13: "unique=/job {,,key=/key,key=/key key-in-flight=3}",
}

// addJobs is addKeys for a topic with replace or unique.
func (p *planner) addJobs(settings string) string {
	p.keying = p.choose(settings + " {,,,,,,,,,,,require-fields=true}")
	p.moves = append(append(p.moves, keyed.moves...), deferring, failing, cancelling, (*planner).cancelAndCrash, (*planner).toggleJobs,
		finding, one("find node=NODE TOPIC count=40 every={100ms,1s}"), (*planner).findDuringFault)
	return "keys=2 jobs={4,16,61} {,retries=2}"
}

// toggleJobs unsets replace or unique and sets it again, while publishes go on.
func (p *planner) toggleJobs() {
	topic := "topic=" + pick(p, p.topics...)
	storage := p.storage
	if storage == inMemory { // the topic keeps its journal
		storage = "durability=disk"
	}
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
