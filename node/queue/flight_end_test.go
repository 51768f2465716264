package queue

import (
	"cmp"
	"fmt"
	"os"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/nsqmesh/nsqmesh/node/message"
)

// manualRows names each cause as the manual does. Those without a name make no job run again by
// themselves.
var manualRows = map[cause]string{
	byRequeue:    "The consumer requeued it",
	byReject:     "The consumer rejected it",
	byPostpone:   "The consumer postponed it",
	byReturn:     "It was given back untried",
	byTimeout:    "It timed out",
	byDisconnect: "The consumer disconnected, under `requeue-on-disconnect`",
	byOperator:   "An operator released it",
	byFailover:   "No node claimed it after a failover",
	byStop:       "The consumer's node stopped",

	byClaimedFinish: "", byClaimedDrop: "", byRelayedDisconnect: "", byRelayedAgain: "", byDeadLetterStored: "", byDeadLetterUnset: "",
}

func TestManualSaysWhatEachCauseDoes(t *testing.T) {
	manual, err := os.ReadFile("../../docs/appendix/failures.md")
	if err != nil {
		t.Fatal(err)
	}
	for by := range causes {
		name, known := manualRows[by]
		if !known {
			t.Errorf("cause %d needs an entry in manualRows", by)
		}
		if name == "" {
			continue
		}
		synctest.Test(t, func(t *testing.T) {
			counter, cost, listed := effectsOf(t, by)
			row := fmt.Sprintf("| %s | %s | %s | %s |", name, counter, cost, listed)
			if !strings.Contains(string(manual), row) {
				t.Errorf("the code behaves as in the row %s, which docs/appendix/failures.md lacks. Either the code is wrong "+
					"(see endings in flight_end.go), or the manual is out of date", row)
			}
		})
	}
}

// effectsOf ends a delivery, and returns what a user sees of that, in the words of the manual.
func effectsOf(t *testing.T, by cause) (counter, cost, listed string) {
	c := testChannel(t, testOptions(t))
	s, _ := subscribe(t, c, 1, Terms{})
	put(t, c, numbered(1, 1))
	s.answer(message.IDs(take(s)), noFailure(t), func(_ int, _ *flight, slot uint32, requeue []message.Message) []message.Message {
		return c.endDelivery(slot, by, 0, requeue)
	})

	stats := c.stats()
	counter = strings.Repeat("`requeue_count`", int(stats.RequeueCount)) +
		strings.Repeat("`postpone_count`", int(stats.PostponeCount)) +
		strings.Repeat("`timeout_count`", int(stats.TimeoutCount))
	switch again := take(s); {
	case len(again) == 0:
		cost = "all"
	case again[0].Attempts == 1:
		cost = "no"
	default:
		cost = "yes"
	}
	for _, failure := range c.Errors() {
		listed += "`" + failure.Reason + "`"
	}
	return cmp.Or(counter, "none"), cost, cmp.Or(listed, "nothing")
}
