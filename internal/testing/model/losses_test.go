package model

import (
	"strings"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
)

// history is a story about the topic jobs, which begins without channels.
type history struct {
	*story
	hasPretext bool
}

// pretext tells the model something that looks like an excuse, and is none.
func (h history) pretext(tell func()) {
	if h.hasPretext {
		tell()
	}
}

func (h history) settle() {
	h.wait(time.Minute)
	h.advance()
}

func (h history) create(s Settings, channels ...string) {
	h.SetPolicy(1, "jobs", s)(OK)
	for _, c := range channels {
		h.Declare(1, "jobs", c)(OK)
	}
	h.settle()
}

func (h history) put(body string) string {
	h.Publish(1, "jobs", []string{body}, 0)(OK, "")
	return body
}

// begin creates the topic, and publishes m1.
func (h history) begin(s Settings, channels ...string) {
	h.create(s, channels...)
	h.put("m1")
	h.settle()
}

func (h history) beginPaused(s Settings, channels ...string) {
	h.Pause(1, "jobs", "", true)(OK)
	h.begin(s, channels...)
}

func (h history) reportIn(channel string, deed invariants.Deed) {
	h.Reported(1, invariants.Queue{Topic: "jobs", Channel: channel}, deed, "m1")
}

func (h history) deadLetter(channel string) {
	h.reportIn(channel, invariants.Sent)
	h.Delivered(Consumer{1, "jobs", channel}, "m1", 1)
	h.reportIn(channel, invariants.Dead)
	h.settle()
}

func (h history) finishLetter(channel, id string) {
	h.Numbered(Consumer{1, "dead", channel}, "m1", id)
	h.Finished(Consumer{1, "dead", channel}, "m1")
}

var (
	withFsync       = Settings{"durability": "fsync"}
	withDeadLetters = Settings{"durability": "disk", "max-attempts": "1", "dead-letter-topic": "dead"}
)

// In each of these, m1 is never finished although the manual promises it.
var losingHistories = map[string]func(h history){
	"idle-delete is set, and a declared channel misses it": func(h history) {
		s := Settings{"durability": "fsync"}
		h.pretext(func() { s["idle-delete"] = "24h" })
		h.begin(s, "a", "b")
		h.Finished(Consumer{1, "jobs", "a"}, "m1")
	},
	"a move out of its topic loses it": func(h history) {
		h.begin(withFsync)
		h.pretext(func() { h.Move("jobs", "", "dead")(OK) })
	},
	"an observer of a durable topic has seen it": func(h history) {
		h.begin(withFsync)
		h.pretext(func() { h.Finished(Consumer{1, "jobs", "peek#ephemeral"}, "m1") })
	},
	"an observer's dead letter is finished": func(h history) {
		h.begin(withDeadLetters)
		h.pretext(func() {
			h.deadLetter("peek#ephemeral")
			h.finishLetter("x", "1")
		})
	},
	"the other channel's letter is finished twice": func(h history) {
		h.begin(withDeadLetters, "a", "b")
		h.deadLetter("a")
		h.deadLetter("b")
		h.finishLetter("x", "1")
		h.pretext(func() { h.finishLetter("y", "1") })
	},
	"another channel of the dead-letter topic is emptied": func(h history) {
		h.Declare(1, "dead", "x")(OK)
		h.begin(withDeadLetters, "a")
		h.deadLetter("a")
		h.pretext(func() { h.Empty("dead", "y")(OK) })
	},
	"another node loses power a minute after the dead letter": func(h history) {
		h.begin(withDeadLetters, "a")
		h.deadLetter("a")
		h.pretext(func() { h.Down(2, PowerCut) })
	},
	"its own node loses power a minute after the dead letter": func(h history) {
		h.begin(withDeadLetters, "a")
		h.deadLetter("a")
		h.pretext(func() { h.Down(1, PowerCut) })
	},
	"another node loses its disk after the dead letter": func(h history) {
		h.begin(withDeadLetters, "a")
		h.deadLetter("a")
		h.pretext(func() { h.Down(2, Wipe) })
	},
	"nodes are killed after a refused move": func(h history) {
		h.begin(withFsync, "a")
		h.pretext(func() { h.Move("jobs", "a", "aside")(Refused) })
		h.Down(2, Kill)
		h.Down(1, Kill)
	},
	"an empty is refused": func(h history) {
		h.begin(withFsync, "a")
		h.pretext(func() { h.Empty("jobs", "a")(Refused) })
	},
	"a channel that never existed is emptied": func(h history) {
		h.begin(withFsync)
		h.pretext(func() { h.Empty("jobs", "a")(Unknown) })
	},
	"a channel of a paused topic is emptied": func(h history) {
		h.beginPaused(withFsync, "a")
		h.pretext(func() { h.Empty("jobs", "a")(OK) })
	},
	"it is discarded after it came back untried": func(h history) {
		h.begin(Settings{"durability": "fsync", "max-attempts": "1"}, "a")
		c := Consumer{1, "jobs", "a"}
		disconnect := h.Connect(c)
		h.reportIn("a", invariants.Sent)
		h.Delivered(c, "m1", 1)
		h.Returned(c, "m1")
		disconnect()
		h.pretext(func() { h.reportIn("a", invariants.Discarded) })
	},
	"the only channel of a paused topic is deleted": func(h history) {
		h.beginPaused(withFsync, "a")
		h.pretext(func() { h.Delete(1, "jobs", "a")(OK) })
	},
	"an observer of a durable topic is deleted on its node": func(h history) {
		h.begin(withFsync, "peek#ephemeral")
		h.pretext(func() { h.DeleteLocally(1, "jobs", "peek#ephemeral", nil)(OK) })
	},
	"the only channel of a paused topic is deleted node by node": func(h history) {
		h.beginPaused(withFsync, "a")
		for _, node := range h.Members() {
			h.pretext(func() { h.DeleteLocally(node, "jobs", "a", nil)(OK) })
		}
	},
	"its node has missed the delete of a channel that never existed": func(h history) {
		h.create(withFsync)
		h.Fault(Split, true)
		h.pretext(func() { h.Delete(2, "jobs", "a")(OK) })
		h.put("m1")
	},
	"a channel of a paused topic drops its waiting messages": func(h history) {
		h.beginPaused(withFsync, "a")
		h.pretext(func() { h.Drop("jobs", "a")(OK) })
	},
	"a channel of a paused topic skips to the end": func(h history) {
		h.beginPaused(Settings{"retain": "1h"}, "a")
		h.pretext(func() { h.Replay("jobs", "a", 0)(OK) })
	},
	"its topic is emptied long after a drain": func(h history) {
		h.begin(nil, "a")
		h.Drain(1)()
		h.settle()
		h.pretext(func() { h.Empty("jobs", "")(OK) })
	},
	"an ephemeral channel comes and goes while its topic is paused": func(h history) {
		h.beginPaused(nil)
		h.pretext(func() { h.Connect(Consumer{1, "jobs", "peek#ephemeral"})() })
		h.settle()
		h.Pause(1, "jobs", "", false)(OK)
	},
	"its id was used long before the dedupe-window": func(h history) {
		h.create(Settings{"dedupe": "/id", "dedupe-window": "10s"}, "a")
		h.pretext(func() { h.Finished(Consumer{1, "jobs", "a"}, h.put(Fields{Name: "old", ID: "1"}.Body())) })
		h.settle()
		h.Fault(Split, true)
		h.Publish(1, "jobs", []string{Fields{Name: "failed", ID: "1"}.Body()}, 0)(Unknown, "")
		h.put(Fields{Name: "m1", ID: "1"}.Body())
	},
	"replace was unset long ago": func(h history) {
		h.pretext(func() { h.create(Settings{"replace": "/job"}) })
		h.create(withFsync, "a")
		h.put(Fields{Name: "m1", Job: "j"}.Body())
		h.Finished(Consumer{1, "jobs", "a"}, h.put(Fields{Name: "m2", Job: "j"}.Body()))
	},
}

func TestNoLossIsForgivenWithoutASentence(t *testing.T) {
	for name, tell := range losingHistories {
		for _, hasPretext := range []bool{false, true} {
			h := history{newStory(nil), hasPretext}
			h.ExpectReports()
			tell(h)
			h.settle()
			h.end()
			if b := h.Breach(); b == nil || (b.Promise != "lost" && b.Promise != "dropped") || !strings.Contains(b.Detail, "m1") {
				t.Errorf("%s (with the pretext: %t): got %v, want the loss of m1", name, hasPretext, b)
			}
		}
	}
}
