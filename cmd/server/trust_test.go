package server

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/testing/certtest"
	"github.com/nsqmesh/nsqmesh/node/access"
)

const outsider = "203.0.113.9"

func withAllPorts(t *testing.T) func(*Options) {
	cert, key := certtest.New(t).Issue("server.example")
	return func(o *Options) {
		o.TLSCert, o.TLSKey = cert, key
		at := o.BroadcastAddress
		o.HTTPSAddress, o.LookupTCPAddress, o.LookupHTTPSAddress, o.AdminHTTPAddress = at+":4152", at+":4160", at+":4162", at+":4171"
	}
}

// answerTo returns what a port of the first node says to a host that opens its protocol.
func (m virtualMesh) answerTo(from string, p port) string {
	m.t.Helper()
	c, err := m.net.Host(from).Dial(m.t.Context(), p.address)
	noError(m.t, err)
	if strings.HasSuffix(p.name, "https") {
		c = tls.Client(c, &tls.Config{InsecureSkipVerify: true})
	}
	defer c.Close()
	opening := "GET /ping HTTP/1.0\r\n\r\n"
	if strings.HasSuffix(p.name, "tcp") {
		opening = map[string]string{"tcp": "  V2", "lookup-tcp": "  V1"}[p.name] + "UNKNOWN\n"
	}
	_ = c.SetDeadline(time.Now().Add(time.Minute))
	_, err = io.WriteString(c, opening)
	noError(m.t, err)
	answer, _ := io.ReadAll(c)
	return string(answer)
}

func TestAPortDemandsALoginOrAdmitsOnlyTrustedHosts(t *testing.T) {
	const all = "tcp http https lookup-tcp lookup-http lookup-https admin-http"
	users, allPorts := filepath.Join(t.TempDir(), "users"), withAllPorts(t)
	addUser(t, users, "root", access.Admin)
	for name, c := range map[string]struct {
		change func(*Options)
		closed string
	}{
		"no logins":               {func(*Options) {}, all},
		"users for the web UI":    {func(o *Options) { o.AuthFile, o.AuthGuardAPI = users, true }, strings.TrimSuffix(all, " admin-http")},
		"an authorization server": {func(o *Options) { o.AuthHTTPAddresses = []string{"127.0.0.1:1"} }, strings.TrimPrefix(all, "tcp ")},
		"logins for clients":      {func(o *Options) { o.AuthFile, o.AuthClients = users, true }, "lookup-tcp"},
	} {
		t.Run(name, func(t *testing.T) {
			onVirtualTime(t, func(t *testing.T, m virtualMesh) {
				n := m.start(1, allPorts, c.change)
				var closed []string
				for _, p := range n.ports(new(listeners)) {
					if answer := m.answerTo(outsider, p); strings.Contains(answer, outsider+" is not trusted: add its network to the node's trusted_networks") {
						closed = append(closed, p.name)
					}
					if answer := m.answerTo("192.0.2.200", p); answer == "" || strings.Contains(answer, "trusted") {
						t.Errorf("%s tells a trusted host %q", p.name, answer)
					}
				}
				if got := strings.Join(closed, " "); got != c.closed {
					t.Errorf("closed to a stranger: %s, want %s", got, c.closed)
				}
			})
		})
	}
}

func TestOnlyAVerifiedCertificateIsALogin(t *testing.T) {
	for policy, want := range map[string]bool{"require": false, "require-verify": true} {
		o := Options{TLSClientAuthPolicy: policy}
		if o.demandsLogin("tcp") != want || o.demandsLogin("https") != want || o.demandsLogin("http") {
			t.Errorf("%s: want a login at the ports with TLS: %v, and none at the plain one", policy, want)
		}
	}
}

func TestStatusAndMetricsShowAnUntrustedClient(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, m virtualMesh) {
		n := m.start(1)
		m.answerTo(outsider, port{name: "tcp", address: n.opts.TCPAddress})
		if _, status := n.call("GET", "/api/v1/overview", ""); !strings.Contains(status, "a client at "+outsider+" was locked out") || !strings.Contains(status, "trusted_networks") {
			t.Errorf("the status is %s", status)
		}
		if !n.hasMetric(`nsqmesh_access_refusals_total{door="tcp",right="network"} 1`) {
			t.Error("the metric lacks the refusal")
		}
	})
}

func TestStrangersHideNoOtherLockout(t *testing.T) {
	var ls lockouts
	for i := range 2 * maxLockouts {
		ls.add(api.Lockout{Cause: api.LockoutNetwork, Host: net.IPv4(203, 0, 113, byte(i)).String()})
	}
	ls.add(api.Lockout{Cause: api.LockoutLogin, Host: "192.0.2.1"})
	if !slices.ContainsFunc(ls.recent(), func(l api.Lockout) bool { return l.Cause == api.LockoutLogin }) {
		t.Error("the failed login is not listed")
	}
}

func TestAnUntrustedNodeJoinsOnlyWithARequiredKey(t *testing.T) {
	keys := tempFile(t, "MDEyMzQ1Njc4OWFiY2RlZg==\n")
	for name, c := range map[string]struct {
		change func(*Options)
		joins  bool
	}{
		"no key":          {func(*Options) {}, false},
		"an optional key": {func(o *Options) { o.GossipKeyFile, o.GossipKeyStep = keys, "use" }, false},
		"a required key":  {func(o *Options) { o.GossipKeyFile = keys }, true},
	} {
		t.Run(name, func(t *testing.T) {
			onVirtualTime(t, func(t *testing.T, m virtualMesh) {
				first := m.start(1, c.change, func(o *Options) { o.TrustedNetworks = []string{"192.0.2.3"} })
				second := m.start(2, c.change)
				if joined := first.liveNodes() > 0; joined != c.joins {
					t.Fatalf("it has joined: %v", joined)
				}
				if why := second.mesh.SeedRefusal(); !c.joins && !strings.Contains(why, "192.0.2.2 is not trusted") {
					t.Errorf("it was told %q", why)
				}
			})
		})
	}
}

func TestAForeignNameIsRefusedUnlessANetworkIsTrusted(t *testing.T) {
	for network, want := range map[string]int{"none": http.StatusForbidden, "192.0.2.0/24": http.StatusOK} {
		a := startNode(t, func(o *Options) { o.TrustedNetworks = []string{network} }).Addresses()
		for _, address := range []string{a.HTTP, a.LookupHTTP, a.AdminHTTP} {
			req, _ := http.NewRequestWithContext(context.Background(), "GET", "http://"+address+"/ping", nil)
			req.Host = "other.example"
			answer, err := http.DefaultClient.Do(req)
			noError(t, err)
			if answer.Body.Close(); answer.StatusCode != want {
				t.Errorf("with %s, %s answers %s", network, address, answer.Status)
			}
		}
	}
}

func TestANodeForOtherHostsMustBeToldWhich(t *testing.T) {
	withFiles := func(names ...string) func(*Options) {
		return func(o *Options) {
			for _, name := range names {
				noError(t, os.WriteFile(filepath.Join(o.DataPath, name), nil, 0o600))
			}
		}
	}
	onLoopback := func(o *Options) { o.TCPAddress, o.HTTPAddress = "./tcp.sock", "[::1]:4151" }
	seeds := func(o *Options) { o.GossipSeeds = []string{"mq1"} }
	key := func(o *Options) { o.GossipKeyFile = "keys" }
	logins := func(o *Options) { o.AuthFile, o.AuthClients, o.LookupTCPAddress = "users", true, "" }
	named := func(o *Options) { o.NamedNsqd = true }
	type changes []func(*Options)
	for name, c := range map[string]struct {
		starts  bool
		changes changes
	}{
		"a newcomer":            {true, nil},
		"a seed on loopback":    {true, changes{func(o *Options) { o.GossipSeeds = []string{"localhost:4155"} }}},
		"a secured mesh":        {true, changes{seeds, key, logins}},
		"a sidecar with a key":  {true, changes{seeds, key, onLoopback}},
		"an nsqd on loopback":   {true, changes{named, onLoopback}},
		"the data of a node":    {true, changes{withFiles("nsqd.dat", "nsqmesh.id")}},
		"the data of an nsqd":   {false, changes{withFiles("nsqd.dat")}},
		"nsqd's name":           {false, changes{named}},
		"seeds":                 {false, changes{seeds}},
		"only a key":            {false, changes{seeds, key}},
		"only logins":           {false, changes{seeds, logins}},
		"a sidecar without key": {false, changes{seeds, onLoopback}},
		"a given default":       {false, changes{func(o *Options) { o.Given = []string{"tcp-address"} }}},
		"an address":            {false, changes{func(o *Options) { o.HTTPAddress = "192.0.2.1:4151" }}},
		"a broadcast address":   {false, changes{func(o *Options) { o.BroadcastAddress = "mq1.example" }}},
		"an external address":   {false, changes{func(o *Options) { o.ExternalAddresses = []string{"mq1.example:1"} }}},
		"an advertised address": {false, changes{func(o *Options) { o.GossipAdvertise = "192.0.2.1" }}},
		"an nsqlookupd":         {false, changes{func(o *Options) { o.LookupdTCPAddresses = []string{"mq1:4160"} }}},
	} {
		o := Defaults()
		o.DataPath, o.OptionalAddresses = t.TempDir(), []string{o.LookupTCPAddress, o.LookupHTTPAddress, o.AdminHTTPAddress}
		for _, change := range c.changes {
			change(&o)
		}
		s := New(o)
		noError(t, s.guardMesh())
		if err := s.checkTrust(); (err == nil) != c.starts {
			t.Errorf("%s: %v", name, err)
		}
		s.opts.TrustedNetworks = []string{"none"}
		noError(t, s.checkTrust())
	}
}

func TestARefusedStartAndItsCheckNameTheLine(t *testing.T) {
	o := loopback(t)
	o.HTTPAddress, o.Given = ":0", []string{"http-address"}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	o.OnState = func(State) { cancel() }
	for _, err := range []error{o.Check(), New(o).Run(ctx)} {
		if err == nil || !strings.Contains(err.Error(), `trusted_networks = ["`) {
			t.Errorf("got %v", err)
		}
	}
	if written, _ := os.ReadDir(o.DataPath); len(written) > 0 {
		t.Errorf("it wrote %v", written)
	}
}
