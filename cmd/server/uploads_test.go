package server

import (
	"encoding/binary"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"

	"github.com/nsqmesh/nsqmesh/internal/nodehttp"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
	"github.com/nsqmesh/nsqmesh/node"
)

func TestUploadsWaitAtEveryPort(t *testing.T) {
	t.Parallel()
	n := startNode(t, func(o *Options) { o.MemoryLimit = 1 << 20 })
	a, body := n.Addresses(), strings.Repeat("x", 300_000)
	useUp := func(allowance *node.Uploads) *node.Upload {
		u := allowance.Begin(1<<30, nil)
		u.MayRead(1 << 30)
		noError(t, u.Wait(t.Context()))
		t.Cleanup(u.End)
		return u
	}
	wantWaiting := func(count int) {
		testkit.Wait(t, fmt.Sprint(count, " waiting uploads"), func() bool {
			return strings.Contains(wantAnswer(t, "", "GET", a.HTTP+"/metrics", 200), fmt.Sprintf("\nnsqmesh_uploads_waiting %d\n", count))
		})
	}
	var clients sync.WaitGroup
	post := func(address, path string) {
		c := dialPort(t, address)
		clients.Go(func() {
			request := fmt.Sprintf("POST %s?topic=t HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n%s", path, len(body), body)
			if status := statusOver(c, request); status != http.StatusOK {
				t.Errorf("%s%s answers %d", address, path, status)
			}
		})
	}
	ofClients, ofAdmin := useUp(n.node.Uploads), useUp(n.node.AdminUploads)
	post(a.HTTP, "/pub")
	post(a.HTTP, "/mpub")
	for _, address := range []string{a.HTTP, a.LookupHTTP, a.AdminHTTP} {
		post(address, nodehttp.NsqdPath+nodehttp.Self+"/pub")
	}
	tcp := dialPort(t, a.TCP)
	clients.Go(func() {
		_, _ = fmt.Fprintf(tcp, "  V2PUB t\n%s%s", binary.BigEndian.AppendUint32(nil, uint32(len(body))), body)
	})
	wantWaiting(6)
	mustPost(t, "", a.HTTP+"/pub?topic=t", "small")

	// Another node's admin API may wait for the publishes, so they must not wait for this node's.
	ofClients.End()
	wantWaiting(3)
	ofAdmin.End()
	clients.Wait()
}
