package main

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/internal/testing/certtest"
)

func TestConfigCheckAsksWhomAGivenAddressIsFor(t *testing.T) {
	for line, want := range map[string]int{"": 1, `trusted_networks = ["10.0.0.0/24"]`: 0, `trusted_networks = ["mq1"]`: 1} {
		file := filepath.Join(t.TempDir(), "nsqd.cfg")
		if err := os.WriteFile(file, []byte("tcp_address = '0.0.0.0:4150'\n"+line), 0o600); err != nil {
			t.Fatal(err)
		}
		if status, _, said := nsqmesh("config", "check", file); status != want || (want != 0 && !strings.Contains(said, "trusted-network")) {
			t.Errorf("with %q the check ends with %d: %s", line, status, said)
		}
	}
}

func TestConfigCheckSaysWhenOtherHostsAreShutOut(t *testing.T) {
	const onLoopback = "tcp_address = '127.0.0.1:4150'\nhttp_address = '127.0.0.1:4151'\n"
	cert, key := certtest.New(t).Issue("node")
	secrets := filepath.Join(t.TempDir(), "secrets")
	if status, _, said := nsqmesh("init", secrets); status != 0 {
		t.Fatal(said)
	}
	for content, want := range map[string]bool{
		``:                                true,
		`tcp_address = "127.0.0.1:4150"`:  true,
		`http_address = "127.0.0.1:4151"`: true,
		`trusted_networks = ["none"]`:     false,
		`trusted_networks = ["private"]`:  false,
		onLoopback:                        false,

		onLoopback + fmt.Sprintf("tls_cert = %q\ntls_key = %q", cert, key): true,
		"tcp_address = '127.0.0.1:4150'\nhttp_address = ''":                false,
		fmt.Sprintf("secrets_dir = %q", secrets):                           false,
	} {
		file := tempFile(t, content)
		if _, out, _ := nsqmesh("config", "check", "-o", "json", file); strings.Contains(out, "serve only this host") != want {
			t.Errorf("%q as JSON: %s", content, out)
		}
		status, out, errOut := nsqmesh("config", "check", file)
		if status != 0 || !strings.Contains(out, "all fine") || strings.Contains(out, "serve only this host") != want {
			t.Errorf("%q: status %d, %s%s", content, status, out, errOut)
		}
	}
}

func TestTheOtherDaemonsMustBeToldWhomTheyServe(t *testing.T) {
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	for variable, want := range map[string]int{"NSQMESH_TRUSTED_NETWORK=none": 0, "NSQMESH_HTTP_ADDRESS=127.0.0.1:0": 1} {
		for flag, d := range map[string]daemon{"--tcp-address=127.0.0.1:0": nsqlookupd(), "--nsqd-http-address=127.0.0.1:1": nsqadmin()} {
			var said strings.Builder
			status := d.serve(ended, []string{flag, "--http-address=:0"}, cli.Stdio{Err: &said, Environ: []string{variable}})
			if status != want || strings.Contains(said.String(), "trusted_networks") != (want != 0) {
				t.Errorf("%s with %s ends with %d: %s", d.name, variable, status, &said)
			}
		}
	}
}

func TestTheOtherDaemonsRefuseAForeignName(t *testing.T) {
	lookupd := startDaemon(t, nsqlookupd(), "--tcp-address=127.0.0.1:0")
	for _, d := range []*runningDaemon{lookupd, startDaemon(t, nsqadmin(), "--lookupd-http-address="+lookupd.http)} {
		req, _ := http.NewRequestWithContext(t.Context(), "GET", "http://"+d.http+"/ping", nil)
		req.Host = "other.example"
		answer, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		if answer.Body.Close(); answer.StatusCode != http.StatusForbidden {
			t.Errorf("got %s", answer.Status)
		}
	}
}
