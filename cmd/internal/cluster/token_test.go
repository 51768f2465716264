package cluster

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/internal/nodehttp"
	"github.com/nsqmesh/nsqmesh/node/client"
)

// tokenServer counts the requests that carry the token.
type tokenServer struct {
	*httptest.Server
	port   int
	tokens atomic.Int64
}

func newTokenServer(t *testing.T, start func(http.Handler) *httptest.Server, answer http.HandlerFunc) *tokenServer {
	s := new(tokenServer)
	s.Server = start(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		if req.Header.Get("Authorization") == "Bearer secret" {
			s.tokens.Add(1)
		}
		answer(w, req)
	}))
	t.Cleanup(s.Close)
	s.port = s.Listener.Addr().(*net.TCPAddr).Port
	return s
}

func emptyAnswer(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "{}") }

func openWithToken(t *testing.T, lookupd string) *Cluster {
	t.Helper()
	var flags *Flags
	cli.NewFlags("x", func(f *cli.Flags) cli.Run { flags = NewFlags().Add(f); return nil })
	flags.Lookupds, flags.API.SkipVerify = []string{lookupd}, true
	c, err := flags.Open(cli.Stdio{Environ: []string{"NSQMESH_TOKEN=secret"}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.API.HTTP.CloseIdleConnections)
	return c
}

func TestTheTokenIsNotSentInTheClearToANodeWithHTTPS(t *testing.T) {
	for name, status := range map[string]int{"a lookup port": http.StatusOK, "an nsqd that requires TLS": http.StatusForbidden} {
		secure := newTokenServer(t, httptest.NewTLSServer, emptyAnswer)
		plain := newTokenServer(t, httptest.NewServer, func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(status)
			fmt.Fprintf(w, `{"https_port":%d}`, secure.port)
		})
		err := openWithToken(t, plain.URL).Post(t.Context(), "/topic/create", nil, nil, nil)
		if err != nil || plain.tokens.Load() != 0 || secure.tokens.Load() != 1 {
			t.Errorf("%s: %v; %d tokens in the clear, %d over TLS", name, err, plain.tokens.Load(), secure.tokens.Load())
		}
	}
}

func TestTheTokenIsNotSentToARegisteredNsqd(t *testing.T) {
	member, registered := newTokenServer(t, httptest.NewServer, emptyAnswer), newTokenServer(t, httptest.NewServer, emptyAnswer)
	lookupd := newTokenServer(t, httptest.NewServer, func(w http.ResponseWriter, _ *http.Request) {
		const node = `{"status":"alive","broadcast_address":"127.0.0.1","http_port":%d}`
		fmt.Fprintf(w, `{"members":[`+node+`],"producers":[`+node+`,`+node+`]}`, member.port, member.port, registered.port)
	})
	c := openWithToken(t, lookupd.URL)
	nodes, err := c.Nodes(t.Context())
	if err != nil || len(nodes) != 2 {
		t.Fatalf("nodes: %v, %v", nodes, err)
	}
	for _, n := range nodes {
		if err := c.API.Get(t.Context(), n.HTTP(), "/stats", nil, nil); err != nil {
			t.Fatal(err)
		}
	}
	if member.tokens.Load() != 1 || registered.tokens.Load() != 0 {
		t.Errorf("the member got %d tokens, the registered nsqd %d", member.tokens.Load(), registered.tokens.Load())
	}
}

func TestThePlainLookupPortOfANodeThatRequiresTLSGetsNoToken(t *testing.T) {
	secure := newTokenServer(t, httptest.NewTLSServer, func(w http.ResponseWriter, req *http.Request) { fmt.Fprintf(w, `{"path":%q}`, req.URL.Path) })
	nsqd := newTokenServer(t, httptest.NewServer, func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusForbidden)
		fmt.Fprintf(w, `{"https_port":%d}`, secure.port)
	})
	lookupd := newTokenServer(t, httptest.NewServer, func(w http.ResponseWriter, _ *http.Request) {
		json.NewEncoder(w).Encode(nodehttp.Entry{Port: nodehttp.LookupdPort, Instead: nsqd.Listener.Addr().String()})
	})
	var got struct{ Path string }
	err := openWithToken(t, lookupd.URL).Get(t.Context(), "/policy", nil, &got)
	if plain := lookupd.tokens.Load() + nsqd.tokens.Load(); err != nil || plain != 0 || secure.tokens.Load() != 1 || got.Path != nodehttp.LookupdPath+"/policy" {
		t.Errorf("%v; %d tokens in the clear, %d over TLS to %q", err, plain, secure.tokens.Load(), got.Path)
	}
}

func TestOneForwardedPortIsEnoughForAToken(t *testing.T) {
	unrelated := newTokenServer(t, httptest.NewTLSServer, emptyAnswer)
	forwarded := newTokenServer(t, httptest.NewServer, func(w http.ResponseWriter, _ *http.Request) {
		json.NewEncoder(w).Encode(nodehttp.Entry{Port: nodehttp.PagesPort, Node: "far", NsqdHTTPSPort: unrelated.port})
	})
	err := openWithToken(t, forwarded.URL).Get(t.Context(), "/policy", nil, nil)
	if err != nil || forwarded.tokens.Load() != 1 || unrelated.tokens.Load() != 0 {
		t.Errorf("%v; the node got %d tokens, another server of this host %d", err, forwarded.tokens.Load(), unrelated.tokens.Load())
	}
}

func TestTheTokenCrossesANetworkInTheClearOnlyAfterHTTPInTheAddress(t *testing.T) {
	for address, want := range map[string]bool{"mq1:4161": false, "mq1": false, "http://mq1:4161": true, "localhost:4161": true} {
		node := newTokenServer(t, httptest.NewServer, func(w http.ResponseWriter, req *http.Request) {
			if req.URL.Path == "/policy" && req.Header.Get("Authorization") == "" {
				w.WriteHeader(http.StatusUnauthorized)
			}
			emptyAnswer(w, req)
		})
		c := openWithToken(t, address)
		c.API.HTTP.Transport = &http.Transport{DialContext: func(context.Context, string, string) (net.Conn, error) {
			return net.Dial("tcp", node.Listener.Addr().String())
		}}
		for _, err := range []error{c.Post(t.Context(), "/topic/create", nil, nil, nil), c.Get(t.Context(), "/policy", nil, nil)} {
			if (err == nil) != want || (err != nil && !strings.Contains(err.Error(), "write the address as http://mq1:4161")) {
				t.Errorf("%s: got %v", address, err)
			}
		}
		if err := c.Get(t.Context(), "/topics", nil, nil); err != nil || (node.tokens.Load() > 0) != want {
			t.Errorf("%s: a lookup got %v, and the node got %d tokens", address, err, node.tokens.Load())
		}
	}
}

func TestTheTokenCrossesANetworkByPlainTCPOnlyAfterHTTPInTheAddress(t *testing.T) {
	for address, want := range map[string]bool{"mq1:4161": false, "http://mq1:4161": true} {
		c, config := openWithToken(t, address), nsq.NewConfig()
		config.Logger = nil
		c.API.LogIn(config)
		c.API.members.Store("mq1:4150", true)
		producer, err := client.NewProducer("mq1:4150", config)
		if err != nil {
			t.Fatal(err)
		}
		var gotToken atomic.Bool
		producer.SetDialer(func(ctx context.Context, _, address string) (net.Conn, error) {
			ours, theirs := net.Pipe()
			go func() {
				defer theirs.Close()
				request := make([]byte, 4096)
				for {
					n, err := theirs.Read(request)
					if err != nil || bytes.Contains(request[:n], []byte("secret")) {
						gotToken.CompareAndSwap(false, err == nil)
						return
					}
					const answer = `{"auth_required":true}`
					theirs.Write(append([]byte{0, 0, 0, byte(4 + len(answer)), 0, 0, 0, 0}, answer...))
				}
			}()
			return c.guardToken(ctx, ours, address, config), nil
		})
		err = producer.Publish("t", []byte("x"))
		producer.Stop()
		if refused := errors.Is(err, nodehttp.ErrPlainToken); gotToken.Load() != want || refused == want {
			t.Errorf("%s: got %v, and the node got the token: %v", address, err, gotToken.Load())
		}
	}
}
