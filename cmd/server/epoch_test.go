package server

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// setReplace gives the topic jobs a channel and the setting replace, and returns when all nodes have that.
func setReplace(t *testing.T, nodes ...testNode) {
	t.Helper()
	mustPost(t, "", nodes[0].Addresses().LookupHTTP+"/channel/create?topic=jobs&channel=c", "")
	mustPost(t, "", nodes[0].Addresses().HTTP+"/policy/set?pattern=jobs", `{"replace":"/id"}`)
	for _, n := range nodes {
		awaitWords(t, "", n.Addresses().HTTP+"/policy", "replace")
	}
}

func TestTryThatWasGivenUpCannotUndoALaterCall(t *testing.T) {
	t.Parallel()
	a, b := startWith(t, nil, func(*Options) {})
	setReplace(t, a, b)
	const publish, batch, cancel = "/pub?topic=jobs&defer=600000", "/mpub?topic=jobs", "/cancel?topic=jobs&id=7"
	want := func(n testNode, target string, wantStatus int, words string) {
		t.Helper()
		if status, text := call(t, "", "POST", n.Addresses().HTTP+target, `{"id":7}`); status != wantStatus || !strings.Contains(text, words) {
			t.Errorf("%s: got %d %s, want %d %s", target, status, text, wantStatus, words)
		}
	}
	// One of the two nodes is the home, so each kind of late try is both stored and forwarded once.
	for producer, nodes := range map[string][2]testNode{"a": {a, b}, "b": {b, a}} {
		stalled, other := nodes[0], nodes[1]
		epoch := "&producer_epoch=" + producer
		want(other, cancel+epoch+".1", http.StatusOK, "unknown")
		want(stalled, publish+epoch+".0", http.StatusConflict, "GIVEN_UP")
		want(stalled, batch+epoch+".0", http.StatusConflict, "GIVEN_UP")
		want(other, cancel, http.StatusOK, "unknown")

		want(other, publish+epoch+".2", http.StatusOK, "OK")
		want(stalled, cancel+epoch+".1", http.StatusConflict, "GIVEN_UP")
		want(stalled, cancel+"&producer_epoch=c.0", http.StatusOK, "cancelled")
		want(stalled, "/pub?topic=plain"+epoch+".0", http.StatusOK, "OK")
	}
}

func TestCancelWhoseClientHasHungUpCountsOnlyWithoutAnEpoch(t *testing.T) {
	t.Parallel()
	n := startNode(t, nil)
	setReplace(t, n)
	mustPost(t, "", n.Addresses().HTTP+"/pub?topic=jobs&defer=600000", `{"id":7}`)
	cancel := func(ctx context.Context, epoch, want string) {
		t.Helper()
		w := httptest.NewRecorder()
		n.nsqdAPI.ServeHTTP(w, httptest.NewRequestWithContext(ctx, "POST", "/cancel?topic=jobs&id=7"+epoch, nil))
		if !strings.Contains(w.Body.String(), want) {
			t.Errorf("with %q: got %d %s, want %s", epoch, w.Code, w.Body, want)
		}
	}
	ended, hangUp := context.WithCancel(t.Context())
	hangUp()
	cancel(ended, "&producer_epoch=a.0", "GIVEN_UP")
	cancel(context.WithValue(t.Context(), socketKey{}, socketAtItsEnd(t)), "", `"cancelled"`)
}

// socketAtItsEnd returns a connection whose other end has closed it.
func socketAtItsEnd(t *testing.T) net.Conn {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	noError(t, err)
	defer l.Close()
	conn, err := net.Dial("tcp", l.Addr().String())
	noError(t, err)
	t.Cleanup(func() { conn.Close() })
	other, err := l.Accept()
	noError(t, err)
	other.Close()
	_, err = io.ReadAll(conn)
	noError(t, err)
	return conn
}
