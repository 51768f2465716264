package receiver

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/node/message"
)

// pollOrBreak polls for up to 100 messages, and returns how many have arrived.
func pollOrBreak(t *testing.T, n *testNode, breaksAt func(message.Message) bool) (arrived int) {
	_ = n.Receive(t.Context(), pollOf("", 100, 0), func(b *Batch) error {
		b.BeginWrite()
		if slices.ContainsFunc(b.Messages, breaksAt) {
			return errors.New("broken")
		}
		arrived = len(b.Messages)
		return nil
	})
	return arrived
}

func TestBatchesResumeSoonAfterEachAccident(t *testing.T) {
	inBubble(t, nil, func(t *testing.T, n *testNode) {
		n.publish(strings.Repeat("row ", 299) + "row")
		for range 2 {
			pollOrBreak(t, n, func(message.Message) bool { return true })
			var sizes []int
			for range 9 {
				sizes = append(sizes, pollOrBreak(t, n, func(message.Message) bool { return false }))
			}
			if want := []int{1, 1, 1, 1, 1, 1, 1, 1, 100}; !slices.Equal(sizes, want) {
				t.Errorf("the polls brought %v, want %v", sizes, want)
			}
		}
	})
}

func TestALargeMessageBreaksFewAnswersBeforeAllOthersArrive(t *testing.T) {
	for _, before := range []int{0, 50, 99} {
		inBubble(t, nil, func(t *testing.T, n *testNode) {
			n.publish(strings.Repeat("row ", before) + "large" + strings.Repeat(" row", 99-before))
			for arrived, broken := 0, 0; arrived < 99; {
				got := pollOrBreak(t, n, func(m message.Message) bool { return m.Body == "large" })
				if arrived += got; got == 0 {
					broken++
				}
				if broken > 4 {
					t.Fatalf("with %d rows before the large one, %d of 99 have arrived after %d broken answers", before, arrived, broken)
				}
			}
		})
	}
}

func TestPollsThatBreakTogetherAreOneAccident(t *testing.T) {
	var s splitter
	for range 4 {
		s.brokeOff(1000)
	}
	if s.singles != splitFactor {
		t.Errorf("%d polls take one message, want %d", s.singles, splitFactor)
	}
}
