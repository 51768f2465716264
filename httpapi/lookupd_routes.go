package httpapi

import (
	"errors"
	"fmt"
	"hash/crc32"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"regexp"
	"strconv"
	"strings"

	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

// ExternalAddresses holds the TCP addresses for clients outside the mesh's network. The zero value has none.
type ExternalAddresses struct {
	// ports maps each external host, as canonicalHost spells it, to its TCP port.
	ports map[string]int
}

// ParseExternalAddresses parses a list of host:port. Its error completes a sentence that begins with the option's name.
func ParseExternalAddresses(addresses []string) (ExternalAddresses, error) {
	ports := map[string]int{}
	for _, address := range addresses {
		host, portText, splitErr := net.SplitHostPort(address)
		port, portErr := strconv.ParseUint(portText, 10, 16)
		host = canonicalHost(host)
		if errors.Join(splitErr, portErr) != nil || port == 0 || !isDiallable(host) {
			return ExternalAddresses{}, fmt.Errorf("must be a host:port that clients can dial, not %q", address)
		}
		if other, repeated := ports[host]; repeated && other != int(port) {
			return ExternalAddresses{}, fmt.Errorf("takes one port for each host, and %s has two", host)
		}
		ports[host] = int(port)
	}
	return ExternalAddresses{ports}, nil
}

var hostName = regexp.MustCompile(`^[a-z0-9_][a-z0-9_.-]*$`)

// isDiallable reports whether a canonical host is a name or a specific IP address, rather than a wildcard.
func isDiallable(host string) bool {
	if ip, err := netip.ParseAddr(host); err == nil {
		return !ip.IsUnspecified()
	}
	return hostName.MatchString(host)
}

// canonicalHost returns the same text for all spellings of a host.
func canonicalHost(host string) string {
	if ip, err := netip.ParseAddr(host); err == nil {
		return ip.String()
	}
	return strings.ToLower(strings.TrimSuffix(host, "."))
}

// match returns the external address whose host a request names, or an empty host.
func (e ExternalAddresses) match(req *http.Request) (host string, port int) {
	if len(e.ports) == 0 {
		return "", 0
	}
	host = canonicalHost((&url.URL{Host: req.Host}).Hostname())
	if port, ok := e.ports[host]; ok {
		return host, port
	}
	return "", 0
}

// clientRoutes says where the sender of a request should connect, under the policies of one moment.
type clientRoutes struct {
	registry.Routes

	// policies decide which topics are relayed. They are kept so that version changes with them.
	policies policy.Rules
}

// routesFor returns the addresses that lookups should give to the sender of a request. purpose is its
// argument "for". With "inspect", they are those of the nodes that really have a topic, without
// stand-ins or external addresses.
func (a *lookupdAPI) routesFor(req *http.Request, purpose string, v *registry.View) clientRoutes {
	if purpose == "inspect" {
		return clientRoutes{Routes: registry.Routes{View: v, Relayed: func(string) bool { return false }}}
	}
	var policies policy.Rules
	if a.Node != nil {
		policies = a.Node.Policies()
	}
	routes := registry.Routes{View: v, Relayed: func(topic string) bool { return !policies.For(topic).NoRelay }}
	routes.ExternalHost, routes.ExternalPort = a.External.match(req)
	return clientRoutes{routes, policies}
}

// version changes whenever a topic that has not changed itself may get another answer. It is empty for a client inside
// a mesh without sidecars.
func (r clientRoutes) version() string {
	basis := r.Basis()
	if len(basis) == 0 {
		return ""
	}
	for _, rule := range r.policies {
		basis = fmt.Append(basis, rule)
	}
	return strconv.FormatUint(uint64(crc32.ChecksumIEEE(basis)), 36)
}
