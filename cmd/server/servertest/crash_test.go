package servertest_test

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/cmd/server/servertest"
)

func meshFile(t *testing.T, text string) string {
	path := filepath.Join(t.TempDir(), "mesh.toml")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestACrashOfASingleNodeLosesOnlyMemoryTopics(t *testing.T) {
	n := servertest.Start(t)
	n.Apply(meshFile(t, "[policy.orders]\nreplicas = 3\n[policy.clicks]\ndurability = 'memory'\n"+
		"[topic.orders]\nchannels = ['c']\n[topic.clicks]\nchannels = ['c']\n[topic.mails]\nchannels = ['c']\n"))
	survives := map[string]bool{"orders": true, "mails": true, "clicks": false}
	for topic := range survives {
		if status, answer := ask(t, "POST", n.HTTP, "/pub?topic="+topic, "x"); status != http.StatusOK {
			t.Fatal(answer)
		}
	}
	n.Crash()
	n.Restart()
	for topic, want := range survives {
		if _, stats := ask(t, "GET", n.HTTP, "/stats?format=json&topic="+topic, ""); strings.Contains(stats, `"depth":1`) != want {
			t.Errorf("the message of %s should survive: %v, but: %s", topic, want, stats)
		}
	}
}

// fatalRecorder keeps a fatal error instead of ending the test.
type fatalRecorder struct {
	*testing.T
	fatal string
}

func (r *fatalRecorder) Fatalf(format string, args ...any) { r.fatal = fmt.Sprintf(format, args...) }

func TestABadMeshFileFailsTheTest(t *testing.T) {
	r := &fatalRecorder{T: t}
	n := servertest.Start(r)
	for _, text := range []string{"", "[policy.orders]\nreplicas = 4\n", "[topic.'no spaces']\n"} {
		r.fatal = ""
		if n.Apply(meshFile(t, text)); !strings.Contains(r.fatal, "mesh.toml") {
			t.Errorf("%q: got the error %q", text, r.fatal)
		}
	}
}
