package nodehttp

import (
	"encoding/json"
	"net/http"
	"testing"
	"time"
)

func TestPlainTokenFollowsTheLoginsOfANodeThatRestarts(t *testing.T) {
	type state struct{ portSaysOpen, meshSaysOpen, getsToken bool }
	var now state
	gotToken := false
	node := InProcess(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		gotToken = gotToken || req.Header.Get("Authorization") != ""
		_ = json.NewEncoder(w).Encode(Entry{Port: NsqdPort, NoLogins: now.portSaysOpen})
	}))
	sendsToken := func(g *TokenGuard) bool {
		gotToken = false
		p := Port{Client: node, URL: "http://node", Token: "secret", Guard: g, Member: true}
		if err := p.Call(t.Context(), Request{Method: http.MethodPost, Target: "/pub", Node: "id"}, nil); err != nil {
			t.Fatal(err)
		}
		return gotToken
	}
	ofNode, ofCommand := NewTokenGuard(time.Minute, nil), NewTokenGuard(time.Minute, nil)
	ofNode.HasNoLogins = func(id string) bool { return id == "id" && now.meshSaysOpen }
	for _, now = range []state{
		{portSaysOpen: true},                     // the mesh has not heard of its restart
		{meshSaysOpen: true},                     // it runs the previous release
		{getsToken: true},                        // it has got logins
		{portSaysOpen: true, meshSaysOpen: true}, // and lost them, while the route is cached
		{portSaysOpen: true},
	} {
		if sendsToken(ofNode) != now.getsToken {
			t.Errorf("a node does not keep to %+v", now)
		}
		if !sendsToken(ofCommand) {
			t.Errorf("a command withholds its token at %+v", now)
		}
	}
}

func TestNodeGetsTheTokenAsSoonAsItHasTLS(t *testing.T) {
	g, httpsPort, tokenWentBy := NewTokenGuard(time.Minute, nil), 0, ""
	g.NeedsTLS = true
	p := Port{URL: "http://node", Token: "secret", Guard: g, Member: true}
	p.Client = InProcess(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		if req.Header.Get("Authorization") != "" {
			tokenWentBy += req.URL.Scheme
		}
		_ = json.NewEncoder(w).Encode(Entry{HTTPSPort: httpsPort})
	}))
	for _, httpsPort = range []int{0, 4152} {
		if err := p.Call(t.Context(), Request{Method: http.MethodGet, Target: "/stats"}, nil); err != nil {
			t.Fatal(err)
		}
	}
	if tokenWentBy != "https" {
		t.Errorf("the token went by %q, want once by https", tokenWentBy)
	}
}
