package nsqd

import (
	"context"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/internal/fence"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// overEpoch is the one epoch that a realBroker refuses.
var overEpoch = fence.Epoch{Producer: 0xab, Number: 10}

func (b realBroker) PublishInEpoch(e fence.Epoch, t *queue.Topic, batch []message.Message) error {
	if e == overEpoch {
		return fence.ErrGivenUp
	}
	return b.Publish(t, batch)
}

func (b realBroker) Interrupt(ctx context.Context, e fence.Epoch, topic, id string) (message.Cancellation, error) {
	return b.CancelInEpoch(ctx, e, topic, id)
}

func (b realBroker) CancelInEpoch(ctx context.Context, e fence.Epoch, topic, id string) (message.Cancellation, error) {
	if e == overEpoch {
		return message.NotFound, fence.ErrGivenUp
	}
	return b.Cancel(ctx, topic, id)
}

func TestEpochAppliesToTheCommandsThatFollow(t *testing.T) {
	pub, cancel, givenUp := "PUB t\n"+sized("x"), "CANCEL t\n"+sized("a"), " failed "+fence.ErrGivenUp.Error()
	const badProducer = "error E_INVALID EPOCH needs a producer of up to 16 hex digits, other than 0"
	for send, want := range map[string][]string{
		"EPOCH ab 9\n" + pub + "EPOCH ab 10\n" + pub: {"response OK", "error E_PUB_FAILED PUB" + givenUp},
		cancel + "EPOCH ab 10\n" + cancel:            {"response CANCEL unknown", "error E_CANCEL_FAILED CANCEL" + givenUp},
		"EPOCH\n":                                    {badProducer},
		"EPOCH 0 1\n":                                {badProducer},
		"EPOCH ab -1\n":                              {"error E_INVALID EPOCH needs a decimal number after the producer"},
	} {
		inBubble(t, testOptions(), func(t *testing.T, h *harness) {
			h.server.Refused = func(_ string, _ api.Reason, err error) { t.Errorf("%v counts as a refusal", err) }
			c := h.open()
			if got := c.identify(`{"feature_negotiation":true,"cancel":true,"epochs":true}`); !strings.Contains(got, `"epochs":true`) {
				t.Fatalf("epochs are not offered in %s", got)
			}
			c.Send(send)
			c.expect(want...)
		})
	}
}

func TestEpochIsUnknownToAClientThatHasNotAsked(t *testing.T) {
	inBubble(t, testOptions(), func(t *testing.T, h *harness) {
		c := h.open()
		c.Send("EPOCH ab 1\n")
		c.expect("error E_INVALID invalid command EPOCH")
	})
}
