package server

import (
	"context"
	"encoding/base64"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/cmd/internal/keyring"
	"github.com/nsqmesh/nsqmesh/internal/testing/certtest"
	"github.com/nsqmesh/nsqmesh/internal/testing/locked"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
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
		"an optional key":         {func(o *Options) { o.GossipKeyFile, o.GossipKeyStep = "keys", "use" }, open, "finish the steps"},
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

func TestNodeRefusesAKeyStepThatDoesNotFit(t *testing.T) {
	keys, users := tempFile(t, base64.StdEncoding.EncodeToString(keyring.NewKey())), filepath.Join(t.TempDir(), "users")
	addAdmin(t, users, "root")
	ctx, cancel := context.WithTimeout(t.Context(), testkit.Patience) // ends a node that does start
	defer cancel()
	for _, c := range []struct{ step, keys, users, want string }{
		{"accept", keys, users, "does not go with --auth-file"},
		{"use", keys, users, "does not go with --auth-file"},
		{"required", keys, "", "must be accept or use"},
		{"use", "", "", "needs --gossip-key-file"},
	} {
		o := loopback(t)
		o.GossipKeyStep, o.GossipKeyFile, o.AuthFile = c.step, c.keys, c.users
		for _, err := range []error{o.Check(), New(o).Run(ctx)} {
			if !strings.Contains(fmt.Sprint(err), c.want) {
				t.Errorf("%s: got %v, want %q", c.step, err, c.want)
			}
		}
	}
}

func TestNodeWithAKeyStepSaysWhoCanJoin(t *testing.T) {
	for certified, want := range map[bool]string{false: "anybody can still join", true: "links need a certificate"} {
		n := startNode(t, func(o *Options) {
			o.GossipKeyFile, o.GossipKeyStep = tempFile(t, base64.StdEncoding.EncodeToString(keyring.NewKey())), "use"
			if certified {
				ca := certtest.New(t)
				o.ClusterTLSCA = ca.File
				o.ClusterTLSCert, o.ClusterTLSKey = ca.Issue("node")
			}
		})
		awaitWords(t, "", n.Addresses().AdminHTTP+"/", want, "without --gossip-key-step")
		awaitWords(t, "", n.Addresses().HTTP+"/metrics", `nsqmesh_weak_nodes{kind="unfinished",option="gossip-key-step"} 1`)
		if strings.Contains(n.log.String(), "join as a node") == certified {
			t.Errorf("the log does not fit %q", want)
		}
	}
}
