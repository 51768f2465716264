package sim

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
	"github.com/nsqmesh/nsqmesh/internal/seeded"
	"github.com/nsqmesh/nsqmesh/internal/testing/model"
)

// pipeline sends a PUB for each body on one connection before it reads the answers, and reports whether all are OK.
func (w *world) pipeline(node int, p publication) (ok bool) {
	var ends []func(model.Outcome, string)
	w.tell(func(m *model.Model) {
		for i, body := range p.bodies {
			ends = append(ends, m.Publish(node, p.topicOf(i), []string{body}, 0))
		}
		m.Pipeline(p.bodies)
	})
	var answers pipelineAnswers
	answers.from, answers.err = w.connect(context.Background(), node)
	if answers.err == nil {
		defer answers.from.Close()
		answers.from.sendAll(p)
	}
	for i, end := range ends {
		w.answered(node, p.topicOf(i), p.bodies[i:i+1], answers.next(), end)
	}
	return answers.err == nil && !answers.hadError
}

// sendAll writes the PUBs of a pipeline. A simulated read returns one write at most, so only those of a burst are stored together.
func (c *wire) sendAll(p publication) {
	c.w.use("PUB")
	var commands [][]byte
	for i, body := range p.bodies {
		commands = append(commands, appendSized(fmt.Appendln(nil, "PUB", p.topicOf(i)), []byte(body)))
	}
	if p.by == "tcp-burst" {
		commands = [][]byte{slices.Concat(commands...)}
	}
	for _, b := range commands {
		_, _ = c.Write(b) // as in send
	}
}

// pipelineAnswers reads the answers of a pipeline, also those behind an error.
type pipelineAnswers struct {
	from     *wire
	err      error // that has ended the connection
	hadError bool  // an answer was one
}

// next returns the answer to the next publish. One that the node leaves unanswered behind an error must not be stored.
func (p *pipelineAnswers) next() answer {
	if p.hadError && seeded.Sometimes(withholdOKs, 1) {
		p.err = io.EOF
	}
	var a answer
	if p.err == nil {
		a, p.err = p.from.readAnswer()
	}
	switch {
	case p.hadError && errors.Is(p.err, io.EOF):
		invariants.Sometimes("check: a publish without an answer behind an error is not stored")
		return answer{outcome: model.Refused, text: "no answer behind an error"}
	case p.err != nil:
		return failed(p.err)
	case p.hadError && a.outcome == model.OK:
		invariants.Sometimes("check: a publish gets its OK behind the error of another topic")
	case p.hadError && strings.Contains(a.text, "not tried"):
		a.outcome = model.Refused
	}
	p.hadError = p.hadError || a.outcome != model.OK
	return a
}

// burstOnBadDisks publishes to topics of different storage on one connection, while one disk fails or all do.
func (p *planner) burstOnBadDisks() {
	if !p.hasBurstTopic {
		p.add("policy node=NODE topic=clicks %s {,key=topic,max-depth=10}", pick(p, p.storage, p.drawStorage()))
		p.add("create topic=clicks")
		p.add("wait for=5s")
		p.hasBurstTopic = true
	}
	node, topics := p.node(), append([]string{"clicks"}, p.topics...)
	burst := fmt.Sprintf("node=%d topic=%s count={6,18} {,size=600} by=tcp-burst", node, strings.Join(some(p, topics, len(topics)), ","))
	p.add("traffic %s", burst)
	p.add("wait for={1ms,5ms,30ms}")
	for _, struck := range pick(p, []int{node}, []int{p.node()}, p.members()) {
		p.add("disk node=%d fault={writes,syncs,flaky,full,stall}", struck)
	}
	p.add("publish %s", burst)
	p.add("heal")
}
