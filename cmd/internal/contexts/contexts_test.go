package contexts

import (
	"context"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/nsqio/go-nsq"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cluster"
)

// probe prints the --address and the token that a tool gets, and whether it skips verification at home and elsewhere.
func probe(f *cli.Flags) cli.Run {
	mesh := cluster.NewFlags().AddNodes(f, "nsqd-tcp-address", "")
	return func(_ context.Context, _ []string, std cli.Stdio) error {
		token, err := mesh.API.Token.Read(std)
		fmt.Fprintf(std.Out, "<%s|%s|%v|%v>", f.Lookup(address).Value, token, mesh.API.SkipVerify, mesh.API.Elsewhere(f).SkipVerify)
		return err
	}
}

func ping(f *cli.Flags) cli.Run {
	return cluster.NewFlags().Add(f).With(func(ctx context.Context, c *cluster.Cluster, _ []string, _ cli.Stdio) error {
		return c.Get(ctx, "/ping", nil, nil)
	})
}

// login prints whether a tool verifies TCP ports with the authorities that it has for HTTP.
func login(f *cli.Flags) cli.Run {
	return cluster.NewFlags().Add(f).With(func(_ context.Context, c *cluster.Cluster, _ []string, std cli.Stdio) error {
		config := nsq.NewConfig()
		config.AuthSecret = "its own" // so that LogIn only shares the trust
		c.API.LogIn(config)
		fmt.Fprintf(std.Out, "verifies=%v", config.TlsConfig != nil && config.TlsConfig.RootCAs != nil)
		return nil
	})
}

type home struct {
	*testing.T
	dir string
}

func newHome(t *testing.T) home {
	h := home{t, t.TempDir()}
	t.Chdir(h.dir)
	os.WriteFile("token", []byte("secret\n"), 0o600)
	h.want("context create prod --address=p --token-file=token --"+skipVerify, 0, "saved")
	h.want("context create test --address=t -o json", 0, `{"done":"saved`)
	t.Chdir(t.TempDir())
	return h
}

// want runs a line, which may begin with variables.
func (h home) want(line string, status int, text string) {
	h.Helper()
	var out strings.Builder
	std, words := cli.Stdio{Out: &out, Err: &out, Environ: []string{"HOME=" + h.dir}}, strings.Fields(line)
	for strings.Contains(words[0], "=") {
		std.Environ, words = append(std.Environ, words[0]), words[1:]
	}
	command := Command()
	if tool := map[string]cli.Tool{"probe": probe, "ping": ping, "login": login}[words[0]]; tool != nil {
		command = cli.ToolCommand(words[0], "", "", With(tool))
	}
	if got := command.Run(words[1:], std); got != status || !strings.Contains(out.String(), text) {
		h.Errorf("%s: got status %d and %q, want %d and %q", line, got, &out, status, text)
	}
}

func TestPrecedence(t *testing.T) {
	h := newHome(t)
	h.want("probe", 0, "<||false|false>")
	h.want("context use prod", 0, "prod")
	h.want("probe", 0, "<p|secret|true|false>")
	h.want("probe --token=mine --"+skipVerify, 0, "<p|mine|true|true>")
	h.want("NSQMESH_TOKEN=other probe", 0, "<p|secret|")
	h.want("NSQMESH_CONTEXT=test probe", 0, "<t||false|")
	h.want("NSQMESH_CONTEXT=test NSQMESH_ADDRESS=a probe --context=prod", 0, "<p|secret|")
	h.want("NSQMESH_CONTEXT=test NSQMESH_ADDRESS=a probe", 2, "not both")
	h.want("probe --context=prd", 1, "there are: prod, test")
	h.want("probe --context=", 2, "no context can have the name")
	h.want("HOME= probe", 0, "<||false|")
	h.want("context delete prod", 0, "no context is current")
	h.want("probe", 0, "<||false|")
}

func TestAnotherAddressGetsNoLoginOfAContext(t *testing.T) {
	h := newHome(t)
	h.want("context use prod", 0, "prod")
	for _, line := range []string{"probe --address=a", "probe --lookupd-http-address=a", "probe --nsqd-tcp-address=a",
		cluster.AddressVariableName + "=a probe", cluster.LookupVariableName + "=a probe", "NSQMESH_CONTEXT=prod probe --address=a"} {
		h.want(line, 0, "||false|false>")
	}
	h.want("probe --context=prod --nsqd-tcp-address=a", 0, "|secret|true|")
	h.want("probe --context=prod --address=a", 2, "not both")
	h.want("context create prod --address=a", 1, "exists")
	h.want("context create prod --address=a --overwrite", 0, "saved")
	h.want("probe", 0, "<a||false|")
}

func TestAnotherAddressIsVerifiedByTheAuthoritiesOfAContext(t *testing.T) {
	h, node := newHome(t), httptest.NewTLSServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer node.Close()
	os.WriteFile("ca.pem", pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: node.Certificate().Raw}), 0o600)
	h.want("context create own --address=o --"+rootCA+"=ca.pem", 0, "saved")
	h.want("ping --address="+node.URL, 1, "certificate")
	h.want("NSQMESH_CONTEXT=own ping --address="+node.URL, 0, "")
	h.want("context use own", 0, "own")
	h.want("ping --lookupd-http-address="+node.URL, 0, "")
	h.want("NSQMESH_ADDRESS="+node.URL+" ping", 0, "")
	h.want("login --token=t", 0, "verifies=true")
	h.want("login --token=t --address=a", 0, "verifies=false")
	os.Remove("ca.pem")
	h.want("ping --address="+node.URL, 1, "certificate")
}

func TestFiles(t *testing.T) {
	h := newHome(t)
	file := filepath.Join(h.dir, ".config/nsqmesh/contexts/prod.json")
	for range 2 {
		if info, err := os.Stat(file); err != nil || (info.Mode().Perm() != 0o600 && runtime.GOOS != "windows") {
			t.Fatalf("got %v, %v, want mode 0600", info, err)
		}
		os.Chmod(file, 0o644)
		h.want("context create prod --address=p --overwrite", 0, "saved")
	}
	h.want("context create ../x --address=a", 2, "no context can have the name")
	h.want("context create x", 2, "--address is missing")
	h.want("context create x --address=a --token-file=lost", 1, "lost")

	h.want("context use prod", 0, "prod")
	os.WriteFile(file, []byte("{}"), 0o600)
	h.want("probe", 1, "prod.json: it has no address")
	h.want("context list", 1, "test")
	h.want("context info test", 0, "--address=t")
	h.want("context unset", 0, "no context")
	h.want("probe", 0, "<||false|")
}

func FuzzParse(f *testing.F) {
	f.Add([]byte(`{"address":"a","token-file":"/t"}`))
	f.Fuzz(func(t *testing.T, text []byte) {
		if o, err := parse(text); err == nil && strings.Trim(o[address], ", ") == "" {
			t.Errorf("accepted %q without an address", text)
		}
	})
}
