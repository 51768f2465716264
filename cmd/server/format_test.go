package server

import "testing"

func TestCallsKeepTheirFormat(t *testing.T) {
	t.Parallel()
	a, b := startPair(t)
	mustPost(t, "", b.Addresses().HTTP+"/topic/create?topic=t", "")
	mustPost(t, "", b.Addresses().HTTP+"/channel/create?topic=t&channel=c", "")
	for _, stored := range []struct{ call, request, response string }{
		{"register", "t", ""},
		{"tell", "\x01t\x01c\x00\x00", ""},
		{"channels", "t", "c\nc"}, // from the registry and from the broker
	} {
		if got, err := a.mesh.Call(t.Context(), b.id, stored.call, []byte(stored.request)); err != nil || string(got) != stored.response {
			t.Errorf("%s %q: got %q (%v), want %q", stored.call, stored.request, got, err, stored.response)
		}
	}
}
