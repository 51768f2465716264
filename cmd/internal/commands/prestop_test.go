package commands

import (
	"encoding/pem"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
)

func TestPreStopDrainsOnlyANodeThatIsScaledAway(t *testing.T) {
	for name, c := range map[string]struct {
		pod      string
		size     int
		statuses []int // of the first answers
		drains   bool
		err      string
	}{
		"a restart":              {pod: "my-mq-2", size: 3},
		"a scale-down":           {pod: "my-mq-3", size: 3, drains: true, err: "stay on its volume"},
		"a scale-down to zero":   {pod: "my-mq-2"},
		"an uninstall":           {pod: "my-mq-3", size: 3, statuses: []int{404}},
		"an API that fails once": {pod: "my-mq-10", size: 3, statuses: []int{503}, drains: true, err: "stay on its volume"},
		"a missing right":        {pod: "my-mq-3", size: 3, statuses: []int{403}, err: "403 Forbidden"},
		"a pod of a Deployment":  {pod: "my-mq-x7k2p", err: "POD_NAME"},
		"no pod":                 {err: "POD_NAME"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var requests atomic.Int64
			api := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.URL.Path != "/apis/apps/v1/namespaces/shop/statefulsets/my-mq/scale" || r.Header.Get("Authorization") != "Bearer secret" ||
					r.Header.Get("Accept") != "application/json" {
					t.Errorf("got a request for %s with %v", r.URL, r.Header)
				}
				if i := int(requests.Add(1)) - 1; i < len(c.statuses) {
					w.WriteHeader(c.statuses[i])
				}
				fmt.Fprintf(w, `{"spec":{"replicas":%d},"status":{"replicas":20}}`, c.size)
			}))
			defer api.Close()
			drained := false
			hook := &preStop{accountDir: t.TempDir(), drain: func() error { drained = true; return nil }}
			ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: api.Certificate().Raw})
			for file, content := range map[string]string{"namespace": "shop", "token": "secret\n", "ca.crt": string(ca)} {
				if err := os.WriteFile(filepath.Join(hook.accountDir, file), []byte(content), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			host, port, _ := net.SplitHostPort(api.Listener.Addr().String())
			env := []string{"POD_NAME=" + c.pod, "KUBERNETES_SERVICE_HOST=" + host, "KUBERNETES_SERVICE_PORT=" + port}
			err := hook.run(t.Context(), nil, cli.Stdio{Out: io.Discard, Environ: env})
			if drained != c.drains || (err == nil) != (c.err == "") || !strings.Contains(fmt.Sprint(err), c.err) {
				t.Errorf("got drained %v and error %v, want %v and %q", drained, err, c.drains, c.err)
			}
		})
	}
}
