package browser

import (
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"regexp"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// hurry makes the timers of the present page run ten times as fast.
func (p *tab) hurry() {
	p.t.Helper()
	p.evaluate(`{ const usual = setTimeout; window.setTimeout = (f, ms) => usual(f, ms / 10) } ""`)
}

// shows waits, without a reload, until the text of an element matches a pattern.
func (p *tab) shows(selector, pattern string) {
	p.t.Helper()
	wanted := regexp.MustCompile(pattern)
	testkit.Wait(p.t, selector+" to match "+pattern, func() bool { return wanted.MatchString(p.text(selector)) })
}

// startTurnstile returns a proxy for a node's pages, at which each request of a script hangs until pass lets one through.
func startTurnstile(t *testing.T, node *process) (address string, pass func()) {
	turns := make(chan struct{}, 1)
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: node.addr.AdminHTTP})
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		if req.Header.Get("Sec-Fetch-Dest") == "empty" {
			select {
			case <-turns:
			case <-t.Context().Done():
				return
			}
		}
		proxy.ServeHTTP(w, req)
	}))
	t.Cleanup(server.Close)
	return server.URL, func() { turns <- struct{}{} }
}

func testPageSaysWhenItIsNotLive(t *testing.T, b *browser) {
	const alert = "body > [role=alert]:not([hidden])"
	node := startNode(t, "--node-name=anna")
	post(t, node.nsqd("/pub?topic=jobs"), "invoice")
	post(t, node.nsqd("/channel/create?topic=jobs&channel=c"), "")
	node.awaitChannel("jobs", "c")
	address, pass := startTurnstile(t, node)

	t.Log("the node hangs")
	page := b.open(address, 375, 400)
	page.visit("/topics/jobs")
	page.hurry()
	page.shows(alert, `^Not live: anna does not answer\. These figures are \d+ (s|min) old\.$`)
	if inView := page.value(`(scrollTo(0, 1e6), scrollY > 0 && !!document.elementFromPoint(9, 9).closest("[role=alert]"))`); inView != "true" {
		t.Error("the alert has scrolled out of view")
	}
	first := page.text(alert)
	testkit.Wait(t, "the age to grow", func() bool { return page.text(alert) != first })

	t.Log("the late answer is still shown, and ends the alert")
	page.value(`document.querySelector("h1").textContent = "outdated"`)
	page.value(`window.setTimeout = () => {}`) // no further request must raise the alert again
	pass()
	page.shows("h1", "jobs")
	page.shows(alert, "^$")
	page.checkNoErrors()

	t.Log("the page's subject goes, and then its node")
	page = b.open("http://"+node.addr.AdminHTTP, 1280, 900)
	page.visit("/topics/jobs")
	page.hurry()
	post(t, node.lookupd("/topic/delete?topic=jobs"), "")
	page.shows(alert, "no longer exists")
	page.visit("/messages") // it never updates
	node.Kill()
	page.shows(alert, `^Not live: anna does not answer\. This page is \d+`)
}

func testUpdatesKeepTheFocusOnItsItem(t *testing.T, b *browser) {
	anna := startNode(t)
	bert := startNode(t, "--gossip-seed="+anna.addr.Gossip)
	publish := func(topic string, count int) { post(t, anna.nsqd("/mpub?topic="+topic), strings.Repeat("m\n", count)) }
	publish("apples", 3)
	publish("pears", 2)
	publish("plums", 1)
	page := b.open("http://"+anna.addr.AdminHTTP, 375, 700)
	testkit.Wait(t, "a mesh of two", func() bool { return anna.countListed("/nodes") == 2 })
	page.says("/topics?sort=depth", "plums")
	page.hurry()
	page.value(`(window.chosen = document.querySelector('a[href="/topics/pears"]')).focus()`)
	keepsFocus := func(selector, pattern string) {
		t.Helper()
		page.shows(selector, pattern)
		if got := page.value(`document.activeElement === chosen && chosen.pathname`); got != "/topics/pears" {
			t.Fatalf("after %q the focus is on %s", pattern, got)
		}
	}
	publish("pears", 5)
	keepsFocus("tbody", "(?s)^pears.*apples.*plums")
	publish("figs", 20)
	publish("plums", 10)
	keepsFocus("tbody", "(?s)^figs.*plums.*pears.*apples")
	bert.Kill()
	keepsFocus("main > .notice", "does not answer")

	post(t, anna.nsqd("/topic/delete?topic=pears&scope=mesh"), "")
	testkit.Wait(t, "the row to go", func() bool { return !strings.Contains(page.text("tbody"), "pears") })
	if other := page.text("a:focus"); other != "" {
		t.Errorf("the focus has passed to %s", other)
	}
	page.checkNoErrors()
}
