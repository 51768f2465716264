package browser

import (
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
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
	if text := page.text("main"); !strings.Contains(text, "already sent") || strings.Contains(text, "nsq_") {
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
