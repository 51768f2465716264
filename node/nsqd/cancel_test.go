package nsqd

import (
	"strings"
	"testing"
)

func TestCancelNeedsTheRightToPublish(t *testing.T) {
	login := "AUTH\n" + sized("k")
	for send, want := range map[string][]string{
		"CANCEL mine\n" + sized("a"): {"error E_AUTH_FIRST AUTH required before CANCEL"},
		login + "CANCEL mine\n" + sized("a") + "PUB mine\n" + sized("x") + "CANCEL yours\n" + sized("a"): {
			granted, "response CANCEL unknown", "response OK", `error E_UNAUTHORIZED AUTH failed for CANCEL on "yours" ""`,
		},
		login + "CANCEL mine\n" + int32Bytes(4097): {granted, "error E_BAD_BODY CANCEL body too big 4097 > 4096"},
	} {
		o := testOptions()
		o.Auth = &fakeAuthorizer{reply: granting("^mine$", ".*", "publish")}
		inBubble(t, o, func(t *testing.T, h *harness) {
			c := h.open()
			if got := c.identify(`{"feature_negotiation":true,"cancel":true}`); !strings.Contains(got, `"cancel":true`) {
				t.Fatalf("cancel is not offered in %s", got)
			}
			c.Send(send)
			c.expect(want...)
		})
	}
}
