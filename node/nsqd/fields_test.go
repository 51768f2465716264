package nsqd

import (
	"strings"
	"testing"
)

func TestFieldsNeedsTheRightToPublish(t *testing.T) {
	login := "AUTH\n" + sized("k")
	for send, want := range map[string][]string{
		"FIELDS mine\n":                       {"error E_AUTH_FIRST AUTH required before FIELDS"},
		login + "FIELDS mine\nFIELDS yours\n": {granted, "response {}", `error E_UNAUTHORIZED AUTH failed for FIELDS on "yours" ""`},
	} {
		o := testOptions()
		o.Auth = &fakeAuthorizer{reply: granting("^mine$", ".*", "publish")}
		inBubble(t, o, func(t *testing.T, h *harness) {
			c := h.open()
			if got := c.identify(`{"feature_negotiation":true,"fields":true}`); !strings.Contains(got, `"fields":true`) {
				t.Fatalf("fields is not offered in %s", got)
			}
			c.Send(send)
			c.expect(want...)
		})
	}
}
