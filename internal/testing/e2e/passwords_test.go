package e2e

import (
	"fmt"
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

func TestANodeKeepsNoPasswordOfAnError(t *testing.T) {
	t.Parallel()
	const secret, failure = "hunter2", "connect to postgres://app:hunter2@db.internal/shop"
	node := startNode(t, t.TempDir())
	post(t, node.lookupd("/policy/change?pattern=by*"), `{"dead-letter-topic":"failed"}`)
	for _, topic := range []string{"by-argument", "by-trace", "by-tcp"} {
		post(t, node.nsqd("/pub?topic="+topic), "job")
	}
	post(t, node.nsqd("/reject?error="+url.QueryEscape(failure)+"&receipt="+receiveOne(t, node, "by-argument")), "")
	post(t, node.nsqd("/reject?body=trace&receipt="+receiveOne(t, node, "by-trace")), "Traceback\n"+failure)
	conn := subscribeRaw(t, node, "by-tcp", "c")
	fmt.Fprintf(conn, "REQ %s 0 reject Traceback\\n%s\n", readID(t, conn), failure)
	request(http.MethodGet, node.nsqd("/fail?error="+url.QueryEscape(failure)), nil) // the wrong method is logged

	shown := []string{"/channel/errors?channel=c&topic=by-argument", "/channel/traces?channel=c&topic=by-trace", "/channel/traces?channel=c&topic=by-tcp"}
	for _, path := range shown {
		testkit.Wait(t, path, func() bool { return strings.Contains(get(t, node.nsqd(path)), "postgres://app:xxxxx@db.internal/shop") })
	}
	node.stop()
	if log := node.Log.String(); strings.Contains(log, secret) || !strings.Contains(log, "/fail") {
		t.Errorf("got the log %s", log)
	}
	_ = filepath.WalkDir(node.dir, func(path string, _ fs.DirEntry, _ error) error {
		if content, _ := os.ReadFile(path); strings.Contains(string(content), secret) {
			t.Errorf("%s has the password", path)
		}
		return nil
	})
}
