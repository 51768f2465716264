package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/cmd/server"
	"github.com/nsqmesh/nsqmesh/cmd/server/servertest"
	"github.com/nsqmesh/nsqmesh/internal/testing/certtest"
	"github.com/nsqmesh/nsqmesh/internal/testing/locked"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

type runningDaemon struct {
	t         *testing.T
	tcp, http string
	user      string // of requests
	log       *locked.Buffer
	stop      func()
}

func startDaemon(t *testing.T, d daemon, args ...string) *runningDaemon {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	r, status := &runningDaemon{t: t, log: new(locked.Buffer)}, make(chan int, 1)
	go func() { status <- d.serve(ctx, append(args, "--http-address=127.0.0.1:0"), cli.Stdio{Err: r.log}) }()
	r.stop = sync.OnceFunc(func() {
		cancel()
		if got := <-status; got != cli.ExitOK {
			t.Errorf("%s exited with %d: %s", d.name, got, r.log)
		}
	})
	t.Cleanup(r.stop)
	listening := regexp.MustCompile(`(?:TCP: listening on (\S+)\n.*)?HTTP: listening on (\S+)`)
	testkit.Wait(t, "the daemon listens", func() bool { return listening.MatchString(r.log.String()) })
	found := listening.FindStringSubmatch(r.log.String())
	r.tcp, r.http = found[1], found[2]
	return r
}

// answers repeats a request, "METHOD PATH [BODY]", until the answer has the status and contains the text. It
// returns that answer.
func (r *runningDaemon) answers(request string, status int, text string) (answer string) {
	r.t.Helper()
	words := append(strings.Fields(request), "")
	testkit.Retry(r.t, func() error {
		req, _ := http.NewRequestWithContext(r.t.Context(), words[0], "http://"+r.http+words[1], strings.NewReader(words[2]))
		req.Header.Set("X-Who", r.user)
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		body, err := io.ReadAll(resp.Body)
		if resp.StatusCode != status || !strings.Contains(string(body), text) {
			return fmt.Errorf("%s: got %d %.500s, want %d with %s", request, resp.StatusCode, body, status, text)
		}
		answer = string(body)
		return err
	})
	return answer
}

// startNsqd starts a node with one message in the channel orders/billing.
func startNsqd(t *testing.T, lookupds ...string) *runningDaemon {
	t.Helper()
	r := &runningDaemon{t: t, http: servertest.Start(t, func(o *server.Options) { o.LookupdTCPAddresses = lookupds }).HTTP}
	r.answers("POST /pub?topic=orders hello", 200, "OK")
	r.answers("POST /channel/create?topic=orders&channel=billing", 200, "")
	return r
}

func TestNsqadminWithTwoLookupds(t *testing.T) {
	one := startDaemon(t, nsqlookupd(), "--tcp-address=127.0.0.1:0")
	two := startDaemon(t, nsqlookupd(), "--config=testdata/nsqlookupd.cfg", "-tcp-address", "127.0.0.1:0", "--broadcast-address=127.0.0.1")
	pages := startDaemon(t, nsqadmin(), "--lookupd-http-address="+one.http, "--lookupd-http-address="+two.http)
	nsqd := startNsqd(t, one.tcp, two.tcp)
	startNsqd(t, two.tcp)
	pages.answers("GET /api/topics/orders/billing", 200, `"depth":2`)
	pages.answers("GET /policies", 404, "")
	pages.answers("GET /topics/orders", 200, "billing")
	pages.answers("GET /search?q=bill", 200, "orders / billing")
	pages.answers(`POST /api/topics {"topic":"later","channel":"early"}`, 200, `"message":""`)
	for _, l := range []*runningDaemon{one, two} {
		l.answers("GET /channels?topic=later", 200, "early")
		l.answers("GET /channels?topic=orders", 200, "billing")
		l.answers("GET /mesh", 404, "")
	}
	pages.answers("GET /lookup", 200, two.http)
	two.stop()
	pages.answers("GET /topics/orders", 200, "The nsqlookupd "+two.http+" does not answer")
	pages.answers("GET /api/topics", 200, "WARNING")
	pages.answers("DELETE /api/topics/orders", 200, "WARNING")
	nsqd.answers("POST /topic/pause?topic=orders", 404, "")
}

func TestNsqadminClaimsOnlyWhatItKnows(t *testing.T) {
	lookupd := startDaemon(t, nsqlookupd(), "--tcp-address=127.0.0.1:0", "--broadcast-address=127.0.0.1")
	pages := startDaemon(t, nsqadmin(), "--lookupd-http-address="+lookupd.http)
	nsqd := startNsqd(t, lookupd.tcp)
	pages.answers("GET /api/topics/orders/billing", 200, `"depth":1`)
	pages.answers("POST /actions/tombstone?topic=orders&node="+nsqd.http, 200, "tombstoned on")
	pages.answers("POST /actions/untombstone?topic=orders&node="+nsqd.http, 200, "keeps a tombstone")
	pages.answers("POST /actions/create-topic?topic=later", 200, "on nsqlookupd")
	for path, claims := range map[string]string{
		"/":                                  "stock nsqd|is stuck|is receiving",
		"/risk":                              "no single failure",
		"/channels":                          "Lost|Ready",
		"/topics/orders":                     "Remove the tombstone|ready for|Lost",
		"/topics/orders/billing":             "No policy",
		"/search?q=nothing":                  "event matches",
		"/actions/delete-topic?topic=orders": "45 s",
		"/actions/pause-topic?topic=orders":  "topic later",
		"/actions/create-topic":              `name="node"`, // the other nsqds would not get a channel
	} {
		if claim := regexp.MustCompile(claims).FindString(pages.answers("GET "+path, 200, "")); claim != "" {
			t.Errorf("%s says %q", path, claim)
		}
	}
}

func TestNsqadminGuards(t *testing.T) {
	nsqd := startNsqd(t)
	config := "admin_users = ['anna']\nacl_http_header = 'x-who'\nbase_path = 'nsq/'\nstatsd_interval = '60s'"
	pages := startDaemon(t, nsqadmin(), "--config="+tempFile(t, config), "--nsqd-http-address="+nsqd.http)
	if !strings.Contains(pages.log.String(), "no effect option=--statsd-interval") {
		t.Errorf("no warning in %s", pages.log)
	}
	for _, pages.user = range []string{"", "Anna"} {
		pages.answers("DELETE /nsq/api/topics/orders", 403, "FORBIDDEN")
		pages.answers(`POST /nsq/api/topics {"topic":"other"}`, 403, "FORBIDDEN")
		pages.answers("GET /nsq/api/topics/orders/billing", 200, `"depth":1`)
	}
	pages.user = "anna"
	pages.answers("POST /nsq/actions/create-topic?topic=other", 200, "--lookupd-http-address")
	pages.answers("POST /nsq/actions/tombstone?topic=orders&node="+nsqd.http, 200, "--lookupd-http-address")
	pages.answers("GET /nsq/messages?topic=orders&channel=billing", 403, "")
	pages.answers("PUT /nsq/config/log_level debug", 403, "")
	pages.answers("DELETE /nsq/api/topics/orders", 200, `"message":""`)
	nsqd.answers("POST /topic/pause?topic=orders", 404, "")
	if log := pages.log.String(); !strings.Contains(log, "who=anna") || strings.Contains(log, `who=""`) {
		t.Errorf("the log does not name the user of each action: %s", log)
	}
}

func TestNsqadminUsesItsTLSOptions(t *testing.T) {
	ca := certtest.New(t)
	cert, key := ca.Issue("both")
	node := servertest.Start(t, func(o *server.Options) {
		o.HTTPSAddress, o.TLSCert, o.TLSKey, o.TLSRootCAFile, o.TLSClientAuthPolicy = "127.0.0.1:0", cert, key, ca.File, "require-verify"
	})
	for authority, status := range map[string]int{ca.File: 200, certtest.New(t).File: 502} {
		startDaemon(t, nsqadmin(), "--nsqd-http-address="+node.HTTP, "--http-client-tls-root-ca-file="+authority,
			"--http-client-tls-cert="+cert, "--http-client-tls-key="+key).answers("GET /api/counter", status, "")
	}
}

func TestDaemonCommandLines(t *testing.T) {
	typo := tempFile(t, "admin_user = ['anna']")
	for _, c := range []struct {
		line   string
		status int
		text   string
	}{
		{"/nsqlookupd -h", 0, "--tombstone-lifetime"},
		{"nsqlookupd --version", 0, "v1.3.0"},
		{"nsqlookupd --tls-required", 2, "usage: nsqlookupd"},
		{"nsqlookupd --inactive-producer-timeout=0s", 1, "greater than 0"},
		{"/nsqadmin", 1, "--lookupd-http-address required"},
		{"nsqadmin --nsqd-http-address=127.0.0.1:1 --lookupd-http-address=127.0.0.1:1", 1, "not both"},
		{"nsqadmin --nsqd-http-address=127.0.0.1:1 --http-client-tls-key=key", 1, "only work together"},
		{"nsqadmin --config=" + typo, 1, "did you mean admin_users?"},
	} {
		if status, out, errOut := nsqmesh(strings.Fields(c.line)...); status != c.status || !strings.Contains(out+errOut, c.text) {
			t.Errorf("%s: got %d %s%s, want %d with %s", c.line, status, out, errOut, c.status, c.text)
		}
	}
}

func TestANodeKnowsThatItIsNamedNsqd(t *testing.T) {
	for _, args := range [][]string{nil, {"--lookupd-tcp-address=lookup:4160"}} {
		if o, err := parseNsqd(args, nil, io.Discard); err != nil || !o.NamedNsqd {
			t.Errorf("not with %q: %v", args, err)
		}
	}
}

func TestOnlyProgramsForWindowsIgnoreTheCaseOfTheirName(t *testing.T) {
	for path, want := range map[string]string{"bin/nsqd": "nsqd", "bin/nsqd.exe": "nsqd", "NSQD.EXE": "nsqd", "NSQD": "NSQD"} {
		if got := programName(path); got != want {
			t.Errorf("%s is called %s, want %s", path, got, want)
		}
	}
}
