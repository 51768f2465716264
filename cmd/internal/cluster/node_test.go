package cluster

import (
	"io"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
)

func TestAddressesOfAMeshChooseNoNode(t *testing.T) {
	for _, c := range []struct{ args, variable, context, want string }{
		{want: defaultNode},
		{variable: "NSQMESH_LOOKUPD=b:4161", want: defaultNode},
		{variable: "NSQMESH_ADDRESS=b:4161,a:4161", want: defaultNode},
		{variable: "NSQMESH_ADDRESS=b:4161", want: "b:4161"},
		{context: "https://b:4152", want: defaultNode},
		{context: "127.0.0.1:5161", want: "127.0.0.1:5161"},
		{args: "--address=b", variable: "NSQMESH_LOOKUPD=c", want: "b:4161"},
		{args: "--nsqd-http-address=b:4151", want: "b:4151"},
	} {
		var n *NodeFlags
		f := cli.NewFlags("health", func(f *cli.Flags) cli.Run {
			n = AddNode(f)
			return nil
		})
		if err := f.Parse(strings.Fields(c.args)); err != nil {
			t.Fatal(err)
		}
		n.addresses = append(n.addresses, strings.Fields(c.context)...)
		n.ChooseExactly(f, cli.Stdio{Err: io.Discard, Environ: strings.Fields(c.variable)})
		if n.Address != c.want {
			t.Errorf("%+v: chose %s", c, n.Address)
		}
	}
}

func TestURLNeedsNoPort(t *testing.T) {
	for address, valid := range map[string]bool{"https://a/nsq/": true, "http://[::1]": true, "http://a:": false, "http://": false, "a/b": false} {
		if _, err := BaseURL(address); (err == nil) != valid {
			t.Errorf("%s: got %v", address, err)
		}
	}
}
