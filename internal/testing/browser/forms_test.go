package browser

import (
	"context"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

func testReloadKeepsANewToken(t *testing.T, b *browser) {
	file := filepath.Join(t.TempDir(), "users")
	addUser(t, file, "adam", "secret of adam", "admin")
	addUser(t, file, "vera", "secret of vera", "viewer")
	node := startNode(t, "--auth-file="+file, "--gossip-address=", "--cluster-address=")
	page := b.open("http://"+node.addr.AdminHTTP, 375, 700)
	page.logIn("adam", "secret of adam")
	page.visit("/users?verb=replace&name=vera")
	page.fill("login", "token")
	page.press("Replace the login")
	page.checkAccessibility()
	token := page.text("main pre")

	page.run(chromedp.Reload())
	if text := page.text("main"); !strings.Contains(text, "was sent again") || !strings.Contains(text, token) {
		t.Errorf("after a reload the page says: %s", text)
	}
	req, _ := http.NewRequest(http.MethodGet, page.base+"/api/v1/topics", nil)
	req.Header.Set("Authorization", "Bearer "+token)
	resp, err := (&http.Client{Timeout: patience}).Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		t.Errorf("the token %q gets %s", token, resp.Status)
	}
}

func testPublishFormKeepsLineBreaks(t *testing.T, b *browser) {
	node := startNode(t)
	page := b.open("http://"+node.addr.AdminHTTP, 1280, 900)
	page.visit("/actions/publish?topic=poems")
	page.fill("body", "\none\ntwo\n", "defer", "soon")
	page.press("Publish") // the form comes back, with its body
	page.fill("defer", "")
	page.press("Publish")
	page.done("published")
	if found := get(t, node.nsqd("/messages/find?topic=poems")); !strings.Contains(found, `"\none\ntwo\n"`) {
		t.Errorf("the topic has %s", found)
	}
}

// The second click comes while the answer to the first is on its way, so the browser never sees that.
func testSecondClickOverASlowLinkPublishesOnce(t *testing.T, b *browser) {
	node := startNode(t)
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: node.addr.AdminHTTP})
	var posts atomic.Int64
	published := make(chan struct{})
	link := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		switch {
		case req.URL.Path == "/published":
			select {
			case <-published:
			case <-t.Context().Done():
			}
		case req.Method == http.MethodPost && posts.Add(1) == 1:
			proxy.ServeHTTP(httptest.NewRecorder(), req)
			close(published)
			<-t.Context().Done()
		default:
			proxy.ServeHTTP(w, req)
		}
	}))
	t.Cleanup(link.Close)
	page := b.open(link.URL, 375, 700)
	page.visit("/actions/publish?topic=orders")
	page.fill("body", "one")
	page.evaluate(`{ const b = document.querySelector("main button"); fetch("/published").then(() => b.click()); setTimeout(() => b.click()) } ""`)
	testkit.WaitWithin(t, patience, "the page with the result", func() bool {
		ctx, cancel := context.WithTimeout(page.ctx, patience)
		defer cancel()
		const isThere = `document.readyState === "complete" && location.search.includes("done=")`
		there, _ := chromedp.Run(ctx, chromedp.Evaluate[bool](isThere)) // it fails while the page changes
		return there
	})
	page.done("published")
	page.done("sent again")
	page.checkAccessibility()
	page.run(chromedp.Reload())
	page.done("published")
	if got := node.topic("orders").MessageCount; got != 1 || posts.Load() != 2 {
		t.Errorf("%d requests have published %d messages, want 2 and 1", posts.Load(), got)
	}
}

func testRefusedPublishComesBack(t *testing.T, b *browser) {
	node := startNode(t)
	post(t, node.nsqd("/policy/change?pattern=jobs"), `{"unique": "/id", "max-defer": "1h"}`)
	page := b.open("http://"+node.addr.AdminHTTP, 375, 700)
	const form, body = "/actions/publish?topic=jobs", `{"id":1}`
	page.visit(form)
	page.fill("body", body)
	for delay, cause := range map[string]string{"1 huor": "must be a duration", "2h": "max-defer"} {
		page.fill("defer", delay)
		page.press("Publish")
		page.checkAccessibility()
		typed := page.value(`[...document.querySelectorAll("[name=body], [name=defer]")].map(e => e.value)`)
		if problem := page.text(".notice.bad"); !strings.Contains(problem, cause) || typed != body+","+delay {
			t.Errorf("after the delay %s the form says %q, and has %s", delay, problem, typed)
		}
	}
	page.fill("defer", "")
	page.press("Publish")
	page.done("published")

	page.visit(form)
	page.fill("body", body)
	page.press("Publish")
	if notice := page.text("[data-key=result].warn"); !strings.Contains(notice, "left out as a duplicate") {
		t.Errorf("after a duplicate the page says: %s", page.text("main"))
	}
}
