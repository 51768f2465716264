package cluster

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"net/http/httptrace"
	"slices"
	"strings"

	"github.com/nsqio/go-nsq"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/nodehttp"
)

// Commands that publish or consume connect to the nodes as any client does. If none can be reached from here, they speak the TCP protocol
// on the one HTTP port. Its node forwards what they publish, and relays the messages of the others.

// triedMembers is how many members must be unreachable before a command takes all to be.
const triedMembers = 4

// Reach maps TCP addresses of nodes to ones that Dialer can connect to. An unreachable host is replaced by the node's
// gossip host. If no member or external address is reachable, all are replaced by the one node whose HTTP port serves
// as a tunnel.
func (c *Cluster) Reach(ctx context.Context, addresses []string) []string {
	c.learnFallbacks(ctx, addresses)
	if len(addresses) > 0 && c.API.IsExternal(addresses[0]) { // a lookup lists it first
		if _, err := c.API.tryAddress(ctx, addresses[0]); err == nil {
			return addresses
		}
	}
	if len(addresses) > 0 {
		c.findTunnel.Do(func() { c.tunnel.Store(c.tunnelledNode(ctx)) })
	}
	isMember := func(address string) bool { return c.API.fallback(address).member || c.API.IsExternal(address) }
	if node := c.tunnel.Load(); node != nil && slices.ContainsFunc(addresses, isMember) {
		return append([]string{*node}, slices.DeleteFunc(slices.Clone(addresses), isMember)...)
	}
	reached := make([]string, len(addresses))
	InParallel(len(addresses), func(i int) error {
		reached[i] = c.API.reachableAddress(ctx, addresses[i])
		return nil
	})
	return reached
}

// tunnelledNode decides whether the TCP protocol must be tunnelled through the HTTP port that the user gave. If neither
// that node's TCP port nor those of a few other members are reachable, it returns the node's TCP address. Otherwise it
// returns nil.
func (c *Cluster) tunnelledNode(ctx context.Context) *string {
	if c.gateway(ctx) == nil { // none of the user's addresses is known to be an nsqmesh node
		return nil
	}
	self, err := c.answeringNode(ctx)
	if err != nil || self.tcp == "" {
		return nil
	}
	if _, err := c.API.tryAddress(ctx, self.tcp); err == nil {
		return nil
	}
	others := slices.DeleteFunc(c.Members(ctx), func(m api.Member) bool { return m.Self || !m.Present() })
	errs := InParallel(min(len(others), triedMembers), func(i int) error {
		_, err := c.API.tryAddress(ctx, joinPort(others[i].BroadcastAddress, others[i].TCPPort))
		return err
	})
	if slices.Contains(errs, nil) {
		return nil
	}
	c.API.fallbacks.Store(self.tcp, fallback{member: true}) // count it as a member even if it runs without gossip
	return &self.tcp
}

// Dialer returns a dial function for the node addresses that Reach returns. It tunnels through an HTTP port if Reach
// has found that necessary, and keeps the token from untrusted servers.
func (c *Cluster) Dialer(config *nsq.Config) func(ctx context.Context, network, address string) (net.Conn, error) {
	direct := net.Dialer{LocalAddr: config.LocalAddr}
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		if node := c.tunnel.Load(); node != nil && address == *node {
			return c.upgrade(ctx)
		}
		conn, err := direct.DialContext(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return c.guardToken(ctx, conn, address, config), nil
	}
}

var errNoUpgrade = errors.New("no TCP port of the mesh is reachable, and its HTTP port does not switch protocols")

// upgrade returns a connection to an HTTP port on which its node now speaks the TCP protocol.
func (c *Cluster) upgrade(ctx context.Context) (conn net.Conn, err error) {
	gateway, err := c.findGateway(ctx)
	if gateway == nil {
		return nil, cmp.Or(err, errNoUpgrade)
	}
	port, err := c.API.port(ctx, gateway.url)
	if err != nil {
		return nil, err
	}
	// Take the raw connection, since the response body has no deadlines. Nothing is buffered: the client speaks first.
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(got httptrace.GotConnInfo) { conn = got.Conn }})
	r := newRequest(http.MethodGet, nodehttp.TCPPath, nil, nil)
	r.Header = http.Header{"Connection": {"Upgrade"}, "Upgrade": {nodehttp.TCPProtocol}}
	resp, err := port.Send(ctx, r)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode != http.StatusSwitchingProtocols {
		return nil, explainError(gateway.url, r, cmp.Or(nodehttp.Read(resp, nil), errNoUpgrade))
	}
	if _, encrypted := conn.(*tls.Conn); !encrypted {
		conn = guardedConn{Conn: conn, way: nodehttp.Plain, plainErr: c.API.guard.AllowPlain(conn.RemoteAddr().String())}
	}
	return conn, nil
}

// Watch returns the lookup addresses at which a consumer can follow its topics. If one of them uses HTTPS or is not a
// lookup port, it also returns an HTTP client with the user's token and TLS settings.
func (c *Cluster) Watch(ctx context.Context) (lookups []string, client *http.Client) {
	lookups = c.ExtendedLookupds(ctx)
	for i, address := range lookups {
		if known, ok := c.entries.Load(address); ok {
			lookups[i] = known.(*entry).lookupd()
		}
		if strings.HasSuffix(lookups[i], nodehttp.LookupdPath) || strings.HasPrefix(address, "https:") {
			client = &http.Client{Transport: c.API}
		}
	}
	return lookups, client
}
