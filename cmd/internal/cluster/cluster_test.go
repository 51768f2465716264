package cluster

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// startServer answers paths with fixed bodies, and everything else as NSQ's daemons do.
func startServer(t *testing.T, answers map[string]string) (address string) {
	t.Helper()
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		answer, ok := answers[r.URL.Path]
		if !ok {
			w.WriteHeader(http.StatusNotFound)
			answer = `{"message":"NOT_FOUND"}`
		}
		fmt.Fprint(w, answer)
	}))
	t.Cleanup(s.Close)
	return s.Listener.Addr().String()
}

func open(t *testing.T, lookupds ...string) *Cluster {
	t.Helper()
	flags := NewFlags()
	flags.Lookupds = lookupds
	c, err := flags.Open(cli.Stdio{})
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestNsqdPortIsNotMistakenForEmptyMesh(t *testing.T) {
	address := startServer(t, map[string]string{"/info": `{"version":"1.3.0","tcp_port":4150,"start_time":1790000000}`})
	c := open(t, address)
	for name, ask := range map[string]func() error{
		"topics":     func() error { _, err := c.Topics(t.Context()); return err },
		"nodes":      func() error { _, err := c.Nodes(t.Context()); return err },
		"publishers": func() error { _, err := c.Publishers(t.Context(), "t"); return err },
		"mesh":       func() error { _, err := c.Mesh(t.Context()); return err },
	} {
		if err := ask(); err == nil || !strings.Contains(err.Error(), address+" is the HTTP port of an nsqd") {
			t.Errorf("%s: got %v, want an error about the nsqd port", name, err)
		}
	}
}

func TestUnknownTopicHasNoProducers(t *testing.T) {
	c := open(t, startServer(t, map[string]string{"/info": `{"version":"1.3.0"}`}))
	if found, err := c.Lookup(t.Context(), "t"); err != nil || len(found) != 0 {
		t.Errorf("got %v, %v, want no producers", found, err)
	}
}

// In a container network the addresses for clients may not work between nodes.
func TestUnreachableNodeIsDialledAtGossipHost(t *testing.T) {
	node := startServer(t, map[string]string{"/stats": `{"health":"OK"}`})
	_, port, _ := net.SplitHostPort(node)
	closed := "127.9.9.9" // nothing listens there
	c := open(t, startServer(t, map[string]string{
		"/nodes": fmt.Sprintf(`{"producers":[{"broadcast_address":%q,"tcp_port":%s,"http_port":%s}]}`, closed, port, port),
		"/mesh":  fmt.Sprintf(`{"members":[{"address":"127.0.0.1:4155","broadcast_address":%q,"tcp_port":%s,"http_port":%s}]}`, closed, port, port),
	}))
	nodes, err := c.Nodes(t.Context())
	if err != nil || len(nodes) != 1 {
		t.Fatalf("got %v, %v, want one node", nodes, err)
	}
	if err := c.API.Get(t.Context(), nodes[0].HTTP(), "/stats", nil, nil); err != nil {
		t.Error(err)
	}
	if got := c.Reach(t.Context(), []string{nodes[0].TCP(), "127.0.0.1:1"}); !slices.Equal(got, []string{node, "127.0.0.1:1"}) {
		t.Errorf("got addresses %q, want %s and 127.0.0.1:1", got, node)
	}
}

// A certificate may have only the node's name, also if that resolves to its gossip host.
func TestReachableNameStaysAName(t *testing.T) {
	_, port, _ := net.SplitHostPort(startServer(t, nil))
	c := open(t, startServer(t, map[string]string{
		"/mesh": fmt.Sprintf(`{"members":[{"address":"127.0.0.1:4155","broadcast_address":"localhost","tcp_port":%s}]}`, port),
	}))
	want := []string{"localhost:" + port}
	for attempt := 1; !slices.Equal(c.Reach(t.Context(), want), want); attempt++ { // a busy machine may miss the first dial
		if attempt == 100 {
			t.Fatalf("got %q, want %q", c.Reach(t.Context(), want), want)
		}
	}
}

func TestStatusErrorText(t *testing.T) {
	status, message := 0, ""
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(status)
		fmt.Fprintf(w, `{"message":%q}`, message)
	}))
	defer s.Close()
	c := open(t, s.Listener.Addr().String())
	for _, test := range []struct {
		status        int
		message, want string
	}{
		{400, "INVALID_FROM: it must be a time", "it must be a time"},
		{404, "POLICY_NOT_FOUND", "POST " + s.URL + "/x: 404 POLICY_NOT_FOUND"},
		{503, "NO_QUORUM: two of three are down", "POST " + s.URL + "/x: 503 NO_QUORUM: two of three are down"},
	} {
		status, message = test.status, test.message
		err := c.API.Post(t.Context(), c.Lookupds[0], "/x", nil, nil, nil)
		if got, refused := Refused(err); !refused || got != message || err.Error() != test.want {
			t.Errorf("%s: got %v, want %s", message, err, test.want)
		}
	}
}

func TestNonHTTPPortIsReported(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	go func() {
		if conn, err := l.Accept(); err == nil {
			_, _ = conn.Read(make([]byte, 4)) // an nsqd says nothing before it is asked
			fmt.Fprint(conn, "\x00\x00\x00\x12\x00\x00\x00\x01E_BAD_PROTOCOL")
			conn.Close()
		}
	}()
	if _, err := open(t, l.Addr().String()).Topics(t.Context()); err == nil || !strings.Contains(err.Error(), "is not an HTTP port") {
		t.Error(err)
	}
}

func TestAddressWithoutPortGetsTheUsualOne(t *testing.T) {
	for given, want := range map[string]string{
		"mq1": "mq1:4161", "10.0.0.7": "10.0.0.7:4161", "::1": "[::1]:4161", "[::1]": "[::1]:4161",
		"mq1:80": "mq1:80", "[::1]:80": "[::1]:80", "https://mq1:443/nsq": "https://mq1:443/nsq",
	} {
		if got := open(t, given).Lookupds[0]; got != want {
			t.Errorf("%s became %s, want %s", given, got, want)
		}
	}
	for flag, want := range map[string]string{"nsqd-tcp-address": "mq1:4150", "nsqd-http-address": "mq1:4151"} {
		flags := &Flags{Nodes: []string{"mq1"}, nodesFlag: flag}
		if c, err := flags.Open(cli.Stdio{}); err != nil || c.Named[0] != want {
			t.Errorf("--%s=mq1: got %v, %v, want %s", flag, flags.Nodes, err, want)
		}
	}
}

func TestAdminPortIsNotMistakenForLookupPort(t *testing.T) {
	pages := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Security-Policy", "default-src 'none'")
		fmt.Fprint(w, "<!doctype html><html></html>")
	}))
	defer pages.Close()
	if _, err := open(t, pages.Listener.Addr().String()).Topics(t.Context()); err == nil || !strings.Contains(err.Error(), "serves pages for a browser") {
		t.Errorf("got %v, want an error about the admin port", err)
	}
}

func TestStockDaemonsAreAddedUpByTheSameCode(t *testing.T) {
	var nsqds, lookupds []string
	for range 2 { // each nsqlookupd knows another nsqd
		nsqd := startServer(t, map[string]string{"/stats": `{"topics":[{"topic_name":"t","depth":1,"channels":[{"channel_name":"c","depth":5}]}]}`})
		_, port, _ := net.SplitHostPort(nsqd)
		nsqds, lookupds = append(nsqds, nsqd), append(lookupds, startServer(t, map[string]string{
			"/topics": `{"topics":["t"]}`, "/nodes": `{"producers":[{"broadcast_address":"127.0.0.1","http_port":` + port + `}]}`,
		}))
	}
	named := open(t, lookupds[0])
	named.Named = nsqds
	for _, c := range []*Cluster{open(t, lookupds...), named} {
		list, err := c.List(t.Context(), nil, cli.Stdio{})
		if err != nil || len(list.Topics) != 1 || list.Topics[0].Backlog != 12 {
			t.Errorf("got %+v, %v, want a backlog of 12", list, err)
		}
		if err := c.View(t.Context(), "/audit", nil, nil); err == nil {
			t.Error("stock daemons seem to have had no events")
		}
	}
}

func TestAChangeTakesTheOtherWayOnlyIfItWasNotPassedOn(t *testing.T) {
	for report, repeated := range map[string]bool{"NOT_PASSED": true, "NO_ANSWER": false} {
		gateway := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
			if req.Method == http.MethodPost {
				w.WriteHeader(http.StatusBadGateway)
			}
			fmt.Fprintf(w, `{"port":"lookupd","message":%q}`, report)
		}))
		defer gateway.Close()
		c := open(t, gateway.URL)
		c.Members(t.Context())
		err := c.API.Post(t.Context(), startServer(t, map[string]string{"/restore": "{}"}), "/restore", nil, nil, nil)
		if _, refused := Refused(err); refused || (err == nil) != repeated {
			t.Errorf("after %s got %v", report, err)
		}
	}
}

func TestCommandsForOneNodeObeyTheSharedAddress(t *testing.T) {
	node := startServer(t, map[string]string{"/api/v1/entry": `{"port":"lookupd"}`, "/api/v1/via/nsqd/self/health/ready": "this one"})
	flags, answer := NodeFlags{APIFlags: NewAPIFlags()}, ""
	client, err := flags.Client(cli.Stdio{Environ: []string{AddressVariableName + "=" + node}})
	if err != nil || flags.Address != node {
		t.Fatalf("got the address %s, %v", flags.Address, err)
	}
	if err := flags.Get(t.Context(), client, "/health/ready", &answer); err != nil || answer != "this one" {
		t.Errorf("got %q, %v", answer, err)
	}
	var local NodeFlags
	if local.Choose(cli.Stdio{Environ: []string{LookupVariableName + "=" + node}}); local.Address != defaultNode {
		t.Errorf("a lookup address has chosen the node %s", local.Address)
	}
}

func TestSpareLookupdsAreFoundWhileAMemberHangs(t *testing.T) {
	spare := startServer(t, map[string]string{"/info": "{}"})
	host, port, _ := net.SplitHostPort(spare)
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/mesh" && r.FormValue("compare") != "false" { // a comparison waits for every member
			<-r.Context().Done()
		}
		fmt.Fprintf(w, `{"members":[{"status":"alive","broadcast_address":%q,"lookup_http_port":%s}]}`, host, port)
	}))
	defer node.Close()
	testkit.Wait(t, "the spare", func() bool { return slices.Contains(open(t, node.URL).ExtendedLookupds(t.Context()), spare) })
}
