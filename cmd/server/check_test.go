package server

import (
	"context"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"testing"

	"github.com/nsqmesh/nsqmesh/internal/testing/ports"
)

func TestTheCheckFailsWhenAStartDoes(t *testing.T) {
	port, release, err := ports.Reserve()
	noError(t, err)
	defer release()
	t.Chdir(t.TempDir()) // the path of a socket must be short
	address, junk, missing := fmt.Sprint("127.0.0.1:", port), tempFile(t, "junk\n"), filepath.Join(t.TempDir(), "missing")
	for name, c := range map[string]struct {
		starts bool
		change func(*Options)
	}{
		"a Unix socket":          {true, func(o *Options) { o.TCPAddress = "./tcp.sock" }},
		"keys that are not used": {true, func(o *Options) { o.GossipAddress, o.GossipKeyFile = "", junk }},
		"an optional port twice": {true, func(o *Options) {
			o.HTTPAddress, o.AdminHTTPAddress, o.OptionalAddresses = address, address, []string{address}
		}},
		"a port twice":           {false, func(o *Options) { o.HTTPAddress, o.AdminHTTPAddress = address, address }},
		"a port of the mesh too": {false, func(o *Options) { o.TCPAddress, o.ClusterAddress = address, address }},
		"an unknown service":     {false, func(o *Options) { o.TCPAddress = "127.0.0.1:nothing" }},
		"a socket nowhere":       {false, func(o *Options) { o.TCPAddress = missing + "/s" }},
		"a file as socket":       {false, func(o *Options) { o.TCPAddress = junk }},
		"nothing to advertise":   {false, func(o *Options) { o.GossipAdvertise = "0.0.0.0" }},
		"no users":               {false, func(o *Options) { o.AuthFile = missing }},
		"broken users":           {false, func(o *Options) { o.AuthFile = junk }},
		"broken keys":            {false, func(o *Options) { o.GossipKeyFile = junk }},
		"broken authorities":     {false, func(o *Options) { o.AuthClientCAFile = junk }},
		"no data directory":      {false, func(o *Options) { o.DataPath = missing }},
		"a file as directory":    {false, func(o *Options) { o.DataPath = junk }},
		"huge messages":          {false, func(o *Options) { o.MaxMsgSize = math.MaxInt32 }},
	} {
		o := loopback(t)
		c.change(&o)
		checked := o.Check()
		if written, _ := os.ReadDir(o.DataPath); len(written) > 0 {
			t.Errorf("%s: the check wrote %v", name, written)
		}
		s := New(o)
		ctx, cancel := context.WithCancel(t.Context())
		go func() {
			defer cancel()
			select {
			case <-s.Ready():
			case <-ctx.Done():
			}
		}()
		if started := s.Run(ctx); (started == nil) != c.starts || (checked == nil) != c.starts {
			t.Errorf("%s: the check says %v, and a start %v", name, checked, started)
		}
	}
}

func TestTheCheckPassesBesideTheRunningNode(t *testing.T) {
	n := startNode(t, nil)
	o, a := *n.opts, n.Addresses()
	o.TCPAddress, o.HTTPAddress, o.GossipAddress, o.ClusterAddress = a.TCP, a.HTTP, a.Gossip, a.Cluster
	noError(t, o.Check())
}
