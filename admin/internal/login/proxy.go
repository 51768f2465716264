package login

import (
	"net/http"
	"net/netip"
	"slices"
	"strings"
)

// Proxy says which header names the user, and which addresses may send it.
type Proxy struct {
	Header string
	From   []netip.Prefix
}

func (p Proxy) contains(address netip.Addr) bool {
	return slices.ContainsFunc(p.From, func(n netip.Prefix) bool { return n.Contains(address.Unmap()) })
}

func (p Proxy) trusts(req *http.Request) bool {
	address, err := netip.ParseAddrPort(req.RemoteAddr)
	return err == nil && p.contains(address.Addr())
}

// Client returns the sender's IP address: the last one in X-Forwarded-For that is not a trusted proxy. Earlier entries may be
// forged.
func (p Proxy) Client(req *http.Request) string {
	sender, err := netip.ParseAddrPort(req.RemoteAddr)
	if err != nil {
		return req.RemoteAddr
	}
	address := sender.Addr()
	hops := strings.Split(strings.Join(req.Header.Values("X-Forwarded-For"), ","), ",")
	for i := len(hops) - 1; i >= 0 && p.contains(address); i-- {
		hop, err := netip.ParseAddr(strings.TrimSpace(hops[i]))
		if err != nil {
			break
		}
		address = hop
	}
	return address.Unmap().String()
}

// user returns the name that a trusted proxy gives. A header that comes more than once is ignored.
func (p Proxy) user(req *http.Request) string {
	if values := req.Header.Values(p.Header); len(values) == 1 && p.trusts(req) {
		return values[0]
	}
	return ""
}
