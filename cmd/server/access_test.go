package server

import (
	"crypto/tls"
	"encoding/base64"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/internal/testing/certtest"
)

const privateBody = "a private body"

// call sends a request with a token, if there is one, and returns the status and the body of the answer.
func call(t *testing.T, token, method, url, body string) (int, string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, "http://"+url, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	if token != "" {
		req.Header.Set("Authorization", "Bearer "+token)
	}
	answer, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Body.Close()
	text, err := io.ReadAll(answer.Body)
	if err != nil {
		t.Fatal(err)
	}
	return answer.StatusCode, string(text)
}

func mustPost(t *testing.T, token, url, body string) {
	t.Helper()
	if status, text := call(t, token, "POST", url, body); status != http.StatusOK {
		t.Fatalf("POST %s: %d %s", url, status, text)
	}
}

func showsBody(text string) bool {
	return strings.Contains(text, privateBody) || strings.Contains(text, base64.StdEncoding.EncodeToString([]byte(privateBody)))
}

func TestAnAuthorizationServerGuardsBodiesOnEveryPort(t *testing.T) {
	// The secret is the name of the only topic that it is good for.
	authServer := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		fmt.Fprintf(w, `{"ttl":60,"identity":"x","authorizations":[{"topic":"^%s$","permissions":["publish","subscribe"],"channels":[".*"]}]}`,
			req.FormValue("secret"))
	}))
	defer authServer.Close()
	a := startNode(t, func(o *Options) { o.AuthHTTPAddresses = []string{authServer.URL} }).Addresses()
	mustPost(t, "", a.HTTP+"/policy/set?pattern=orders", `{"retain":"1h"}`)
	mustPost(t, "", a.HTTP+"/topic/create?topic=orders", "")
	mustPost(t, "", a.HTTP+"/channel/create?topic=orders&channel=c", "")
	mustPost(t, "", a.HTTP+"/pub?topic=orders", privateBody)

	history := a.HTTP + "/messages?topic=orders&until=0s"
	for _, c := range [][3]string{
		{"GET", history},
		{"GET", history + "&scope=local"},
		{"GET", a.HTTP + "/channel/peek?topic=orders&channel=c"},
		{"POST", a.HTTP + "/channel/waiting/move?topic=orders&channel=c&to=mine"},
		{"POST", a.LookupHTTP + "/channel/replay?topic=orders&channel=c&from=end"},
		{"POST", a.LookupHTTP + "/policy/set?pattern=ord*", `{"max-attempts":1,"dead-letter-topic":"mine"}`},
		{"GET", a.AdminHTTP + "/messages?topic=orders&channel=c"},
		{"GET", a.AdminHTTP + "/api/v1/topics/orders/channels/c/messages"},
		{"POST", a.AdminHTTP + "/api/v1/actions", `{"kind":"move-waiting","topic":"orders","channel":"c","to":"mine"}`},
		{"POST", a.AdminHTTP + "/api/v1/actions", `{"kind":"set-policy","pattern":"*","policy":{"max-attempts":"1","dead-letter-topic":"mine"}}`},
	} {
		for _, secret := range []string{"", "mine"} {
			if status, text := call(t, secret, c[0], c[1], c[2]); (status != http.StatusUnauthorized && status != http.StatusForbidden) || showsBody(text) {
				t.Errorf("%v with the secret %q: %d %s", c, secret, status, text)
			}
		}
	}
	if status, text := call(t, "orders", "GET", history, ""); !showsBody(text) {
		t.Errorf("with the right secret: %d %s", status, text)
	}
}

func TestWithLookupsOverHTTPSThePlainPortTakesNoChanges(t *testing.T) {
	cert, key := certtest.New(t).Issue("node")
	a := startNode(t, func(o *Options) { o.TLSCert, o.TLSKey, o.LookupHTTPSAddress = cert, key, "127.0.0.1:0" }).Addresses()
	_, port, _ := net.SplitHostPort(a.LookupHTTPS)
	if status, text := call(t, "", "POST", a.LookupHTTP+"/topic/create?topic=orders", ""); status != http.StatusForbidden || !strings.Contains(text, port) {
		t.Errorf("a change in the clear: %d %s", status, text)
	}
	secure := http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, DisableKeepAlives: true}}
	answer, err := secure.Post("https://"+a.LookupHTTPS+"/topic/create?topic=refunds", "", nil)
	if err != nil {
		t.Fatal(err)
	}
	answer.Body.Close()
	if _, text := call(t, "", "GET", a.LookupHTTP+"/topics", ""); text != `{"topics":["refunds"]}` {
		t.Errorf("the plain port lists %s", text)
	}
}
