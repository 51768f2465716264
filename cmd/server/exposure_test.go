package server

import (
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/cmd/internal/testing/locked"
)

func TestANodeThatChecksItsClientsDoesNotOpenItsMeshUnasked(t *testing.T) {
	write := func(o *Options, name, text string) {
		if err := os.WriteFile(filepath.Join(o.DataPath, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	const open, private = "0.0.0.0:4155 0.0.0.0:4156", "127.0.0.1:4155 127.0.0.1:4156"
	for name, c := range map[string]struct {
		change        func(*Options)
		listens, says string
	}{
		"an authorization server": {func(*Options) {}, private, "loopback only"},
		"certificates":            {func(o *Options) { o.AuthHTTPAddresses, o.TLSClientAuthPolicy = nil, "require" }, private, "loopback only"},
		"no check of clients":     {func(o *Options) { o.AuthHTTPAddresses = nil }, open, ""},
		"a gossip key":            {func(o *Options) { o.GossipKeyFile = "keys" }, open, ""},
		"certificates for links":  {func(o *Options) { o.ClusterTLSCert = "cert" }, open, ""},
		"a seed":                  {func(o *Options) { o.GossipSeeds = []string{"mq1"} }, open, "anybody"},
		"a default that was set":  {func(o *Options) { o.MeshGiven = true }, open, "anybody"},
		"a known member":          {func(o *Options) { write(o, membersFile, "10.0.0.2:4155 # b id\n") }, open, "anybody"},
	} {
		t.Run(name, func(t *testing.T) {
			o, log := Defaults(), new(locked.Buffer)
			o.DataPath, o.AuthHTTPAddresses, o.Log = t.TempDir(), []string{"auth:4181"}, slog.New(slog.NewTextHandler(log, nil))
			c.change(&o)
			s := New(o)
			if err := s.guardMesh(); err != nil {
				t.Fatal(err)
			}
			said := log.String()
			if got := s.opts.GossipAddress + " " + s.opts.ClusterAddress; got != c.listens || !strings.Contains(said, c.says) || (said == "") != (c.says == "") {
				t.Errorf("listens on %s and says %q", got, said)
			}
		})
	}
}

func TestTheOverviewShowsAnOpenMesh(t *testing.T) {
	a := startNode(t, func(o *Options) { o.AuthHTTPAddresses = []string{"127.0.0.1:1"} }).Addresses()
	if _, page := call(t, "", "GET", a.AdminHTTP+"/", ""); !strings.Contains(page, "can join and read all messages") {
		t.Errorf("the overview is %s", page)
	}
}

func TestListenersThatWereNotGivenFollowThoseOfNsqd(t *testing.T) {
	const all, local, private = "0.0.0.0", "127.0.0.1", "192.0.2.1"
	for name, c := range map[string]struct {
		tcp, http string
		mesh      bool
		want      string
		lookups   string
	}{
		"all interfaces":   {":1", "[::]:2", false, all, all},
		"loopback":         {local + ":1", local + ":2", false, local, local},
		"only TCP":         {private + ":1", all + ":2", false, private, private},
		"only HTTP":        {all + ":1", private + ":2", false, private, all},
		"HTTP on loopback": {private + ":1", local + ":2", false, local, private},
		"the narrower one": {"[::1]:1", private + ":2", false, "[::1]", "[::1]"},
		"a Unix socket":    {all + ":1", "/run/nsqd.sock", false, local, all},
		"no HTTP":          {local + ":1", "", false, local, local},
		"a mesh":           {local + ":1", local + ":2", true, all, all},
	} {
		o := Defaults()
		o.DataPath, o.TCPAddress, o.HTTPAddress, o.MeshGiven = t.TempDir(), c.tcp, c.http, c.mesh
		o.OptionalAddresses = []string{o.LookupTCPAddress, o.AdminHTTPAddress}
		s := New(o)
		noError(t, s.guardMesh())
		o = *s.opts
		got := strings.Join([]string{o.GossipAddress, o.ClusterAddress, o.LookupTCPAddress, o.LookupHTTPAddress, o.AdminHTTPAddress}, " ")
		if want := strings.NewReplacer("H", c.want, "L", c.lookups).Replace("H:4155 H:4156 L:4160 0.0.0.0:4161 H:4171"); got != want {
			t.Errorf("%s: listens on %s, want %s", name, got, want)
		}
		if !slices.Contains(o.OptionalAddresses, o.AdminHTTPAddress) {
			t.Errorf("%s: the pages are no longer optional", name)
		}
	}
}
