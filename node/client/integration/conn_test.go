package integration

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/cmd/server"
	"github.com/nsqmesh/nsqmesh/node/client"
)

// Encryption, compression and authorization, alone and together, for both directions.
func TestNegotiation(t *testing.T) {
	web := httptest.NewTLSServer(nil) // has a certificate
	defer web.Close()
	roots := x509.NewCertPool()
	roots.AddCert(web.Certificate())
	key, _ := x509.MarshalPKCS8PrivateKey(web.TLS.Certificates[0].PrivateKey)
	pemFile := filepath.Join(t.TempDir(), "node.pem")
	text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: web.Certificate().Raw})
	if err := os.WriteFile(pemFile, append(text, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})...), 0o600); err != nil {
		t.Fatal(err)
	}
	authority := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		if req.FormValue("secret") != "open sesame" {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		_, _ = io.WriteString(w, `{"ttl":60,"identity":"x","authorizations":[{"topic":".*","permissions":["publish","subscribe"],"channels":[".*"]}]}`)
	}))
	defer authority.Close()
	address := startNode(t, func(o *server.Options) {
		o.TLSCert, o.TLSKey, o.AuthHTTPAddresses = pemFile, pemFile, []string{authority.URL}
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
		config := patientConfig()
		all(config)
		p, err := client.NewProducer(address, config)
		if err != nil {
			t.Fatal(err)
		}
		p.SetLogger(nil, nsq.LogLevelError)
		p.SetTimeout(time.Minute)
		got := make(chan string, 1000)
		c := newConsumer(t, nsq.HandlerFunc(func(m *nsq.Message) error { got <- string(m.Body); return nil }), 1, all)
		if err := c.ConnectToNSQD(address); err != nil {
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
		config := patientConfig()
		config.AuthSecret = secret
		p, _ := client.NewProducer(address, config)
		p.SetLogger(nil, nsq.LogLevelError)
		p.SetTimeout(time.Minute)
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
	address := startNode(t, func(o *server.Options) { o.MaxMsgSize = 5 << 20 })
	p := newProducer(t, address)
	sizes := []int{1, 2000, 2048, 60_000, 70_000, 1 << 20, 5 << 20, 7, 65_528, 16 << 10}
	for _, size := range sizes {
		if err := p.Publish("t", []byte(strings.Repeat(string(rune('a'+size%26)), size))); err != nil {
			t.Fatal(err)
		}
	}
	got := map[int]bool{}
	for _, body := range consumeSorted(t, len(sizes), address) {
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
