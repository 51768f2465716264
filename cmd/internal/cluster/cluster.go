// Package cluster connects a command to a mesh through any HTTP port of any node.
//
// View and Do let that node answer and act for the whole mesh (view.go). Requests for single members go through it (entry.go), and so
// does the TCP protocol if there is no other way (tunnel.go). Stock daemons cannot do that, so for them the node's
// code runs inside the command (admin.go). Only the ways to nodes are cached, never their answers.
package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/nodehttp"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
)

const (
	// AddressVariableName is the environment variable for --address. It wins over LookupVariableName.
	AddressVariableName = cli.EnvPrefix + "ADDRESS"
	// LookupVariableName is the environment variable with the lookup addresses of all tools, separated by commas.
	LookupVariableName = cli.EnvPrefix + "LOOKUPD"
	defaultLookupd     = "127.0.0.1:" + lookupPort

	// The ports of an address that names none.
	tcpPort, httpPort, lookupPort = "4150", "4151", "4161"

	extraLookupdsTimeout = time.Second // for finding the lookup addresses of other members
	maxExtraLookupds     = 4           // how many of them a tool uses in addition to the given ones

	awaitInterval = 200 * time.Millisecond // between two calls in Await
)

// Flags holds the lookup addresses of a mesh, any one of which is enough, and the HTTP client settings. Some commands also accept a
// list of nodes to use instead of all.
type Flags struct {
	Lookupds []string
	Nodes    []string
	API      APIFlags

	addresses addressFlag
	nodesFlag string
}

// addressFlag is --address, which all commands share. Their older flags for addresses win over it.
type addressFlag []string

func (a *addressFlag) add(f *cli.Flags) {
	f.Add((*[]string)(a), "address", "`host:port` or URL of any HTTP port of any node; repeat for spares (default $"+AddressVariableName+" or this host)")
}

// given returns the addresses from the flag or else from the environment.
func (a addressFlag) given(std cli.Stdio) []string {
	return cli.SplitCommas(cmp.Or(strings.Join(a, ","),
		cli.LookupVariable(std.Environ, AddressVariableName), cli.LookupVariable(std.Environ, LookupVariableName)))
}

// NewFlags returns the defaults.
func NewFlags() *Flags { return &Flags{API: NewAPIFlags()} }

// WithTimeout sets the default request timeout, which the command line can override.
func (c *Flags) WithTimeout(d time.Duration) *Flags {
	c.API.RequestTimeout = d
	return c
}

// Add declares the flags of a command.
func (c *Flags) Add(f *cli.Flags) *Flags {
	c.addresses.add(f)
	f.Add(&c.Lookupds, "lookupd-http-address", "lookup `address` of any node, or of an nsqlookupd; repeat for more (default $"+
		LookupVariableName+" or "+defaultLookupd+")")
	c.API.Add(f)
	return c
}

// AddNodes is like Add, and also declares a flag with which the user lists single nodes to use instead of all.
func (c *Flags) AddNodes(f *cli.Flags, name, usage string) *Flags {
	c.nodesFlag = name
	f.Add(&c.Nodes, name, usage)
	return c.Add(f)
}

// With returns a cli.Run that opens the Cluster and passes it to run.
func (c *Flags) With(run func(ctx context.Context, mesh *Cluster, words []string, std cli.Stdio) error) cli.Run {
	return func(ctx context.Context, words []string, std cli.Stdio) error {
		mesh, err := c.Open(std)
		if err != nil {
			return err
		}
		return run(ctx, mesh, words, mesh.AsTarget(std))
	}
}

// AsTarget makes confirmation prompts name this mesh by its addresses, unless they already name a saved context.
func (c *Cluster) AsTarget(std cli.Stdio) cli.Stdio {
	std.Target = cmp.Or(std.Target, "the mesh at "+strings.Join(c.Lookupds, ", "))
	return std
}

// Cluster queries a mesh through its lookup addresses.
type Cluster struct {
	API         *Client
	Lookupds    []string
	Named       []string // nodes to use instead of all
	usesDefault bool     // no lookup address was given, so the default is used
	outages     *outages // nil except in an nsqadmin

	entries    sync.Map                      // maps each address that has answered to its *entry
	adminAPI   atomic.Pointer[nodehttp.Port] // who answers View and Do
	local      atomic.Pointer[http.Client]   // calls the Admin in this process, if there is one
	findTunnel sync.Once
	tunnel     atomic.Pointer[string] // the TCP address that is reached through an HTTP port, if any
}

// Open checks the flags, adds the usual ports to addresses without one, and returns a Cluster. It does not contact any node.
func (c *Flags) Open(std cli.Stdio) (*Cluster, error) {
	if len(c.Nodes) > 0 && len(c.Lookupds) > 0 {
		return nil, cli.WrongUsage("use --%s or --lookupd-http-address not both", c.nodesFlag)
	}
	client, err := c.API.Client(std)
	if err != nil {
		return nil, err
	}
	addresses := c.Lookupds
	if len(addresses) == 0 {
		addresses = c.addresses.given(std)
	}
	usesDefault := len(addresses) == 0
	if usesDefault {
		addresses = []string{defaultLookupd}
	}
	addresses = cli.Map(addresses, func(a string) string { return withPort(a, lookupPort) })
	for _, address := range addresses {
		client.givenHTTPS = client.givenHTTPS || strings.HasPrefix(address, "https:")
		if _, err := BaseURL(address); err != nil {
			return nil, err
		}
	}
	port := httpPort
	if strings.Contains(c.nodesFlag, "tcp") {
		port = tcpPort
	}
	for i := range c.Nodes {
		c.Nodes[i] = withPort(c.Nodes[i], port)
	}
	mesh := &Cluster{API: client, Lookupds: addresses, Named: c.Nodes, usesDefault: usesDefault}
	if len(c.Nodes) == 0 {
		client.mesh = mesh
		client.noteGiven(addresses...)
	} else if port == httpPort {
		client.noteGiven(c.Nodes...)
	}
	return mesh, nil
}

// withPort adds a port to a host name or an IP address that has none. It leaves URLs and paths as they are.
func withPort(address, port string) string {
	host := strings.Trim(address, "[]")
	isHostName := address != "" && !strings.ContainsAny(address, ":/")
	if _, err := netip.ParseAddr(host); err == nil || isHostName {
		return net.JoinHostPort(host, port)
	}
	return address
}

// Producer is an nsqd in lookups.
type Producer struct{ api.Producer }

// TCP returns the address for clients, or nothing if the node has none.
func (p Producer) TCP() string { return joinPort(p.BroadcastAddress, p.TCPPort) }

// HTTP returns the address of the nsqd's HTTP API, or nothing if the node has none.
func (p Producer) HTTP() string { return joinPort(p.BroadcastAddress, p.HTTPPort) }

func joinPort(host string, port int) string {
	if port <= 0 {
		return ""
	}
	return net.JoinHostPort(host, strconv.Itoa(port))
}

// lookup is api.Lookup with our producers.
type lookup struct {
	Topics    []string   `json:"topics"`
	Channels  []string   `json:"channels"`
	Producers []Producer `json:"producers"`
}

func (l *lookup) merge(m lookup) {
	l.Topics = append(l.Topics, m.Topics...)
	l.Channels = append(l.Channels, m.Channels...)
	slices.Sort(l.Topics)
	slices.Sort(l.Channels)
	l.Topics, l.Channels = slices.Compact(l.Topics), slices.Compact(l.Channels)
	for _, p := range m.Producers {
		if !slices.ContainsFunc(l.Producers, func(q Producer) bool { return q.TCP() == p.TCP() && q.HTTP() == p.HTTP() }) {
			l.Producers = append(l.Producers, p)
		}
	}
}

// Ask merges the answers of all lookup addresses, because stock nsqlookupds need not agree. It fails if none answers. unknown
// reports that none knows the topic.
func (c *Cluster) Ask(ctx context.Context, path string, query url.Values) (all lookup, unknown bool, err error) {
	var failed []error
	var found, notFound bool // by at least one address
	for _, address := range c.Lookupds {
		var one lookup
		switch err := c.getAt(ctx, address, path, query, &one); {
		case IsNotFound(err):
			if err := c.CheckPort(ctx, address); err != nil {
				return all, false, err
			}
			notFound = true
		case err != nil:
			failed = append(failed, err)
		default:
			found = true
			all.merge(one)
		}
	}
	if !found && !notFound {
		return all, false, c.unreachableError(failed)
	}
	return all, !found, nil
}

// Get tries the lookup addresses in order until one responds, even if with an error status.
func (c *Cluster) Get(ctx context.Context, path string, query url.Values, into any) error {
	r := newRequest(http.MethodGet, path, query, nil)
	return c.tryLookupds(ctx, func(lookupd string) error { return c.API.direct(ctx, lookupd, r, into) })
}

// Post is like Get, but sends a POST.
func (c *Cluster) Post(ctx context.Context, path string, query url.Values, content []byte, into any) error {
	r := newRequest(http.MethodPost, path, query, content)
	return c.tryLookupds(ctx, func(lookupd string) error { return c.API.direct(ctx, lookupd, r, into) })
}

// tryLookupds calls do with each lookup address until one answers. An error status counts as an answer, but is replaced
// by a clearer error if the user has named the wrong kind of port.
func (c *Cluster) tryLookupds(ctx context.Context, do func(address string) error) error {
	var failed []error
	for _, address := range c.Lookupds {
		err := c.atLookupd(ctx, address, do)
		if _, refused := Refused(err); refused {
			return cmp.Or(c.CheckPort(ctx, address), err)
		}
		if err == nil {
			return nil
		}
		failed = append(failed, err)
	}
	return c.unreachableError(failed)
}

// CheckPort returns an error if address is the HTTP port of a stock nsqd, which leads to no lookups. Its
// 404s would look like an empty mesh. It returns nil if address does not answer.
func (c *Cluster) CheckPort(ctx context.Context, address string) error {
	var info api.Info
	if err := c.getAt(ctx, address, "/info", nil, &info); err != nil || info.StartTime == 0 { // a lookup has no start time
		return nil
	}
	return cli.WrongUsage("%s is the HTTP port of an nsqd, not a lookup port (4161 unless configured otherwise)", address)
}

func (c *Cluster) unreachableError(failed []error) error {
	err := fmt.Errorf("find the nodes: %w", errors.Join(failed...))
	if c.usesDefault {
		err = fmt.Errorf("%w (name a node with --address or $%s)", err, AddressVariableName)
	}
	return err
}

// Nodes returns all nodes, sorted by address.
func (c *Cluster) Nodes(ctx context.Context) ([]Producer, error) {
	all, _, err := c.Ask(ctx, "/nodes", nil)
	slices.SortFunc(all.Producers, func(p, q Producer) int { return cmp.Compare(p.TCP(), q.TCP()) })
	c.learnFallbacks(ctx, cli.Map(all.Producers, Producer.HTTP))
	return all.Producers, err
}

// learnFallbacks makes sure that each address has a fallback on record: its node's gossip host, to dial if the address
// is unreachable. Fetching the members records those as a side effect.
func (c *Cluster) learnFallbacks(ctx context.Context, addresses []string) {
	isNew := func(address string) bool { _, known := c.API.fallbacks.Load(address); return !known }
	if slices.ContainsFunc(addresses, isNew) {
		c.Members(ctx)
	}
	for _, a := range addresses {
		c.API.fallbacks.LoadOrStore(a, fallback{}) // a stock nsqd has no second address
	}
}

// Topics returns the names of all topics.
func (c *Cluster) Topics(ctx context.Context) ([]string, error) {
	all, _, err := c.Ask(ctx, "/topics", nil)
	return all.Topics, err
}

// Channels returns the names of all channels of a topic.
func (c *Cluster) Channels(ctx context.Context, topic string) ([]string, error) {
	all, _, err := c.Ask(ctx, "/channels", url.Values{"topic": {topic}})
	return all.Channels, err
}

// Lookup returns the producers that have a topic. A topic that is not known has none.
func (c *Cluster) Lookup(ctx context.Context, topic string) ([]Producer, error) {
	all, _, err := c.Ask(ctx, "/lookup", url.Values{"topic": {topic}, "for": {"inspect"}})
	return all.Producers, err
}

// Publishers returns the nodes that accept messages for a topic. A mesh lists them nearest first. With a stock nsqlookupd they are
// the topic's producers or, if there are none, all nodes.
func (c *Cluster) Publishers(ctx context.Context, topic string) ([]Producer, error) {
	all, _, err := c.Ask(ctx, "/lookup", url.Values{"topic": {topic}, "for": {"publish"}})
	if err == nil && len(all.Producers) == 0 {
		all, _, err = c.Ask(ctx, "/nodes", nil)
	}
	return slices.DeleteFunc(all.Producers, func(p Producer) bool { return p.TCPPort <= 0 }), err
}

// InParallel calls do for each of n nodes at the same time, by its index, and returns the errors in the same order.
func InParallel(n int, do func(i int) error) []error {
	errs := make([]error, n)
	var calls sync.WaitGroup
	for i := range n {
		calls.Go(func() { errs[i] = do(i) })
	}
	calls.Wait()
	return errs
}

// Await calls ask until it returns true or timeout has elapsed. It returns an error only if ctx ends first.
func Await(ctx context.Context, timeout time.Duration, ask func() (done bool)) error {
	deadline := time.Now().Add(timeout)
	for !ask() && time.Now().Before(deadline) {
		if !sleep.For(ctx, min(awaitInterval, time.Until(deadline))) {
			return ctx.Err()
		}
	}
	return nil
}

// ExtendedLookupds returns the lookup addresses plus a few of other members, so that a long-running tool survives the loss of the node it
// started with.
func (c *Cluster) ExtendedLookupds(ctx context.Context) []string {
	ctx, cancel := context.WithTimeout(ctx, extraLookupdsTimeout)
	defer cancel()
	all := slices.Clone(c.Lookupds)
	others := slices.DeleteFunc(c.Members(ctx), func(m api.Member) bool { return m.Self || m.Status != "alive" || m.LookupHTTPPort <= 0 })
	var mu sync.Mutex
	InParallel(len(others), func(i int) error {
		address := c.API.reachableAddress(ctx, joinPort(others[i].BroadcastAddress, others[i].LookupHTTPPort))
		err := c.API.call(ctx, address, newRequest(http.MethodGet, "/info", nil, nil), new(struct{}))
		mu.Lock()
		defer mu.Unlock()
		if err == nil && len(all) < len(c.Lookupds)+maxExtraLookupds && !slices.Contains(all, address) {
			all = append(all, address)
		}
		return err
	})
	return all
}
