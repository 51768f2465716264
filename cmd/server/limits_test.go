package server

import (
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/certtest"
)

// attempts has the ways to do each thing over HTTP. They name a topic that does not exist, or a time that is none, so a
// request that is admitted changes little. A route is tried as it is and through both passages; JSON is an action.
var attempts = []struct {
	name string
	ways []string
}{
	{"view", []string{"GET /topics", "GET /api/v1/listing"}},
	{"create", []string{"POST /channel/create?topic=new&channel=c", `{"kind":"create-topic","topic":"new"}`}},
	{"publish", []string{"POST /pub?topic=p", "POST /mpub?topic=p", `{"kind":"publish","topic":"p","body":"x"}`}},
	{"read", []string{"GET /topic/peek?topic=t", "GET /messages/find?topic=t", "GET /api/v1/topics/t/messages", "GET /backup",
		"POST /receive?topic=t&channel=c&max=0", "POST /finish"}},
	{"delete", []string{"POST /topic/delete?topic=t", "POST /channel/delete?topic=t&channel=c", "POST /topic/empty?topic=t",
		"POST /topic/pause?topic=t", "POST /topic/waiting/drop?topic=t", "DELETE /api/topics/t", `{"kind":"delete-topic","topic":"t"}`}},
	{"manage", []string{"POST /drain?wait=never", "POST /policy/change?pattern=t", "POST /raft/off", `{"kind":"delete-policy","pattern":"t"}`}},
}

// admitted returns the names of the attempts that a port lets through in some way.
func admitted(t *testing.T, base string, pages bool, header http.Header) string {
	transport := &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}
	defer transport.CloseIdleConnections()
	try := func(method, target, body string) bool {
		req, err := http.NewRequest(method, base+target, strings.NewReader(body))
		noError(t, err)
		req.Header = header
		answer, err := transport.RoundTrip(req)
		if err != nil {
			return false
		}
		defer answer.Body.Close()
		text, _ := io.ReadAll(answer.Body)
		return answer.StatusCode != 401 && answer.StatusCode != 403 && !strings.Contains(string(text), `"NOT_FOUND"`)
	}
	if !try("GET", "/api/v1/entry", "") {
		return ""
	}
	works := func(way string) bool {
		method, target, isRoute := strings.Cut(way, " ")
		switch {
		case !isRoute:
			return try("POST", "/api/v1/actions", way)
		case strings.HasPrefix(target, "/api/"):
			return try(method, target, "")
		}
		return (!pages && try(method, target, "")) ||
			try(method, "/api/v1/via/nsqd/self"+target, "") || try(method, "/api/v1/via/lookupd"+target, "")
	}
	var names []string
	for _, a := range attempts {
		if slices.ContainsFunc(a.ways, works) {
			names = append(names, a.name)
		}
	}
	return strings.Join(names, " ")
}

// subscribes reports whether a client without credentials may subscribe, at the TCP port or through an HTTP port.
func subscribes(t *testing.T, address string, overHTTP bool) bool {
	conn, err := net.Dial("tcp", address)
	noError(t, err)
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(time.Minute))
	answer := func(request string) string {
		io.WriteString(conn, request)
		b := make([]byte, 200)
		n, _ := io.ReadAtLeast(conn, b, 10)
		return string(b[:n])
	}
	const upgrade = "GET /api/v1/via/tcp HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: nsq\r\n\r\n"
	if overHTTP && !strings.Contains(answer(upgrade), " 101 ") {
		return false
	}
	return strings.HasSuffix(answer("  V2SUB new c\n"), "OK")
}

// public stands for the address that other hosts reach.
const public = "127.0.0.2:0"

func skipWithoutSecondAddress(t *testing.T) {
	l, err := net.Listen("tcp", public)
	if err != nil {
		t.Skip("loopback has only one address")
	}
	l.Close()
}

func TestWhatAStrangerMayDoAtEachPort(t *testing.T) {
	t.Parallel()
	skipWithoutSecondAddress(t)
	nobody := httptest.NewServer(http.NotFoundHandler())
	defer nobody.Close()
	cert, key := certtest.New(t).Issue("node")
	users := filepath.Join(t.TempDir(), "users")
	root := addAdmin(t, users, "root")
	const (
		all      = "view create publish read delete manage"
		nsqd     = "view create publish delete manage"
		nsqadmin = "view create delete"
		lookupd  = "view create"
	)
	authServer := func(o *Options) { o.AuthHTTPAddresses = []string{nobody.URL} }
	privateHTTP := func(o *Options) { o.LookupHTTPAddress, o.AdminHTTPAddress = public, public }
	for name, c := range map[string]struct {
		guard                                   func(*Options)
		tcp                                     bool
		http, https, lookup, lookupHTTPS, admin string
	}{
		"open":                 {func(*Options) {}, true, all, all, all, "", all},
		"firewall":             {func(o *Options) { o.RestrictLookups = true }, true, all, all, lookupd, "", all},
		"authorization server": {authServer, false, nsqd, nsqd, lookupd, "", nsqd},
		"authorization server, lookups over HTTPS": {func(o *Options) { authServer(o); o.LookupHTTPSAddress = o.HTTPAddress },
			false, nsqd, nsqd, "view", lookupd, nsqd},
		"certificates on TCP": {func(o *Options) { o.TLSClientAuthPolicy, o.TLSRequired = "require", TLSRequiredTCP },
			false, nsqd, "", lookupd, "", nsqd},
		"certificates everywhere, from the same host": {func(o *Options) { o.TLSClientAuthPolicy = "require" },
			false, "", "", lookupd, "", nsqd},
		"private HTTP": {privateHTTP, true, all, all, lookupd, "", nsqadmin},
		"private HTTP, pages by default": {func(o *Options) { privateHTTP(o); o.OptionalAddresses = []string{public} },
			true, all, all, lookupd, "", lookupd},
		"private HTTP, users": {func(o *Options) { privateHTTP(o); o.AuthFile = users }, true, nsqd, nsqd, lookupd, "", ""},
		"private TCP": {func(o *Options) { privateHTTP(o); o.HTTPAddress, o.HTTPSAddress, o.GossipAddress = public, public, "" },
			true, nsqd, nsqd, nsqd, "", nsqd},
		"no HTTP": {func(o *Options) { privateHTTP(o); o.HTTPAddress = "" }, true, "", all, lookupd, "", nsqadmin},
		"open, only lookups and pages": {func(o *Options) { privateHTTP(o); o.TCPAddress, o.HTTPAddress, o.HTTPSAddress = "", "", "" },
			false, "", "", all, "", all},
		"users for all": {func(o *Options) { o.AuthFile, o.AuthClients = users, true }, false, "", "", "", "", ""},
	} {
		t.Run(name, func(t *testing.T) {
			n := startNode(t, func(o *Options) { o.TLSCert, o.TLSKey = cert, key; c.guard(o) })
			a := n.Addresses()
			if got := a.TCP != "" && subscribes(t, a.TCP, false); got != c.tcp {
				t.Errorf("tcp: a stranger subscribes: %t", got)
			}
			for _, p := range []struct{ name, scheme, address, want string }{
				{"http", "http://", a.HTTP, c.http},
				{"https", "https://", a.HTTPS, c.https},
				{"lookup-http", "http://", a.LookupHTTP, c.lookup},
				{"lookup-https", "https://", a.LookupHTTPS, c.lookupHTTPS},
				{"admin", "http://", a.AdminHTTP, c.admin},
			} {
				if p.address == "" {
					continue
				}
				base, pages := p.scheme+p.address, p.name == "admin"
				if got := admitted(t, base, pages, http.Header{}); got != p.want {
					t.Errorf("%s: a stranger may %q, want %q", p.name, got, p.want)
				}
				if a.TCP != "" && p.scheme == "http://" && subscribes(t, p.address, true) != (p.want == all) {
					t.Errorf("%s: a stranger subscribes: %t", p.name, p.want != all)
				}
				logged := regexp.MustCompile(" port=" + p.name + " .*").FindString(n.log.String())
				for _, a := range attempts {
					if strings.Contains(logged, a.name) != strings.Contains(p.want, a.name) {
						t.Errorf("the log is wrong about %s:%s", a.name, logged)
					}
				}
				if n.users == nil {
					continue
				}
				if got := admitted(t, base, pages, http.Header{"Authorization": {"Bearer " + root}}); got != all {
					t.Errorf("%s: an admin may only %q", p.name, got)
				}
			}
		})
	}
}

func TestAnotherSiteChangesNothing(t *testing.T) {
	a := startNode(t, nil).Addresses()
	for address, want := range map[string]string{a.HTTP: "view read", a.LookupHTTP: "view read"} { // browsers hide what it reads
		if got := admitted(t, "http://"+address, false, http.Header{"Sec-Fetch-Site": {"cross-site"}}); got != want {
			t.Errorf("it may %q, want %q", got, want)
		}
	}
}

func TestAnotherSiteCannotReceive(t *testing.T) {
	req := httptest.NewRequest("POST", pollJobs, nil)
	req.Header.Set("Sec-Fetch-Site", "cross-site")
	answer := httptest.NewRecorder()
	if startNode(t, nil).nsqdAPI.ServeHTTP(answer, req); answer.Code != http.StatusForbidden {
		t.Errorf("got %d %s", answer.Code, answer.Body)
	}
}

func TestRestrictedLookupsSendToolsToTheNsqdPort(t *testing.T) {
	a := startNode(t, func(o *Options) { o.RestrictLookups = true }).Addresses()
	mustPost(t, "", a.HTTP+"/pub?topic=t", privateBody)
	mustPost(t, "", a.LookupHTTP+"/channel/create?topic=t&channel=c%23ephemeral", "")
	mustPost(t, "", a.LookupHTTP+"/topic/tombstone?topic=t&node="+a.HTTP, "")
	wantAnswer(t, "", "GET", a.LookupHTTP+"/api/v1/via/nsqd/self/config/auth_http_addresses", 401)
	wantAnswer(t, "", "POST", a.LookupHTTP+"/topic/delete?topic=t", 401)
	if text := wantAnswer(t, "", "GET", a.HTTP+"/stats?format=json", 200); !strings.Contains(text, `"channels":[],"depth":1`) {
		t.Errorf("a stranger has taken the message: %s", text)
	}
	req, _ := http.NewRequest("POST", "http://"+a.LookupHTTP+"/topic/delete?topic=t", nil)
	req.Header.Set("Accept", "application/vnd.nsq; version=1.0")
	answer, err := http.DefaultClient.Do(req)
	noError(t, err)
	answer.Body.Close()
	if at := answer.Request.URL.Host; answer.StatusCode != 200 || at != a.HTTP {
		t.Errorf("nsqadmin's delete got %s from %s", answer.Status, at)
	}
	wantAnswer(t, "", "GET", a.LookupHTTP+"/lookup?topic=t", 404)
}

func TestBoundAddressNamesTheChosenPort(t *testing.T) {
	for configured, want := range map[string]string{"0.0.0.0:0": "0.0.0.0:7001", "[::1]:0": "[::1]:7001", ":4150": ":4150"} {
		if got := boundAddress(configured, "192.0.2.1:7001"); got != want {
			t.Errorf("%s: got %s, want %s", configured, got, want)
		}
	}
}
