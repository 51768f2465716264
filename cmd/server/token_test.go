package server

import (
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cluster"
	"github.com/nsqmesh/nsqmesh/internal/nodehttp"
	"github.com/nsqmesh/nsqmesh/internal/testing/certtest"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// tap returns a proxy for a plain port, which fails the test if it sees a token.
func tap(t *testing.T, address func() string) int {
	proxy := httptest.NewServer(&httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		if r.In.Header.Get("Authorization") != "" {
			t.Errorf("a token went in the clear to %s", r.In.URL)
		}
		r.SetURL(&url.URL{Scheme: "http", Host: address()})
	}, ErrorHandler: func(w http.ResponseWriter, _ *http.Request, _ error) { w.WriteHeader(http.StatusBadGateway) }})
	t.Cleanup(proxy.Close)
	return portOf(proxy.Listener)
}

// commandAt opens the mesh as a command does.
func commandAt(t *testing.T, address, token string) *cluster.Cluster {
	var flags *cluster.Flags
	cli.NewFlags("x", func(f *cli.Flags) cli.Run {
		flags = cluster.NewFlags().WithTimeout(testkit.Patience).Add(f)
		return nil
	})
	flags.Lookupds = []string{address}
	c, err := flags.Open(cli.Stdio{Environ: []string{"NSQMESH_TOKEN=" + token}})
	noError(t, err)
	t.Cleanup(c.API.HTTP.CloseIdleConnections)
	return c
}

func TestNoPlainPortOfANodeWithTLSGetsAToken(t *testing.T) {
	t.Parallel()
	users, ca := filepath.Join(t.TempDir(), "users"), certtest.New(t)
	root := addAdmin(t, users, "root")
	cert, key := ca.Issue("localhost")
	for name, c := range map[string]struct {
		required TLSRequired
		ca       string
	}{"optional, without a CA": {TLSNotRequired, ""}, "on TCP": {TLSRequiredTCP, ca.File}, "required": {TLSRequiredEverywhere, ca.File}} {
		t.Run(name, func(t *testing.T) {
			start := func(seeds ...string) (n testNode) {
				started := make(chan struct{})
				defer close(started)
				return startNode(t, func(o *Options) {
					o.TLSCert, o.TLSKey, o.TLSRootCAFile, o.TLSRequired = cert, key, c.ca, c.required
					o.AuthFile, o.AuthClients, o.GossipSeeds, o.AdminBasePath = users, true, seeds, "/nsq"
					o.BroadcastAddress, o.BroadcastHTTPPort = "localhost", tap(t, func() string { <-started; return n.Addresses().HTTP })
				})
			}
			a := start().Addresses()
			other := start(a.Gossip).admin.Address
			for address, base := range map[string]string{a.HTTP: "", a.LookupHTTP: "", a.AdminHTTP: "/nsq"} {
				given := fmt.Sprint("http://localhost:", tap(t, func() string { return address }), base)
				trusting := func(file string) *cluster.Cluster {
					mesh, config := commandAt(t, given, root), nsq.NewConfig()
					if file != "" {
						noError(t, config.Set("tls_root_ca_file", file)) // as nsq_to_file names it
					}
					mesh.API.LogIn(config)
					return mesh
				}
				mesh := trusting(c.ca)
				testkit.Retry(t, func() error {
					if list, err := mesh.List(t.Context(), nil, cli.Stdio{}); err != nil || list.Asked != 2 || len(list.Missing) > 0 {
						return fmt.Errorf("got %+v, %v", list, err)
					}
					return nil
				})
				noError(t, mesh.Get(t.Context(), "/topics", nil, nil))
				noError(t, mesh.API.Get(t.Context(), other, "/vitals", nil, nil))
				if _, err := trusting(certtest.New(t).File).Topics(t.Context()); !strings.Contains(fmt.Sprint(err), "x509") {
					t.Errorf("with another CA: %v", err)
				}
			}
		})
	}
}

func TestOnlyMembersGetATokenOverTCP(t *testing.T) {
	for _, gossip := range []string{"127.0.0.1:0", ""} {
		a := startNode(t, func(o *Options) { o.GossipAddress = gossip }).Addresses()
		registered, err := net.Listen("tcp", "127.0.0.1:0")
		noError(t, err)
		defer registered.Close()
		session, err := net.Dial("tcp", a.LookupTCP)
		noError(t, err)
		defer session.Close()
		hello := fmt.Sprintf(`{"broadcast_address":"127.0.0.1","tcp_port":%d,"http_port":%[1]d,"version":"1.3.0"}`, portOf(registered))
		io.WriteString(session, "  V1IDENTIFY\n"+string(binary.BigEndian.AppendUint32(nil, uint32(len(hello))))+hello+"REGISTER t\n")
		awaitWords(t, "", a.LookupHTTP+"/lookup?topic=t", fmt.Sprint(portOf(registered)))
		for address, want := range map[string]string{a.TCP: "secret", addressOf(registered): ""} {
			mesh, config := commandAt(t, a.LookupHTTP, "secret"), nsq.NewConfig()
			mesh.API.LogIn(config)
			conn, err := mesh.Dialer(config)(t.Context(), "tcp", address)
			noError(t, err)
			conn.Close()
			if conn.(interface{ Configure(*nsq.Config) }).Configure(config); config.AuthSecret != want {
				t.Errorf("with gossip at %q the secret is %q, want %q", gossip, config.AuthSecret, want)
			}
		}
	}
}

func TestACommandWithoutATokenWorksAtAGuardedLookupPort(t *testing.T) {
	cert, key := certtest.New(t).Issue("localhost")
	for _, c := range []struct {
		guard func(*Options)
		kinds []admin.Kind
	}{
		{func(o *Options) { o.TLSCert, o.TLSKey, o.TLSRequired = cert, key, TLSRequiredEverywhere }, []admin.Kind{admin.CreateTopic}},
		{func(o *Options) { o.RestrictLookups = true }, []admin.Kind{admin.CreateTopic, admin.DeleteTopic}},
		{func(o *Options) {
			o.TLSCert, o.TLSKey, o.TLSRequired, o.TLSClientAuthPolicy = cert, key, TLSRequiredTCP, "require"
		},
			[]admin.Kind{admin.CreateTopic, admin.DeleteTopic}},
	} {
		at := startNode(t, c.guard).Addresses().LookupHTTP
		for _, kind := range c.kinds {
			noError(t, commandAt(t, at, "").Do(t.Context(), "/actions", admin.Action{Kind: kind, Topic: "t"}, nil))
			wantAnswer(t, "", "GET", at+"/lookup?topic=t", map[admin.Kind]int{admin.CreateTopic: 200, admin.DeleteTopic: 404}[kind])
		}
	}
}

func TestOptionalTLSWorksWithACertificateForTheServiceName(t *testing.T) {
	t.Parallel()
	users, ca, foreign := filepath.Join(t.TempDir(), "users"), certtest.New(t), certtest.New(t)
	root := addAdmin(t, users, "root")
	start := func(issuer, named *certtest.Authority, seeds ...string) Addresses {
		return startNode(t, func(o *Options) {
			o.TLSCert, o.TLSKey = issuer.Issue("queue.example")
			o.BroadcastAddress = "localhost" // which the certificate does not name
			o.TLSRootCAFile, o.AuthFile, o.AuthClients, o.GossipSeeds = named.File, users, true, seeds
		}).Addresses()
	}
	a := start(ca, ca)
	start(ca, ca, a.Gossip)
	awaitWords(t, root, a.AdminHTTP+"/api/v1/overview", `"asked":2`, `"missing":[]`)

	forClients := start(foreign, ca, a.Gossip) // its CA file says nothing about nodes, while the others distrust it
	awaitWords(t, root, forClients.AdminHTTP+"/api/v1/overview", `"asked":3`, `"missing":[]`)
	awaitWords(t, root, a.AdminHTTP+"/api/v1/overview", `"asked":3`, "its certificate is not trusted")

	byName := func(address string) string { return strings.Replace(address, "127.0.0.1", "localhost", 1) }
	a.LookupHTTP, a.TCP = byName(a.LookupHTTP), byName(a.TCP)
	for authority, trusted := range map[*certtest.Authority]bool{ca: true, foreign: false} {
		mesh, config := commandAt(t, a.LookupHTTP, root), nsq.NewConfig()
		noError(t, config.Set("tls_root_ca_file", authority.File))
		mesh.API.LogIn(config)
		if _, err := mesh.Topics(t.Context()); (err == nil) != trusted {
			t.Errorf("over HTTP, trusted %v: %v", trusted, err)
		}
		if !trusted {
			continue
		}
		raw, err := mesh.Dialer(config)(t.Context(), "tcp", a.TCP)
		noError(t, err)
		raw.Close()
		raw.(interface{ Configure(*nsq.Config) }).Configure(config)
		config.Logger = nil
		conn := nsq.NewConn(a.TCP, config, subscription{frames: make(chan string, 16)})
		agreed, err := conn.Connect()
		noError(t, err)
		conn.Close()
		if !agreed.TLSv1 {
			t.Error("the token went in the clear")
		}
	}
}

func TestNodeSendsNoTokenToAnOpenNode(t *testing.T) {
	t.Parallel()
	users := filepath.Join(t.TempDir(), "users")
	root := addAdmin(t, users, "root")
	a := startNode(t, func(o *Options) { o.AuthFile = users })
	var open testNode
	started := make(chan struct{})
	open = startNode(t, func(o *Options) {
		o.GossipSeeds = []string{a.Addresses().Gossip}
		o.BroadcastHTTPPort = tap(t, func() string { <-started; return open.Addresses().HTTP })
	})
	close(started)
	awaitWords(t, root, a.Addresses().HTTP+"/api/v1/overview", `"asked":2`, `"missing":[]`)
	awaitWords(t, root, a.Addresses().HTTP+nodehttp.NsqdPath+open.admin.Address+"/ping", "OK")

	awaitWords(t, "", open.Addresses().HTTP+nodehttp.EntryPath, `"no_logins":true`)
	if !a.admin.HasNoLogins(open.id) || a.admin.HasNoLogins(a.id) {
		t.Error("the mesh does not know which node has logins")
	}
}
