package cluster

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/internal/nodehttp"
)

// NodeFlags names one node.
type NodeFlags struct {
	APIFlags
	Address string // of its nsqd's HTTP API or, after Choose, of any HTTP port

	addresses addressFlag
	anyPort   bool // Address is the one that all commands share
}

const defaultNode = "127.0.0.1:" + httpPort

// AddNode declares the flags of a command that talks to one node, by default the local one.
func AddNode(f *cli.Flags) *NodeFlags {
	n := &NodeFlags{APIFlags: NewAPIFlags()}
	n.addresses.add(f)
	f.Add(&n.Address, "nsqd-http-address", "`host:port` of the node's nsqd HTTP, or its URL")
	n.APIFlags.Add(f)
	return n
}

// Choose sets Address, unless --nsqd-http-address has done so: to the first value of --address or its variable, or else
// to this host. It ignores $NSQMESH_LOOKUPD, which names a mesh rather than a node.
func (n *NodeFlags) Choose(std cli.Stdio) {
	switch sharedAddresses := n.sharedAddresses(std); {
	case n.Address != "":
	case len(sharedAddresses) > 0:
		n.Address, n.anyPort = withPort(sharedAddresses[0], lookupPort), true
	default:
		n.Address = defaultNode
	}
}

// sharedAddresses returns the values of --address, the flag that all commands share, or else those of its variable.
func (n *NodeFlags) sharedAddresses(std cli.Stdio) []string {
	return cli.SplitCommas(cmp.Or(strings.Join(n.addresses, ","), cli.LookupVariable(std.Environ, AddressVariableName)))
}

// ChooseExactly is like Choose, for health checks, which must not pass because some other node is well. Unless the
// command line names a node, it picks the one on this host. The exceptions are an environment variable with exactly one
// address, and a saved context with a loopback address.
func (n *NodeFlags) ChooseExactly(f *cli.Flags, std cli.Stdio) {
	named := n.Address != "" || f.Given("address") || f.Given("context")
	sharedAddresses := n.sharedAddresses(std)
	fromContext := len(n.addresses) > 0 // unless named, only a saved context can have filled in --address
	namesOneNode := len(sharedAddresses) == 1 && (!fromContext || isLoopbackAddress(sharedAddresses[0]))
	if !named && !namesOneNode {
		n.Address = defaultNode
		if len(n.addresses.given(std)) > 0 {
			fmt.Fprintf(std.Err, "checking the node on this host (%s); --address names another\n", defaultNode)
		}
	}
	n.Choose(std)
}

func isLoopbackAddress(address string) bool {
	u, err := BaseURL(withPort(address, lookupPort))
	return err == nil && nodehttp.IsLoopback(u.Hostname())
}

// Client calls Choose, and returns a client for Get.
func (n *NodeFlags) Client(std cli.Stdio) (*Client, error) {
	n.Choose(std)
	c, err := n.APIFlags.Client(std)
	if err == nil {
		c.noteGiven(n.Address)
	}
	return c, err
}

// Get calls Client.Get for the node's nsqd API. If the default address is unreachable, the error names the flag to set.
func (n *NodeFlags) Get(ctx context.Context, client *Client, path string, into any) error {
	if n.anyPort { // the address may be another port of the node, so ask it once for that of nsqd
		nsqd, err := nsqdBehind(ctx, client, n.Address)
		if err != nil {
			return err
		}
		n.Address, n.anyPort = nsqd, false
	}
	err := client.Get(ctx, withPort(n.Address, httpPort), path, nil, into)
	if _, refused := Refused(err); err != nil && !refused && n.Address == defaultNode {
		return fmt.Errorf("%w (name a node with --address)", err)
	}
	return err
}

// nsqdBehind takes any HTTP port of a node, and returns an address at which that node's nsqd API answers: the port
// itself, another one that it refers to, or a path that it forwards to that API.
func nsqdBehind(ctx context.Context, client *Client, address string) (string, error) {
	c := &Cluster{API: client, Lookupds: []string{address}}
	e, err := c.entry(ctx, address)
	switch {
	case nodehttp.Distrusted(err): // the plain port has referred to HTTPS, and still answers health checks
		return address, nil
	case err != nil:
		return "", err
	case e.Instead != "":
		return e.Instead, nil
	case e.Port == nodehttp.NsqdPort || c.CheckPort(ctx, address) != nil: // CheckPort fails only at a stock nsqd
		return address, nil
	case e.Port != "": // another port of an nsqmesh node
		return e.url + nodehttp.NsqdPath + nodehttp.Self, nil
	}
	self, err := c.answeringNode(ctx)
	if err == nil && self.HTTP == "" {
		err = fmt.Errorf("%s is an nsqlookupd without an nsqd: name one with --nsqd-http-address", address)
	}
	return self.HTTP, err
}
