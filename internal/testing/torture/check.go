package main

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/model"
)

// verdict is the result of a run.
type verdict struct {
	run         *torture
	healed      time.Duration
	equal       bool
	agreedAfter time.Duration // how long after the heal all nodes gave the same answers
	ended       time.Duration // producers were stopped
	difference  string
	left        []string // queues that nobody could drain

	blackout   time.Duration
	firstOK    time.Duration // after the heal
	checked    bool          // the linearizability check of the catalog completed
	bulk       string        // summary of the bulk load
	violations []string
}

// check collects the objections of the model, and adds what it does not know.
func (v *verdict) check() {
	m := v.run.ledger.model
	if b := m.Breach(); b != nil {
		v.addViolation("%v", b)
	}
	if owed := m.Owed(); len(owed) > 0 {
		v.addViolation("%d messages %s, such as %s", len(owed), v.missing(), owed[0])
	}
	v.checkDiskQueues()
	v.checkAvailability()
	v.checkRaces()
	var err error
	if v.checked, err = v.run.catalog.check(); err != nil {
		v.addViolation("%v", err)
	}
	if !v.equal {
		v.addViolation("the nodes still disagree %v after the heal: %s", v.run.cfg.equal, v.difference)
	}
	if len(v.left) > 0 {
		v.addViolation("messages remain unconsumed after %v: %s", v.run.cfg.drain, strings.Join(v.left, "; "))
	}
	for _, err := range v.run.broken {
		v.addViolation("%v", err)
	}
}

func (v *verdict) addViolation(format string, args ...any) {
	v.violations = append(v.violations, fmt.Sprintf(format, args...))
}

// drained reports whether all nodes answer, all journals have leaders and all queues are empty.
func (v *verdict) drained() bool { return len(v.left) == 0 }

// missing returns the word for messages that never came. A mesh that has not recovered may still have them.
func (v *verdict) missing() string {
	if v.drained() {
		return "lost"
	}
	return "undelivered"
}

func (v *verdict) good() bool { return len(v.violations) == 0 }

// checkDiskQueues holds topics that overflow to docs/appendix/memory-topics.md. The model lets a kill lose any of their messages, but it may lose only those
// in memory: the memory queue, deferred messages, and those that have left the disk for consumers.
func (v *verdict) checkDiskQueues() {
	l := v.run.ledger
	if !l.setting.overflows || l.blows[model.Wipe] > 0 || !v.drained() {
		return
	}
	inFlight := consumersOfAKind*(ready+10*v.run.cfg.nodes) + 5*100 // the RDY of all consumers of a channel, those of strikeSlow included
	allowed := l.blows[model.Kill] * (l.setting.memory + readAhead + inFlight)
	for topic := range topics {
		for channel := range channels {
			if n := l.model.Tally(topicName(topic), channelName(channel)); n.Excused-n.ExcusedDeferred > allowed {
				v.addViolation("%d messages lost from the disk queues of %s/%s, and kills explain %d", n.Excused-n.ExcusedDeferred, topicName(topic),
					channelName(channel), allowed)
			}
		}
	}
}

func (v *verdict) checkAvailability() {
	last := time.Duration(0)
	for _, at := range v.run.ledger.oks {
		v.blackout = max(v.blackout, at-last)
		last = at
		if at > v.healed && v.firstOK == 0 {
			v.firstOK = at - v.healed
		}
	}
	v.blackout = max(v.blackout, v.ended-last)
	if v.firstOK == 0 {
		v.addViolation("nothing was acknowledged within %v of the heal", v.ended-v.healed)
	}
}

// checkRaces looks for reports of the race detector in the logs of the nodes. Their exit status would not do, because a node that
// is killed takes its count of races with it.
func (v *verdict) checkRaces() {
	files, _ := filepath.Glob(filepath.Join(v.run.cfg.dir, "node*.log")) // also of nodes that were never members
	for _, file := range files {
		log, err := os.ReadFile(file)
		if err != nil {
			v.addViolation("%v", err)
		}
		if _, report, found := bytes.Cut(log, []byte("WARNING: DATA RACE")); found {
			report, _, _ = bytes.Cut(report, []byte("=================="))
			v.addViolation("%s reports a data race:%s", filepath.Base(file), report)
		}
	}
}
