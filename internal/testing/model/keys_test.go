package model

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
)

// body returns a new body with a key and an id.
func (s *story) body(key, id string) string {
	s.published++
	return Fields{Name: fmt.Sprint("m", s.published), Key: key, ID: id}.Body()
}

// send publishes a message with a key and an id, through each node in turn.
func (s *story) send(key, id string, o Outcome) string {
	body := s.body(key, id)
	s.Publish(1+s.published%3, "orders", []string{body}, 0)(o, "")
	return body
}

func (s *story) handle(body string, attempts int) {
	s.Delivered(billing, body, attempts)
	s.Finished(billing, body)
}

func TestTheModelObjectsToKeysOutOfTurn(t *testing.T) {
	ordered, shared := Settings{"key": "/key", "replicas": "3"}, Settings{"key": "/key", "key-in-flight": "2"}
	tellBoth(t, []twoStories{
		{"only the same key waits", "key-order", ordered, func(s *story, wrong bool) {
			s.send("a", "", OK)
			s.Delivered(billing, s.send(either(wrong, "a", "b"), "", OK), 1)
		}},
		{"bodies without the field share a key", "key-order", ordered, func(s *story, wrong bool) {
			s.publish(0, OK)
			s.Delivered(billing, s.send(either(wrong, "", "b"), "", OK), 1)
		}},
		{"a requeued message keeps its key, also through a crash", "key-order", ordered, func(s *story, wrong bool) {
			first, second := s.send("a", "", OK), s.send("a", "", OK)
			s.Delivered(billing, first, 1)
			s.Requeued(billing, first, time.Hour)
			if s.crash(Kill); !wrong {
				s.handle(first, 2)
			}
			s.Delivered(billing, second, 1)
		}},
		{"a finished message comes again only before the next", "key-order", ordered, func(s *story, wrong bool) {
			first, second := s.send("a", "", OK), s.send("a", "", OK)
			if s.handle(first, 1); wrong {
				s.handle(second, 1)
			}
			s.crash(Kill)
			s.Delivered(billing, first, 1)
		}},
		{"a replay begins the order anew at some moment of its call", "key-order", ordered, func(s *story, wrong bool) {
			first, second := s.send("a", "", OK), s.send("a", "", OK)
			answered := s.Replay("orders", "billing", Start)
			if wrong {
				answered(OK)
			}
			s.handle(first, 1)
			s.handle(second, 1)
			s.Delivered(billing, first, 1)
		}},
		{"emptying may take a message that is published during its call", "key-order", ordered, func(s *story, wrong bool) {
			s.Empty("orders", either(wrong, "audit", "billing"))
			s.send("a", "", OK)
			s.Delivered(billing, s.send("a", "", OK), 1)
		}},
		{"a delivery that has timed out may arrive late", "key-order", ordered, func(s *story, wrong bool) {
			s.Fault("cut", true)
			first, second := s.send("a", "", OK), s.send("a", "", OK)
			s.handle(first, 2)
			s.handle(second, 1)
			s.Delivered(billing, first, either(wrong, 3, 1))
		}},
		{"a FIN may cross the next delivery, but not for long", "key-order", ordered, func(s *story, wrong bool) {
			s.Fault("pause", true)
			first, second := s.send("a", "", OK), s.send("a", "", OK)
			s.wait(s.timeout)
			s.handle(first, 1)
			s.handle(second, 1)
			s.wait(either(wrong, transit, 0))
			s.Delivered(billing, first, 2)
		}},
		{"a consumer that lags sees the crossed delivery late", "key-order", ordered, func(s *story, wrong bool) {
			s.Fault("stall", true)
			first, second := s.send("a", "", OK), s.send("a", "", OK)
			s.wait(s.timeout)
			s.handle(first, 1)
			s.handle(second, 1)
			s.wait(s.timeout)
			s.Lagged()
			s.wait(either(wrong, transit, 0))
			s.Delivered(billing, first, 2)
		}},
		{"a publish that failed may come late", "key-order", ordered, func(s *story, wrong bool) {
			s.Fault("cut", true)
			first := s.send("a", "", either(wrong, OK, Unknown))
			s.handle(s.send("a", "", OK), 1)
			s.Delivered(billing, first, 1)
		}},
		{"calls that overlap have an order only on one connection", "key-order", ordered, func(s *story, wrong bool) {
			bodies := []string{s.body("a", ""), s.body("a", "")}
			s.Publish(1, "orders", bodies[:1], 0)
			if s.Publish(1, "orders", bodies[1:], 0); wrong {
				s.Pipeline(bodies)
			}
			s.handle(bodies[1], 1)
			s.Delivered(billing, bodies[0], 1)
		}},
		{"order begins when all nodes have the policy", "key-order", Settings{"replicas": "3"}, func(s *story, wrong bool) {
			s.SetPolicy(1, "orders", ordered)(OK)
			s.wait(either(wrong, Settle, 0))
			s.send("a", "", OK)
			s.Delivered(billing, s.send("a", "", OK), 1)
		}},
		{"a takeover waits for the deadline", "key-in-flight", ordered, func(s *story, wrong bool) {
			body := s.send("a", "", OK)
			s.Delivered(billing, body, 1)
			s.Down(2, Kill)
			s.wait(either(wrong, s.timeout/2, s.timeout))
			s.Delivered(billing, body, 2)
		}},
		{"an operator may take a message back", "key-in-flight", ordered, func(s *story, wrong bool) {
			body := s.send("a", "", OK)
			s.Fault("cut", true)
			if s.Delivered(billing, body, 1); !wrong {
				s.Disturb("orders")(OK)
			}
			s.Delivered(billing, body, 2)
		}},
		{"a key has its share on all nodes together", "key-in-flight", shared, func(s *story, wrong bool) {
			for node := range either(wrong, 3, 2) {
				s.Delivered(Consumer{1 + node, "orders", "billing"}, s.send("a", "", OK), 1)
			}
		}},
	})
}

func TestTheModelHoldsChannelsToTheirPolicies(t *testing.T) {
	keyed := Settings{"key": "/key", "replicas": "3"}
	set := func(s *story, name, value string) {
		s.SetChannelPolicy(1, "orders", "billing", Settings{name: value})(OK)
		s.wait(2 * Settle)
	}
	tellBoth(t, []twoStories{
		{"a filter leaves out", "filter", nil, func(s *story, wrong bool) {
			set(s, "filter", either(wrong, "/key!=a,b", "/key=a,b"))
			s.Delivered(billing, s.send("b", "", OK), 1)
		}},
		{"a filter excuses only what it leaves out", "dropped", nil, func(s *story, wrong bool) {
			set(s, "filter", "/key=a")
			s.report(invariants.Filtered, s.send(either(wrong, "", "b"), "", OK))
			s.end()
		}},
		{"a retry waits", "early", nil, func(s *story, wrong bool) {
			set(s, "retry-delay", "2s..1m")
			body := s.publish(0, OK)
			s.Delivered(billing, body, 1)
			s.Requeued(billing, body, 0)
			s.wait(either(wrong, time.Second, 2*time.Second))
			s.Delivered(billing, body, 2)
		}},
		{"a late TOUCH neither lengthens nor shortens the wait of a retry", "early", nil, func(s *story, wrong bool) {
			body := s.publish(0, OK)
			s.Delivered(billing, body, 1)
			s.Requeued(billing, body, 2*time.Second)
			s.Touched(Consumer{2, "orders", "billing"}, body)
			s.wait(either(wrong, time.Second, 2*time.Second))
			s.Delivered(billing, body, 2)
		}},
		{"deliveries keep to max-rate", "limit", nil, func(s *story, wrong bool) {
			set(s, "max-rate", "10/s")
			for range 50 {
				s.handle(s.publish(0, OK), 1)
				s.wait(either(wrong, time.Second/20, time.Second/10))
			}
		}},
		{"a backlog gets most of max-rate", "limit", nil, func(s *story, wrong bool) {
			set(s, "max-rate", "10/s")
			s.ExpectReports()
			var backlog []string
			for range 400 {
				backlog = append(backlog, s.publish(0, OK))
			}
			for _, body := range backlog[:350] {
				s.Reported(1, invariants.Queue{Topic: "orders", Channel: "billing"}, invariants.Sent, body)
				s.handle(body, 1)
				s.Ready(billing, 30)
				s.wait(either(wrong, time.Second/3, time.Second/10))
			}
		}},
		{"each key keeps to key-rate", "limit", keyed, func(s *story, wrong bool) {
			set(s, "key-rate", "10/s")
			for i := range 50 {
				s.handle(s.send(either(wrong, "a", fmt.Sprint(i%2)), "", OK), 1)
				s.wait(time.Second / 20)
			}
		}},
		{"keys get turns by their weights", "weight", keyed, func(s *story, wrong bool) {
			set(s, "key-weight", "a:3")
			s.ExpectReports()
			backlog := map[rune][]string{}
			for _, key := range strings.Repeat("ab", 40) {
				backlog[key] = append(backlog[key], s.send(string(key), "", OK))
			}
			s.Connect(billing)
			s.wait(Settle)
			for _, key := range strings.Repeat(either(wrong, "ab", "aaab"), 10) {
				body := backlog[key][0]
				backlog[key] = backlog[key][1:]
				s.Reported(1, invariants.Queue{Topic: "orders", Channel: "billing"}, invariants.Sent, body)
				s.handle(body, 1)
				s.Ready(billing, 1)
				s.wait(time.Second / 10)
			}
		}},
		{"a channel has its own limit for each key", "key-order", keyed, func(s *story, wrong bool) {
			set(s, "key-in-flight", either(wrong, "1", "2"))
			s.send("a", "", OK)
			s.Delivered(billing, s.send("a", "", OK), 1)
		}},
		{"max-in-flight is exact", "limit", nil, func(s *story, wrong bool) {
			set(s, "max-in-flight", either(wrong, "1", "2"))
			s.Delivered(billing, s.send("a", "", OK), 1)
			s.Delivered(billing, s.send("b", "", OK), 1)
		}},
	})
}

func TestTheModelObjectsToRepeatsThatCountTwiceOrNever(t *testing.T) {
	once := Settings{"dedupe": "/id", "dedupe-window": "1m", "key": "/key", "replicas": "3"}
	tellBoth(t, []twoStories{
		{"a repeat within the window is left out", "duplicate", once, func(s *story, wrong bool) {
			s.handle(s.send("a", "1", OK), 1)
			s.crash(Kill)
			s.wait(either(wrong, 0, time.Minute))
			s.Delivered(billing, s.send("a", "1", OK), 1)
		}},
		{"a repeat after the window is stored", "lost", once, func(s *story, wrong bool) {
			s.handle(s.send("a", "1", OK), 1)
			s.wait(either(wrong, 2*time.Minute, 0))
			s.send("a", "1", OK)
			s.end()
		}},
		{"bodies without an id are no repeats", "lost", once, func(s *story, wrong bool) {
			id := either(wrong, "", "1")
			s.handle(s.send("a", id, OK), 1)
			s.send("a", id, OK)
			s.end()
		}},
		{"a failed publish or its repeat arrives", "lost", once, func(s *story, wrong bool) {
			s.Fault("cut", true)
			first := s.send("a", "1", Unknown)
			if s.send("a", "1", OK); !wrong {
				s.handle(first, 1)
			}
			s.end()
		}},
		{"a failed publish that was repeated does not come late", "key-order", once, func(s *story, wrong bool) {
			s.Fault("cut", true)
			first := s.send("a", "1", Unknown)
			s.send("a", "1", either(wrong, OK, Unknown))
			s.handle(s.send("a", "2", OK), 1)
			s.Delivered(billing, first, 1)
		}},
		{"the rest of a batch is stored", "lost", once, func(s *story, wrong bool) {
			s.handle(s.send("a", "1", OK), 1)
			bodies := []string{s.body("a", "1"), s.body("a", "2")}
			if s.Publish(1, "orders", bodies, 0)(OK, ""); !wrong {
				s.handle(bodies[1], 1)
			}
			s.end()
		}},
		{"a body has one message id", "duplicate", once, func(s *story, wrong bool) {
			body := s.send("a", "1", OK)
			s.Numbered(billing, body, "x")
			s.Numbered(billing, body, either(wrong, "y", "x"))
		}},
	})
}

func TestTheModelExcusesOnlyTheKnownEarlyRepeatOfAKeyedJob(t *testing.T) {
	for lacks, isExcused := range map[string]bool{"nothing": true, "return": false, "disconnect": false, "move": false, "coincidence": false} {
		s := newStory(Settings{"key": "/key"})
		body := s.send("a", "", OK)
		disconnect := s.Connect(billing)
		if lacks != "return" {
			s.Delivered(billing, body, 1)
			s.Returned(billing, body)
		}
		s.Delivered(billing, body, 1)
		s.SetPolicy(1, "orders", Settings{"key": "/key", "home": either(lacks == "move", "", "node2")})(OK)
		s.wait(either(lacks == "coincidence", Settle+time.Second, time.Second))
		if lacks != "disconnect" {
			disconnect()
		}
		other := Consumer{2, "orders", "billing"}
		s.Connect(other)
		s.Delivered(other, body, 1)
		if got := s.Breach(); (got == nil) != isExcused || (got != nil && got.Promise != "key-in-flight") {
			t.Errorf("the situation lacks %s, and the model finds %v", lacks, got)
		}
	}
}

func TestTheModelExcusesOnlyTheKnownShortfallOfAWeight(t *testing.T) {
	for _, c := range []struct {
		replicas, inFlight, round string
		home                      int
		isExcused                 bool
	}{
		{"3", "1", "aaab", 1, true},
		{"3", "1", "aab", 1, false},
		{"3", "2", "aaab", 1, false},
		{"1", "1", "aaab", 1, false},
		{"1", "1", "aaab", 2, true},
		{"1", "2", "aaab", 2, false},
	} {
		s := newStory(Settings{"key": "/key", "replicas": c.replicas, "key-in-flight": c.inFlight})
		s.SetChannelPolicy(1, "orders", "billing", Settings{"key-weight": "a:4"})(OK)
		s.wait(2 * Settle)
		s.ExpectReports()
		backlog := map[rune][]string{}
		for _, key := range strings.Repeat("ab", 50) {
			backlog[key] = append(backlog[key], s.send(string(key), "", OK))
		}
		s.Connect(billing)
		s.wait(Settle)
		for _, key := range strings.Repeat(c.round, 15) {
			s.Reported(c.home, invariants.Queue{Topic: "orders", Channel: "billing"}, invariants.Sent, backlog[key][0])
			s.handle(backlog[key][0], 1)
			backlog[key] = backlog[key][1:]
			s.Ready(billing, 1)
			s.wait(time.Second / 10)
		}
		if got := s.Breach(); (got == nil) != c.isExcused || (got != nil && got.Promise != "weight") {
			t.Errorf("%+v: the model finds %v", c, got)
		}
	}
}

func TestTheExcuseForAnEarlyRepeatIsNarrow(t *testing.T) {
	move := func(s *story) { s.SetPolicy(1, "orders", Settings{"key": "/key", "home": "node2"})(OK) }
	returned := func(s *story, body string) {
		s.Delivered(billing, body, 1)
		s.Returned(billing, body)
	}
	for name, c := range map[string]struct {
		isExcused bool
		tell      func(s *story, body string, leave func())
	}{
		"replicas change": {true, func(s *story, body string, leave func()) {
			returned(s, body)
			s.Delivered(billing, body, 1)
			s.SetPolicy(1, "orders", Settings{"key": "/key", "replicas": "3"})(OK)
			leave()
		}},
		"it was postponed": {false, func(s *story, body string, leave func()) {
			s.Delivered(billing, body, 1)
			s.Postponed(billing, body, 0)
			s.Delivered(billing, body, 1)
			move(s)
			leave()
		}},
		"only an earlier attempt was returned": {false, func(s *story, body string, leave func()) {
			returned(s, body)
			s.Delivered(billing, body, 1)
			s.Requeued(billing, body, 0)
			s.Delivered(billing, body, 2)
			move(s)
			leave()
		}},
		"the move is refused": {false, func(s *story, body string, leave func()) {
			returned(s, body)
			s.Delivered(billing, body, 1)
			s.SetPolicy(1, "orders", Settings{"key": "/key", "home": "node2"})(Refused)
			leave()
		}},
		"the mesh may keep the home": {false, func(s *story, body string, leave func()) {
			returned(s, body)
			s.Delivered(billing, body, 1)
			s.SetPolicy(1, "orders", Settings{"key": "/key", "home": "auto"})(OK)
			leave()
		}},
		"only an earlier worker has left": {false, func(s *story, body string, leave func()) {
			returned(s, body)
			leave()
			s.wait(time.Second)
			s.Connect(billing)
			s.Delivered(billing, body, 1)
			move(s)
		}},
		"its worker has left long before the move": {false, func(s *story, body string, leave func()) {
			returned(s, body)
			s.Delivered(billing, body, 1)
			leave()
			s.wait(Settle + time.Second)
			move(s)
		}},
	} {
		s := newStory(Settings{"key": "/key"})
		body := s.send("a", "", OK)
		c.tell(s, body, s.Connect(billing))
		other := Consumer{2, "orders", "billing"}
		s.Connect(other)
		s.Delivered(other, body, s.messages[body].debt("billing").attempts)
		if got := s.Breach(); (got == nil) != c.isExcused || (got != nil && got.Promise != "key-in-flight") {
			t.Errorf("%s: the model finds %v", name, got)
		}
	}
}
