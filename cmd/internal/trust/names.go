package trust

import (
	"net"
	"net/http"
	"net/netip"
	"strings"
)

// CheckNames returns the handler to serve at l. The owner of a page can point its name at 127.0.0.1, and a browser on
// this host then lets the page read the answers. So a plain port that serves only this host refuses foreign names. With
// TLS the certificate does that, and with trusted networks it would not help, because the name could point at those.
func CheckNames(l net.Listener, next http.Handler) http.Handler {
	port, isFiltered := l.(*Listener)
	if !isFiltered || port.protocol.tls != nil || len(port.filter.trusted) > 0 {
		return next
	}
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		if port.filter.isOwnName(req.Host) {
			next.ServeHTTP(w, req)
			return
		}
		from, _ := netip.ParseAddrPort(req.RemoteAddr)
		why := "the name in this request's Host header is not the node's: call it by its address, or add " +
			plainIP(from.Addr()).String() + " to its trusted_networks (--trusted-network)"
		port.filter.record(port.protocol.door, from.Addr(), why)
		w.Header().Set("Connection", "close")
		w.Header().Set("Content-Type", jsonType)
		w.WriteHeader(http.StatusForbidden)
		_, _ = w.Write(forbidden(why)) // an error means that the client is gone
	})
}

// privateDomains are those in which nobody can register a name.
var privateDomains = []string{"localhost", "localdomain", "internal"}

// isOwnName reports whether no outsider can own the name in a Host header. It allocates nothing.
func (f *Filter) isOwnName(header string) bool {
	name := nameIn(header)
	dot := strings.LastIndexByte(name, '.')
	domain := name[dot+1:]
	isIP := strings.HasPrefix(name, "[") || (domain != "" && strings.Trim(domain, "0123456789") == "") // no domain is a number
	if isIP || dot < 0 {
		return true
	}
	for _, private := range privateDomains {
		if strings.EqualFold(domain, private) {
			return true
		}
	}
	for _, own := range f.opts.Names {
		if strings.EqualFold(name, nameIn(own)) {
			return true
		}
	}
	return false
}

// nameIn returns a host without its port and its final dot.
func nameIn(address string) string {
	if colon := strings.LastIndexByte(address, ':'); colon > strings.LastIndexByte(address, ']') {
		address = address[:colon]
	}
	return strings.TrimSuffix(address, ".")
}
