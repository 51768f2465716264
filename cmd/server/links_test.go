package server

import (
	"net/netip"
	"testing"
)

func TestAddressIsLostOnlyIfTheHostHadIt(t *testing.T) {
	same, other := []netip.Addr{netip.MustParseAddr("10.0.0.3")}, []netip.Addr{netip.MustParseAddr("10.0.0.33")}
	for name, c := range map[string]struct {
		before, now []netip.Addr
		want        string
	}{
		"the host has a new address":    {same, other, "10.0.0.3"},
		"nothing has changed":           {same, same, ""},
		"behind NAT":                    {other, other, ""},
		"the interfaces are unreadable": {same, nil, ""},
	} {
		if got := lostIP("10.0.0.3:4156", c.before, c.now); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
