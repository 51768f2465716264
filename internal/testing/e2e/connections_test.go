package e2e

import (
	"encoding/binary"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

func TestAUserKeepsToHerConnections(t *testing.T) {
	t.Parallel()
	users := filepath.Join(t.TempDir(), "users")
	add := func(args ...string) string {
		status, token, errOut := nsqmesh("", append([]string{"user", "create", "--token", "--file=" + users, "--publish=*"}, args...)...)
		if status != 0 {
			t.Fatal(errOut)
		}
		return strings.TrimSpace(token)
	}
	leaky, other := add("leaky", "--max-connections=2"), add("other")
	n := startNode(t, t.TempDir(), "--auth-file="+users, "--auth-clients")
	logIn := func(token string) (*testkit.Client, bool) {
		c := testkit.Dial(t, n.addr.TCP)
		c.Send("AUTH\n", string(binary.BigEndian.AppendUint32(nil, uint32(len(token)))), token)
		return c, strings.Contains(c.Answer(), "identity")
	}
	publish := func(by *http.Transport) int {
		req, _ := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+n.addr.HTTP+"/pub?topic=t", strings.NewReader("x"))
		req.Header.Set("Authorization", "Bearer "+leaky)
		answer, err := by.RoundTrip(req)
		if err != nil {
			t.Fatal(err)
		}
		defer answer.Body.Close()
		_, _ = io.Copy(io.Discard, answer.Body)
		return answer.StatusCode
	}

	first, ok := logIn(leaky)
	second, third := new(http.Transport), new(http.Transport)
	if !ok || publish(second) != http.StatusOK {
		t.Fatal("a connection within the limit is refused")
	}
	if _, ok := logIn(leaky); ok || publish(third) != http.StatusTooManyRequests {
		t.Error("a third connection is not refused")
	}
	if _, ok := logIn(other); !ok {
		t.Error("another user is refused")
	}
	first.Close()
	second.CloseIdleConnections()
	for range 2 {
		testkit.Wait(t, "a closed connection to make room", func() bool {
			_, ok := logIn(leaky)
			return ok
		})
	}
}
