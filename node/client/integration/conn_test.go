package integration

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/node/client"
	"github.com/nsqmesh/nsqmesh/node/nsqd"
)

// Encryption, compression and authorization, alone and together, for both directions.
func TestNegotiation(t *testing.T) {
	web := httptest.NewTLSServer(nil) // has a certificate
	defer web.Close()
	roots := x509.NewCertPool()
	roots.AddCert(web.Certificate())
	authority := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		if req.FormValue("secret") != "open sesame" {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		_, _ = io.WriteString(w, `{"ttl":60,"identity":"x","authorizations":[{"topic":".*","permissions":["publish","subscribe"],"channels":[".*"]}]}`)
	}))
	defer authority.Close()
	n := startNode(t, func(o *nsqd.Options) {
		o.TLS = &tls.Config{Certificates: web.TLS.Certificates}
		o.Auth = nsqd.NewAuthServers(nsqd.AuthOptions{
			Addresses: []string{strings.TrimPrefix(authority.URL, "http://")}, ConnectTimeout: time.Second, RequestTimeout: 5 * time.Second,
			Log: slog.New(slog.DiscardHandler),
		})
	})
	for i, change := range []func(*nsq.Config){
		func(*nsq.Config) {},
		func(c *nsq.Config) { c.Snappy = true },
		func(c *nsq.Config) { c.Deflate = true },
		func(c *nsq.Config) { c.TlsV1 = true },
		func(c *nsq.Config) { c.TlsV1, c.Snappy = true, true },
		func(c *nsq.Config) { c.TlsV1, c.Deflate = true, true },
	} {
		all := func(c *nsq.Config) {
			c.AuthSecret, c.TlsConfig = "open sesame", &tls.Config{RootCAs: roots}
			change(c)
		}
		config := nsq.NewConfig()
		all(config)
		p, err := client.NewProducer(n.address, config)
		if err != nil {
			t.Fatal(err)
		}
		p.SetLogger(nil, nsq.LogLevelError)
		got := make(chan string, 1000)
		c := newConsumer(t, nsq.HandlerFunc(func(m *nsq.Message) error { got <- string(m.Body); return nil }), 1, all)
		if err := c.ConnectToNSQD(n.address); err != nil {
			t.Fatalf("%d: %v", i, err)
		}
		for k := range 1000 {
			if err := p.PublishAsync("t", fmt.Append(nil, k), nil); err != nil {
				t.Fatalf("%d: %v", i, err)
			}
		}
		p.Stop()
		for range 1000 {
			<-got
		}
		c.Stop()
		<-c.StopChan
	}

	for secret, want := range map[string]string{"": "Auth Required", "guessed": "E_AUTH_FAILED"} {
		config := nsq.NewConfig()
		config.AuthSecret = secret
		p, _ := client.NewProducer(n.address, config)
		p.SetLogger(nil, nsq.LogLevelError)
		if err := p.Publish("t", []byte("x")); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("with secret %q: %v", secret, err)
		}
		p.Stop()
	}
	if err := newProducer(t, strings.TrimPrefix(authority.URL, "http://")).Ping(); err == nil || !strings.Contains(err.Error(), "unexpected HTTP response") {
		t.Errorf("an HTTP server: %v", err)
	}
}

func TestFramesOfAllSizes(t *testing.T) {
	n := startNode(t, func(o *nsqd.Options) { o.MaxMsgSize = 5 << 20 })
	p := newProducer(t, n.address)
	sizes := []int{1, 2000, 2048, 60_000, 70_000, 1 << 20, 5 << 20, 7, 65_528, 16 << 10}
	for _, size := range sizes {
		if err := p.Publish("t", []byte(strings.Repeat(string(rune('a'+size%26)), size))); err != nil {
			t.Fatal(err)
		}
	}
	got := map[int]bool{}
	for _, body := range consumeSorted(t, len(sizes), n.address) {
		if strings.Trim(body, body[:1]) != "" || body[0] != byte('a'+len(body)%26) {
			t.Errorf("a message of %d bytes has changed", len(body))
		}
		got[len(body)] = true
	}
	for _, size := range sizes {
		if !got[size] {
			t.Errorf("no message of %d bytes", size)
		}
	}
}
