package receiver

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/wiretest"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

func TestAnswersDecideWhenAMessageComesAgain(t *testing.T) {
	const notAgain = -1
	delays := &policy.Limits{}
	delays.RetryDelay.First, delays.RetryDelay.Longest = time.Minute, time.Minute
	for name, c := range map[string]struct {
		policy   *policy.Limits
		answer   Answer
		delay    time.Duration
		attempts int
	}{
		"finish":                       {nil, finish, notAgain, 0},
		"reject":                       {nil, Answer{Verb: Reject}, notAgain, 0},
		"fail":                         {nil, Answer{Verb: Fail}, delayPerAttempt, 2},
		"fail with a delay":            {nil, after(Fail, time.Second), time.Second, 2},
		"fail without a delay":         {nil, after(Fail, 0), 0, 2},
		"fail under a policy":          {delays, Answer{Verb: Fail}, time.Minute, 2},
		"fail sooner than the policy":  {delays, after(Fail, time.Second), time.Minute, 2},
		"postpone":                     {delays, after(Postpone, time.Second), time.Second, 1},
		"postpone by nothing":          {delays, after(Postpone, 0), 0, 1},
		"postpone by more than it may": {nil, after(Postpone, 100*time.Hour), time.Hour, 1},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, c.policy, func(t *testing.T, n *testNode) {
				n.publish("a")
				n.wantCause(Accepted, c.answer, n.want(pollOf("", 1, 0), "a")...)
				began := time.Now()
				if c.delay == notAgain {
					n.want(pollOf("", 1, 2*time.Hour), "")
					return
				}
				m := n.want(pollOf("", 1, 2*time.Hour), "a")[0]
				const jitter = 4 // of a policy's delay
				if waited := time.Since(began); (waited-c.delay).Abs() > c.delay/jitter || m.attempts != c.attempts {
					t.Errorf("attempt %d came after %v", m.attempts, waited)
				}
			})
		})
	}
}

func TestDelayWithoutAPolicyGrowsToALimit(t *testing.T) {
	inBubble(t, nil, func(t *testing.T, n *testNode) {
		n.publish("a")
		for attempts := range time.Duration(13) {
			began := time.Now()
			m := n.want(pollOf("", 1, time.Hour), "a")
			if waited := time.Since(began).Round(time.Second); waited != min(attempts*delayPerAttempt, longestDelay) {
				t.Errorf("after %d attempts it waited %v", attempts, waited)
			}
			n.wantCause(Accepted, Answer{Verb: Fail}, m...)
		}
	})
}

func TestErrorsNameTheWorker(t *testing.T) {
	inBubble(t, nil, func(t *testing.T, n *testNode) {
		n.publish("a b")
		n.wantCause(Accepted, Answer{Verb: Fail, Error: "no\ndatabase"}, n.want(pollOf("mailer", 2, 0), "a b")[0])
		sleepFor(jobTimeout + time.Second)
		errs := n.channel.Errors()
		if len(errs) != 2 || !strings.Contains(errs[0].Error, "timeout of 10s") || strings.Contains(errs[1].Error, "\n") ||
			!strings.Contains(errs[1].Error, "database") || errs[1].Worker != "mailer (proxy:http-1)" {
			t.Errorf("the errors are %+v", errs)
		}
	})
}

func TestStaleReceiptLeavesTheNextDeliveryAlone(t *testing.T) {
	for name, c := range map[string]struct {
		end   func(*testNode, got)
		cause Cause
	}{
		"postponed":  {func(n *testNode, m got) { n.wantCause(Accepted, after(Postpone, 0), m) }, Ended},
		"timed out":  {func(*testNode, got) { time.Sleep(jobTimeout) }, TimedOut},
		"taken back": {func(n *testNode, _ got) { n.channel.Reclaim(queue.Reclaim{}) }, Ended},
		"disconnected": {func(n *testNode, _ got) {
			n.Disconnect(n.Stats()[0].RemoteAddress)
			time.Sleep(jobTimeout + timeoutMargin)
		}, Ended},
		"node restarted": {func(n *testNode, _ got) {
			n.Close()
			n.channel.Reclaim(queue.Reclaim{})
			n.start(n.o.Node) // the next delivery has the same numbers
		}, NodeRestarted},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, nil, func(t *testing.T, n *testNode) {
				n.publish("a")
				stale := n.want(pollOf("w", 1, 0), "a")[0]
				c.end(n, stale)
				next := n.want(pollOf("w", 1, 0), "a")[0]
				for _, a := range []Answer{finish, touch, after(Fail, 0), after(Postpone, 0), {Verb: Reject}} {
					n.wantCause(c.cause, a, stale)
				}
				n.wantCause(Accepted, finish, next)
				n.wantCause(Ended, finish, next)
			})
		})
	}
}

func TestReceiptOfAMessageThatWasTakenBackIsStale(t *testing.T) {
	inBubble(t, nil, func(t *testing.T, n *testNode) {
		n.publish("a")
		stale := n.want(pollOf("first", 1, 0), "a")
		n.channel.Reclaim(queue.Reclaim{Consumer: n.Stats()[0].RemoteAddress})
		next := n.want(pollOf("second", 1, 0), "a")
		n.wantCause(Ended, touch, stale...)
		n.wantCause(Ended, finish, stale...)
		n.wantCause(Accepted, finish, next...)
	})
}

func TestReceiptCannotNameAnotherChannel(t *testing.T) {
	inBubble(t, nil, func(t *testing.T, n *testNode) {
		n.publish("a")
		m, w := n.want(pollOf("", 1, 0), "a")[0], n.workers()[0]
		forged := w.origin
		forged.channel = "mine"
		n.wantCause(Ended, finish, got{receipt: forged.String() + strings.TrimPrefix(m.receipt, w.prefix)})
		n.wantCause(Accepted, finish, m)
	})
}

func TestTouchRestartsTheTimeoutUpToTheLimit(t *testing.T) {
	inBubble(t, nil, func(t *testing.T, n *testNode) {
		n.publish("a")
		m, began := n.want(pollOf("", 1, 0), "a"), time.Now()
		for sleepFor(jobTimeout - time.Second); time.Since(began) < touchLimit; sleepFor(jobTimeout - time.Second) {
			n.wantCause(Accepted, touch, m...)
		}
		n.wantCause(TimedOut, touch, m...)
		n.want(pollOf("", 1, 0), "a")
		if errs := n.channel.Errors(); len(errs) != 1 || !strings.Contains(errs[0].Error, "--max-msg-timeout") {
			t.Errorf("the errors are %+v", errs)
		}
	})
}

func TestEachTimeoutHoldsForItsOwnMessages(t *testing.T) {
	inBubble(t, nil, func(t *testing.T, n *testNode) {
		short := pollOf("w", 1, 0)
		short.Timeout = time.Second
		n.publish("a b")
		n.want(pollOf("w", 1, 0), "a")
		n.want(short, "b")
		began := time.Now()
		for _, next := range []struct {
			body  string
			after time.Duration
		}{{"b", time.Second}, {"a", jobTimeout}} {
			n.wantCause(Accepted, finish, n.want(pollOf("w", 1, time.Minute), next.body)...)
			if waited := time.Since(began).Round(10 * time.Millisecond); waited != next.after {
				t.Errorf("%s came again after %v", next.body, waited)
			}
		}
	})
}

func TestAnyNodeTakesReceiptsWithOneCallToEachOther(t *testing.T) {
	inBubble(t, nil, func(t *testing.T, a *testNode) {
		b, c := newTestNode(t, a.mesh, nil), newTestNode(t, a.mesh, nil)
		var mixed []got
		for range 2 {
			for _, n := range []*testNode{a, b, c} {
				n.publish("x")
				mixed = append(mixed, n.want(pollOf("", 1, 0), "x")...)
			}
		}
		b.wantCause(Accepted, finish, mixed[4])
		want := []Cause{Accepted, Accepted, Accepted, Accepted, Ended, Accepted}
		if causes := a.answer(touch, mixed...); !slices.Equal(causes, want) || a.mesh.calls.Load() != 2 {
			t.Errorf("%d calls gave the causes %q", a.mesh.calls.Load(), causes)
		}
		a.mesh.silent = true
		a.wantCause(Unanswered, finish, mixed[1])
		delete(a.mesh.nodes, b.o.Node)
		a.wantCause(NodeGone, finish, mixed[1])
	})
}

func TestAnswersKeepTheirFormat(t *testing.T) {
	const text = "AQEAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAgN0OmMAAAAAAAAAAQAAAAAAAAABQ"
	receipt := Receipt{&origin{node: nodeID{1}, run: 2, worker: 3, topic: "t", channel: "c"}, delivery{4, 5}, ""}
	receipt.text = string(receipt.append([]byte(receipt.origin.String())))
	wiretest.Constants(t, map[string]string{"answer-receipts": answerCall.Name, text: receipt.text})
	wiretest.Codec(t, passedAnswer{Answer{Verb: Fail, Error: "e", Delay: new(time.Duration(6))}, []Receipt{receipt}}, encodeAnswer, decodeAnswer,
		`'{"verb":"fail","error":"e","delay":6}' 0a '`+text+`'`)
	wiretest.Codec(t, passedAnswer{Answer{Verb: Reject, Trace: "t"}, []Receipt{receipt}}, encodeAnswer, decodeAnswer,
		`'{"verb":"reject","trace":"t"}' 0a '`+text+`'`)
	wiretest.Codec(t, []Cause{Accepted, TimedOut, Ended, NodeRestarted}, encodeCauses, decodeCauses, `',timed_out,ended,node_restarted,'`)
	if _, err := decodeAnswer([]byte(`{"verb":"burn"}` + "\n" + text)); err == nil {
		t.Error("an unknown verb is taken")
	}
}

func TestOneBugIsOneErrorWhicheverOfOurFramesItHas(t *testing.T) {
	inBubble(t, nil, func(t *testing.T, n *testNode) {
		const bug = "Error: boom\n    at bill (bill.js:3:9)"
		n.publish("a b")
		for i, m := range n.want(pollOf("mailer", 2, 0), "a b") {
			text := bug + "\n    at " + []string{"async #handle", "#keepPolling"}[i] + " (/app/node_modules/nsqmesh/lib/consumer.js:1:2)"
			n.wantCause(Accepted, Answer{Verb: Fail, Error: text, Trace: text}, m)
		}
		errs, traces := n.channel.Errors(), n.channel.Traces()
		if len(errs) != 1 || !strings.HasSuffix(errs[0].Error, "(bill.js:3:9)") || len(traces) != 1 || !strings.Contains(traces[0].Text, "#keepPolling") {
			t.Errorf("the errors are %+v, and the traces %+v", errs, traces)
		}
	})
}
