package server

import (
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/testing/certtest"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

const pollJobs = "/receive?topic=jobs&channel=c"

// receiveOne waits for a message.
func receiveOne(t *testing.T, token, url string) api.ReceivedMessage {
	t.Helper()
	var got api.Received
	text := wantAnswer(t, token, "POST", url+"&wait=50s", http.StatusOK)
	if err := json.Unmarshal([]byte(text), &got); err != nil || len(got.Messages) != 1 {
		t.Fatalf("received %s", text)
	}
	return got.Messages[0]
}

// startPoll sends a long poll with a body, which net/http must have read to notice a hang-up. It returns when the poll waits.
func startPoll(t *testing.T, n testNode, token string) net.Conn {
	t.Helper()
	before := n.demand()
	conn, err := net.Dial("tcp", n.Addresses().HTTP)
	noError(t, err)
	t.Cleanup(func() { conn.Close() })
	conn.SetDeadline(time.Now().Add(testkit.Patience))
	fmt.Fprintf(conn, "POST %s&wait=5m HTTP/1.0\r\nAuthorization: Bearer %s\r\nContent-Length: 2\r\n\r\n{}", pollJobs, token)
	testkit.Wait(t, "the poll to wait", func() bool { return n.demand() > before })
	return conn
}

// demand returns how many messages the waiting polls ask for.
func (n testNode) demand() (sum int64) {
	for _, w := range n.node.Workers.Stats() {
		sum += w.ReadyCount - w.InFlight
	}
	return sum
}

func wantPollToEnd(t *testing.T, poll net.Conn, status int, code string) {
	t.Helper()
	if answer, _ := io.ReadAll(poll); !strings.Contains(string(answer), fmt.Sprintf(" %d ", status)) || !strings.Contains(string(answer), code) {
		t.Errorf("the poll got %q, want %d %s", answer, status, code)
	}
}

func TestAPollLearnsFromWhichPortItCame(t *testing.T) {
	t.Parallel()
	n := startNode(t, func(*Options) {})
	poll := startPoll(t, n, "")
	mustPost(t, "", n.Addresses().HTTP+"/pub?topic=jobs", "job")
	wantPollToEnd(t, poll, http.StatusOK, fmt.Sprintf("X-Nsqmesh-Client-Port: %d\r\n", poll.LocalAddr().(*net.TCPAddr).Port))
}

func TestReceiptsWorkAtAnotherNodeAlsoWhileTheirsStops(t *testing.T) {
	t.Parallel()
	a, b := startWith(t, nil, func(o *Options) { o.StopGrace = time.Hour })
	defer b.Hurry()
	atA, atB := a.Addresses().HTTP, b.Addresses().HTTP
	mustPost(t, "", atA+"/mpub?topic=jobs", "first\n\xff")
	first, second := receiveOne(t, "", atB+pollJobs+"&timeout=15m"), receiveOne(t, "", atB+pollJobs+"&timeout=15m")
	if *first.Body != "first" || string(second.Base64) != "\xff" || first.Attempts != 1 {
		t.Errorf("received %+v and %+v", first, second)
	}
	mustPost(t, "", atA+"/finish?receipt="+first.Receipt, "")
	if text := wantAnswer(t, "", "POST", atA+"/finish?receipt="+first.Receipt, http.StatusGone); !strings.Contains(text, `"cause":"ended"`) {
		t.Errorf("a repeated answer got %s", text)
	}

	poll, stopped := startPoll(t, b, ""), make(chan struct{})
	go func() {
		defer close(stopped)
		b.stop()
	}()
	wantPollToEnd(t, poll, http.StatusServiceUnavailable, "EXITING")
	testkit.Wait(t, "the grace to begin", func() bool { return !b.node.Ready() })
	wantAnswer(t, "", "POST", atB+pollJobs, http.StatusServiceUnavailable)
	status, text := call(t, "", "POST", atA+"/finish", first.Receipt+"\r\n"+second.Receipt+"\n")
	if want := `{"accepted":1,"stale":[{"receipt":"` + first.Receipt + `","cause":"ended"}]}`; status != http.StatusOK || text != want {
		t.Fatalf("a batch got %d %s", status, text)
	}
	<-stopped
	awaitWords(t, "", atA+"/stats?format=json", `"in_flight_count":0`)
	testkit.Wait(t, "the receipt to be stale without its node", func() bool {
		status, _ := call(t, "", "POST", atA+"/touch?receipt="+second.Receipt, "")
		return status == http.StatusGone
	})
}

func TestJobWhoseAnswerBreaksOffBlocksNoOther(t *testing.T) {
	t.Parallel()
	const size = 4 << 20 // its escapes in JSON are more than the sockets' buffers hold
	n := startNode(t, func(o *Options) { o.MaxMsgSize = size })
	at, poll := n.Addresses().HTTP, startPoll(t, n, "")
	mustPost(t, "", at+"/mpub?topic=jobs", strings.Repeat("\x01", size)+"\nsmall")
	_, err := poll.Read(make([]byte, 1))
	noError(t, err)
	poll.Close()
	testkit.Wait(t, "the job to return", func() bool { return n.node.Workers.Stats()[0].InFlight == 0 })
	if m := receiveOne(t, "", at+pollJobs); *m.Body != "small" {
		t.Error("the large job has come again first")
	}
}

func TestWorkersOfOneNode(t *testing.T) {
	t.Parallel()
	n := startNode(t, nil)
	at := n.Addresses().HTTP

	t.Run("a poll that has hung up gets no message", func(t *testing.T) {
		for range 20 {
			startPoll(t, n, "").Close()
			mustPost(t, "", at+"/pub?topic=jobs", "x")
			m := receiveOne(t, "", at+pollJobs)
			if mustPost(t, "", at+"/finish?receipt="+m.Receipt, ""); m.Attempts != 1 {
				t.Fatalf("this is attempt %d", m.Attempts)
			}
			testkit.Wait(t, "the poll to end", func() bool { return n.demand() == 0 })
		}
	})

	t.Run("bad requests change nothing", func(t *testing.T) {
		mustPost(t, "", at+"/pub?topic=jobs", "x")
		receipt := receiveOne(t, "", at+pollJobs).Receipt
		for _, c := range []struct{ target, body, code string }{
			{"/receive?topic=jobs", "", "MISSING_ARG_CHANNEL"},
			{"/receive?topic=a/b&channel=c", "", "INVALID_ARG_TOPIC"},
			{pollJobs + "&max=0", "", "INVALID_MAX"},
			{pollJobs + "&max=1001", "", "INVALID_MAX"},
			{pollJobs + "&wait=20", "", "INVALID_WAIT"},
			{pollJobs + "&wait=6m", "", "INVALID_WAIT"},
			{pollJobs + "&timeout=0", "", "INVALID_TIMEOUT"},
			{pollJobs + "&timeout=16m", "", "INVALID_TIMEOUT"},
			{pollJobs + "&client_id=" + strings.Repeat("x", 129), "", "INVALID_CLIENT_ID"},
			{pollJobs, strings.Repeat("x", 5000), "INVALID_BODY"},
			{pollJobs, `{"timeout": "10m"}`, "INVALID_BODY"},
			{"/receive", "topic=jobs&channel=c", "INVALID_BODY"},
			{"/finish", "{}", "MISSING_ARG_RECEIPT"},
			{"/finish", "", "MISSING_ARG_RECEIPT"},
			{"/finish?receipt=" + receipt, `["x"]`, "INVALID_RECEIPT"},
			{"/finish", receipt + receipt, "--data-binary"},
			{"/finish", strings.Repeat(receipt+"\n", 1001), "TOO_MANY_RECEIPTS"},
			{"/postpone?receipt=" + receipt, "", "MISSING_ARG_DELAY"},
			{"/fail?delay=-1s&receipt=" + receipt, "", "INVALID_DELAY"},
		} {
			if status, text := call(t, "", "POST", at+c.target, c.body); status/100 != 4 || !strings.Contains(text, c.code) {
				t.Errorf("%.60s got %d %s, want %s", c.target, status, text, c.code)
			}
		}
		mustPost(t, "", at+"/finish?receipt="+receipt, "")
	})

	t.Run("a library for JSON may send an empty value", func(t *testing.T) {
		for _, body := range []string{"{}", "[]", "null\n"} {
			mustPost(t, "", at+"/pub?topic=jobs", "x")
			mustPost(t, "", at+"/finish?receipt="+receiveOne(t, "", at+pollJobs).Receipt, body)
			mustPost(t, "", at+pollJobs, body)
		}
	})

	t.Run("the answer names ignored arguments", func(t *testing.T) {
		mustPost(t, "", at+"/pub?topic=jobs", "x")
		receipt := "receipt=" + receiveOne(t, "", at+pollJobs).Receipt
		for _, c := range []struct{ target, want string }{
			{"/touch?timeout=5m&" + receipt + "&" + receipt, "timeout"},
			{"/finish?" + receipt + "&", ""},
			{pollJobs + "&x%22&topic=other&x%22=1&m%61x=2", `topic x"`},
		} {
			var got api.Received
			noError(t, json.Unmarshal([]byte(wantAnswer(t, "", "POST", at+c.target, http.StatusOK)), &got))
			if strings.Join(got.IgnoredArguments, " ") != c.want {
				t.Errorf("%s has ignored %q, want %q", c.target, got.IgnoredArguments, c.want)
			}
		}
	})

	t.Run("an operator sees and disconnects one", func(t *testing.T) {
		poll, address := startPoll(t, n, ""), n.node.Workers.Stats()[0].RemoteAddress
		awaitWords(t, "", at+"/api/v1/consumers", address, `"version":"HTTP"`)
		mustPost(t, "", at+"/client/disconnect?address="+address, "")
		wantPollToEnd(t, poll, http.StatusConflict, "DISCONNECTED")
	})

	t.Run("a drain ends polls and connections", func(t *testing.T) {
		wantRefusal := func(target string) {
			refusal, err := http.Post("http://"+at+target, "", strings.NewReader("{}"))
			noError(t, err)
			refusal.Body.Close()
			if refusal.StatusCode != http.StatusServiceUnavailable || !refusal.Close {
				t.Errorf("%s got %s and %v, want 503 and a closed connection", target, refusal.Status, refusal.Header)
			}
		}
		poll := startPoll(t, n, "")
		mustPost(t, "", at+"/drain?stay=true", "")
		wantRefusal(pollJobs)
		wantPollToEnd(t, poll, http.StatusServiceUnavailable, "DRAINING")
		awaitWords(t, "", at+"/drain", `"state":"drained"`) // a drain accepts publishes at first
		wantRefusal("/pub?topic=jobs")
		wantRefusal("/mpub?topic=jobs")
		mustPost(t, "", at+"/drain/cancel", "")
		wantAnswer(t, "", "POST", at+pollJobs, http.StatusOK)
	})
}

func TestWorkerNeedsTheRightToItsChannel(t *testing.T) {
	t.Parallel()
	m := newSharedMesh(t)
	atA, atB := m.a.Addresses().HTTP, m.b.Addresses().HTTP
	wantAnswer(t, "", "POST", atA+pollJobs, http.StatusUnauthorized)
	wantAnswer(t, m.team, "POST", atA+"/receive?topic=orders&channel=mail", http.StatusForbidden)
	mustPost(t, m.admin, atA+"/pub?topic=orders", "x")
	mustPost(t, m.admin, atA+"/pub?topic=jobs", "x")
	own, foreign := receiveOne(t, m.team, atA+"/receive?topic=orders&channel=billing").Receipt, receiveOne(t, m.admin, atA+pollJobs).Receipt
	for _, at := range []string{atA, atB} {
		for _, verb := range []string{"/finish", "/fail", "/reject", "/postpone", "/touch"} {
			wantAnswer(t, "", "POST", at+verb+"?delay=0&receipt="+own, http.StatusUnauthorized)
			wantAnswer(t, m.team, "POST", at+verb+"?delay=0&receipt="+own+"&receipt="+foreign, http.StatusForbidden)
		}
	}
	mustPost(t, m.team, atB+"/finish?receipt="+own, "")
	mustPost(t, m.admin, atB+"/finish?receipt="+foreign, "")
	awaitWords(t, m.admin, atA+"/stats?format=json&topic=orders", `"auth_identity":"team"`)
}

func TestWaitingPollEndsWhenItsUserIsDeleted(t *testing.T) {
	t.Parallel()
	m := newKeyedMesh(t)
	n := m.start("a")
	anna, _ := m.change(n, "create", "anna")
	poll := startPoll(t, n, anna)
	m.change(n, "delete", "anna")
	wantPollToEnd(t, poll, http.StatusUnauthorized, "UNAUTHORIZED")
}

func TestAuthorizationServerDecidesWhoReceives(t *testing.T) {
	t.Parallel()
	authServer := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		fmt.Fprintf(w, `{"ttl":60,"identity":"x","authorizations":[{"topic":"^jobs$","permissions":[%q],"channels":["^c$"]}]}`, req.FormValue("secret"))
	}))
	defer authServer.Close()
	at := startNode(t, func(o *Options) { o.AuthHTTPAddresses = []string{authServer.URL} }).Addresses().HTTP
	mustPost(t, "", at+"/pub?topic=jobs", "x")
	wantAnswer(t, "publish", "POST", at+pollJobs, http.StatusForbidden)
	wantAnswer(t, "subscribe", "POST", at+pollJobs+"2", http.StatusForbidden)
	finish := at + "/finish?receipt=" + receiveOne(t, "subscribe", at+pollJobs).Receipt
	for token, status := range map[string]int{"": http.StatusUnauthorized, "publish": http.StatusForbidden} {
		wantAnswer(t, token, "POST", finish, status)
	}
	mustPost(t, "subscribe", finish, "")
}

func TestWorkersMayAskAgainWhileTheAuthorizationServerFails(t *testing.T) {
	t.Parallel()
	var status atomic.Int32
	status.Store(http.StatusOK)
	authServer := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(int(status.Load()))
		fmt.Fprint(w, `{"ttl":1,"authorizations":[{"topic":".*","permissions":["subscribe"],"channels":[".*"]}]}`)
	}))
	defer authServer.Close()
	n := startNode(t, func(o *Options) { o.AuthHTTPAddresses = []string{authServer.URL} })
	at := n.Addresses().HTTP
	mustPost(t, "", at+"/pub?topic=jobs", "x")
	finish := at + "/finish?receipt=" + receiveOne(t, "known", at+pollJobs).Receipt
	poll := startPoll(t, n, "known")

	status.Store(http.StatusBadGateway)
	wantPollToEnd(t, poll, http.StatusServiceUnavailable, "AUTH_UNAVAILABLE")
	wantAnswer(t, "known", "POST", finish, http.StatusServiceUnavailable)
	wantAnswer(t, "new", "POST", at+pollJobs, http.StatusServiceUnavailable)
	wantAnswer(t, "", "POST", at+pollJobs, http.StatusUnauthorized)

	for _, refusal := range []int32{http.StatusForbidden, http.StatusNotFound} {
		status.Store(refusal)
		wantAnswer(t, "known", "POST", finish, http.StatusUnauthorized)
	}
	status.Store(http.StatusOK)
	mustPost(t, "known", finish, "")
}

func TestAuthorizationServerMayRefuseWithStatus200(t *testing.T) {
	t.Parallel()
	authServer := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		fmt.Fprint(w, strings.TrimPrefix(req.FormValue("secret"), "answer="))
	}))
	defer authServer.Close()
	at := startNode(t, func(o *Options) { o.AuthHTTPAddresses = []string{authServer.URL} }).Addresses().HTTP
	for status, answers := range map[int][]string{
		http.StatusUnauthorized:       {`{"authorizations":[]}`, `{"message":"unknown secret"}`, `{"ttl":-5}`, `[]`, `null`, `false`, ``},
		http.StatusServiceUnavailable: {`<h1>Back soon</h1>`, `{"ttl":6`, `{"ttl":60,"authorizations":7}`},
	} {
		for _, answer := range answers {
			wantAnswer(t, "answer="+answer, "POST", at+pollJobs, status)
		}
	}
}

func TestWorkersNeedTLSWhereverConsumersDo(t *testing.T) {
	t.Parallel()
	cert, key := certtest.New(t).Issue("node")
	shown, err := tls.LoadX509KeyPair(cert, key)
	noError(t, err)
	for _, required := range []TLSRequired{TLSRequiredTCP, TLSRequiredEverywhere} {
		a := startNode(t, func(o *Options) {
			o.TLSCert, o.TLSKey, o.TLSRequired, o.TLSClientAuthPolicy = cert, key, required, "require"
		}).Addresses()
		for _, target := range []string{pollJobs, "/finish"} {
			if text := wantAnswer(t, "", "POST", a.HTTP+target, http.StatusForbidden); !strings.Contains(text, "TLS_REQUIRED") {
				t.Errorf("%s got %s", target, text)
			}
		}
		if status, text := callTLS(t, "POST", a.HTTPS+pollJobs, "", shown); status != http.StatusOK {
			t.Errorf("a worker with a certificate got %d %s", status, text)
		}
	}
}

func TestPrivateTCPPortKeepsWorkersOutInAMeshToo(t *testing.T) {
	t.Parallel()
	skipWithoutSecondAddress(t)
	_, b := startWith(t, nil, func(o *Options) { o.HTTPAddress = public })
	wantAnswer(t, "", "POST", b.Addresses().HTTP+pollJobs, http.StatusUnauthorized)
}

func TestWorkerThatMovesToHTTPSIsListedWithTLS(t *testing.T) {
	t.Parallel()
	a := startNode(t, func(o *Options) { o.TLSCert, o.TLSKey = certtest.New(t).Issue("node") }).Addresses()
	call(t, "", "POST", a.HTTP+pollJobs, "")
	callTLS(t, "POST", a.HTTPS+pollJobs, "")
	awaitWords(t, "", a.HTTP+"/stats?format=json", `"tls":true`)
}
