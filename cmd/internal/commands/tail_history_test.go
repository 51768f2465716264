package commands

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

func TestTailFailsOnALineThatItCannotRead(t *testing.T) {
	var address string
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		host, port, _ := net.SplitHostPort(address)
		switch req.URL.Path {
		case "/lookup":
			fmt.Fprintf(w, `{"channels":[],"producers":[{"broadcast_address":%q,"tcp_port":1,"http_port":%s}]}`, host, port)
		case "/messages":
			fmt.Fprintln(w, `{"id":"0123456789abcdef","timestamp":"2026-01-31T08:00:00Z","body":"first"}`)
			fmt.Fprintln(w, `{"id":"0123456789abcdef","timestamp":"yesterday","body":"second"}`)
			fmt.Fprintln(w, `{"id":"0123456789abcdef","timestamp":"2026-01-31T08:00:00Z","body":"third"}`)
		default:
			http.NotFound(w, req)
		}
	}))
	defer node.Close()
	address = node.Listener.Addr().String()
	var out, errOut bytes.Buffer
	status := Tail().Run([]string{"orders", "--from=start", "--until=0s", "--lookupd-http-address=" + address}, cli.Stdio{Out: &out, Err: &errOut})
	if status == cli.ExitOK || !strings.Contains(errOut.String(), "read messages of topic orders") {
		t.Errorf("exit status %d, printed %q and said %q", status, out.String(), errOut.String())
	}
}

func TestInterruptedTailSaysNothing(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var address string
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		host, port, _ := net.SplitHostPort(address)
		switch {
		case req.URL.Path == "/lookup":
			fmt.Fprintf(w, `{"channels":[],"producers":[{"broadcast_address":%q,"tcp_port":1,"http_port":%s}]}`, host, port)
		case req.URL.Path == "/messages" && !req.URL.Query().Has("next"):
			w.Header().Set(api.NextHeader, "start,end")
		case req.URL.Path == "/messages":
			cancel()
			<-req.Context().Done()
		default:
			http.NotFound(w, req)
		}
	}))
	defer node.Close()
	address = node.Listener.Addr().String()
	var out, errOut bytes.Buffer
	status := cli.RunTool(ctx, "tail", tailManual, Tail().Tool,
		[]string{"orders", "--from=start", "--lookupd-http-address=" + address}, cli.Stdio{Out: &out, Err: &errOut})
	if status != cli.ExitOK || errOut.Len() > 0 {
		t.Errorf("exit status %d and said %q", status, errOut.String())
	}
}

func TestReplayNamesAMissingTopic(t *testing.T) {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusNotFound)
		fmt.Fprint(w, `{"message":"TOPIC_NOT_FOUND"}`)
	}))
	defer node.Close()
	var out, errOut bytes.Buffer
	status := Replay().Run([]string{"orders", "--channel=billing", "--from=2h", "--lookupd-http-address=" + node.Listener.Addr().String()},
		cli.Stdio{Out: &out, Err: &errOut})
	if status == cli.ExitOK || !strings.Contains(errOut.String(), "no node has the topic orders") {
		t.Errorf("exit status %d and said %q", status, errOut.String())
	}
}

func TestTailPrintsAMovedMessageOnce(t *testing.T) {
	pages := []string{"bd", "b", "abcde"} // the others were on a node that it had not read yet
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		host, port, _ := net.SplitHostPort(req.Host)
		switch req.URL.Path {
		case "/lookup":
			fmt.Fprintf(w, `{"channels":[],"producers":[{"broadcast_address":%q,"tcp_port":1,"http_port":%s}]}`, host, port)
		case "/messages":
			next := req.URL.Query().Get("next")
			if len(next)+1 < len(pages) {
				w.Header().Set(api.NextHeader, next+"x")
			}
			for _, letter := range pages[len(next)] {
				fmt.Fprintf(w, `{"id":"0123456789abcde%c","timestamp":"2026-01-31T08:00:00Z","body":"%[1]c"}`+"\n", letter)
			}
		default:
			http.NotFound(w, req)
		}
	}))
	defer node.Close()
	var out bytes.Buffer
	Tail().Run([]string{"orders", "--from=start", "--lookupd-http-address=" + node.Listener.Addr().String()}, cli.Stdio{Out: &out, Err: &out})
	if want := "b\nd\na\nc\ne\n"; out.String() != want {
		t.Errorf("printed %q, want %q", out.String(), want)
	}
}

func TestTailPrintsMessagesThatOnlyShareIDAndTime(t *testing.T) {
	var seen seenMessages
	for _, body := range []string{"one", "another"} {
		if !seen.add(&message{ID: "0123456789abcdef", Body: &body}) {
			t.Errorf("%q counts as seen", body)
		}
	}
}
