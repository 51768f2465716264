package browser

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// These tests use the admin pages of a busy mesh in a browser.

// everyPage is every kind of page of the shop.
var everyPage = []string{
	"/", "/channels", "/events", "/search?q=or", "/actions/publish?topic=orders", "/actions/create-topic", "/actions/drain?node=bert",
	"/actions/move-waiting?topic=reports&channel=archive", "/topics", "/topics?sort=depth&q=o", "/topics/orders", "/topics/orders?span=day", "/topics/orders/shipping", "/nodes", "/nodes/anna",
	"/nodes/bert/drain", "/risk", "/disk", "/consumers", "/policies", "/actions/set-policy?pattern=ord*", "/mesh", "/lookup?topic=orders", "/counter", "/audit", "/messages?state=dead", "/messages?topic=reports&channel=archive",
	"/actions/delete-topic?topic=orders", "/actions/tombstone?topic=orders&node=bert", "/actions/move?topic=orders&channel=billing&node=anna",
}

func TestPagesInABrowser(t *testing.T) {
	t.Parallel()
	b := startBrowser(t)
	s := startShop(t)
	page := b.open("http://"+s.nodes[0].addr.AdminHTTP, 1280, 900)
	testkit.Wait(t, "messages in all channels", func() bool { return s.nodes[1].channel("reports", "archive").Depth > 3 })

	t.Run("each logs no error, fits the window, and loads nothing from other origins", func(t *testing.T) {
		page.t = t
		for _, path := range everyPage {
			page.visit(path)
			page.checkAccessibility()
			page.checkNoErrors()
		}
	})
	t.Run("each fits a phone, light or dark", func(t *testing.T) {
		page.t = t
		page.useDarkPhone()
		for _, path := range []string{"/topics", "/topics/orders", "/nodes/anna", "/risk", "/disk", "/mesh", "/messages?topic=reports&channel=archive"} {
			page.visit(path)
			page.checkAccessibility()
			page.checkNoErrors()
		}
		page.resize(1280, 900)
	})
	t.Run("numbers update without a reload", func(t *testing.T) {
		page.t = t
		page.visit("/topics/orders")
		page.value("window.here = 'the same page'")
		const messages = "tfoot td:nth-child(7)"
		before := page.text(messages)
		testkit.Wait(t, "another number of messages", func() bool { return page.text(messages) != before })
		if page.value("window.here") != "the same page" {
			t.Error("the page was reloaded")
		}
		testkit.Wait(t, "a curve", func() bool {
			return page.value(`document.querySelectorAll("svg.spark path").length > 0`) == "true"
		})
		page.checkNoErrors()
	})
	t.Run("a new topic is shown without reloading", func(t *testing.T) {
		page.t = t
		page.visit("/topics")
		post(t, s.nodes[2].nsqd("/topic/create?topic=novelties"), "")
		testkit.Wait(t, "the new topic on the page", func() bool { return strings.Contains(page.text("main"), "novelties") })
		page.checkNoErrors()
	})
	t.Run("actions do what they say", func(t *testing.T) {
		page.t = t
		testActions(t, page, s)
	})
	t.Run("tasks of several steps", func(t *testing.T) {
		page.t = t
		testTasks(t, page, s)
	})
	t.Run("a dead node is reported by name", func(t *testing.T) {
		page.t = t
		s.nodes[2].Kill()
		testkit.Wait(t, "an alert", func() bool {
			page.visit("/")
			return strings.Contains(page.text(".alerts"), "carl")
		})
		testkit.Wait(t, "the page of a topic to say what is missing", func() bool {
			page.visit("/topics/orders")
			return strings.Contains(page.text("main .notice.warn"), "carl")
		})
		page.checkNoErrors()
	})
}

// TestPagesTellTheTruth runs short tests, each with nodes of its own. They share a browser, which is slow to start.
func TestPagesTellTheTruth(t *testing.T) {
	t.Parallel()
	b := startBrowser(t)
	run := func(name string, test func(*testing.T, *browser)) {
		t.Run(name, func(t *testing.T) { test(t, &browser{t, b.ctx}) })
	}
	run("a page says when it is not live", testPageSaysWhenItIsNotLive)
	run("updates keep the focus on its item", testUpdatesKeepTheFocusOnItsItem)
	run("a reload keeps a new token", testReloadKeepsANewToken)
	run("the publish form keeps line breaks", testPublishFormKeepsLineBreaks)
	run("a second click over a slow link publishes once", testSecondClickOverASlowLinkPublishesOnce)
	run("a refused publish comes back", testRefusedPublishComesBack)
	run("a hung worker is no reason for more", testHungWorkerIsNoReasonForMore)
	run("actions succeed beside a dead node", testActionsSucceedBesideADeadNode)
}

// TestPagesAreAccessible runs axe on every page in the light theme, and on one in the dark.
func TestPagesAreAccessible(t *testing.T) {
	t.Parallel()
	checker := installAxe(t)
	b := startBrowser(t)
	s := startShop(t)
	page := b.open("http://"+s.nodes[0].addr.AdminHTTP, 1280, 900)
	testkit.Wait(t, "messages in all channels", func() bool { return s.nodes[1].channel("reports", "archive").Depth > 3 })
	for _, path := range everyPage {
		page.visit(path)
		page.checkWithAxe(checker)
	}
	page.useDarkPhone()
	page.checkWithAxe(checker)
}

// useDarkPhone resizes the window to a phone's and switches to the dark theme.
func (p *tab) useDarkPhone() {
	p.t.Helper()
	p.resize(375, 700)
	p.visit("/")
	p.click(`button[name=theme]`)
	if theme := p.value("document.documentElement.dataset.theme"); theme != "dark" {
		p.t.Errorf("the theme is %q after switching, want dark", theme)
	}
}

// testActions takes each action that the pages offer, as a user would, and asks the nodes whether it was done.
func testActions(t *testing.T, page *tab, s *shop) {
	s.stop()
	reports := func() api.Topic { return s.nodes[1].topic("reports") }
	archive := func() api.Channel { return s.nodes[1].channel("reports", "archive") }
	confirm := func(path, verb, button string, cond func() bool) {
		t.Helper()
		page.awaitOffer(path, verb)
		page.press(verb)
		page.press(button)
		if done := page.text(".notice.good"); done == "" {
			t.Errorf("%s: not done: %s", verb, page.text("main"))
		}
		testkit.Wait(t, "the effect of "+verb, cond)
	}
	confirm("/topics/reports/archive", "Pause", "Pause the channel", func() bool { return archive().Paused })
	confirm("/topics/reports/archive", "Unpause", "Unpause the channel", func() bool { return !archive().Paused })
	confirm("/topics/reports", "Pause", "Pause the topic", func() bool { return reports().Paused })

	before := reports().MessageCount
	page.visit("/topics/reports")
	page.press("Publish")
	page.run(chromedp.SendKeys(chromedp.CSS("main textarea"), `{"by":"hand"}`))
	page.value(`document.querySelector("main select").value = "bert"`)
	page.press("Publish")
	testkit.Wait(t, "the message that was published", func() bool { return reports().MessageCount == before+1 })
	page.visit("/messages?topic=reports&text=hand")
	if shown := page.text("main pre"); !strings.Contains(shown, `"by": "hand"`) {
		t.Errorf("the message that waits in the paused topic reads %q", shown)
	}
	confirm("/topics/reports", "Empty", "Empty the topic", func() bool { return reports().Depth == 0 })
	confirm("/topics/reports", "Unpause", "Unpause the topic", func() bool { return !reports().Paused })
	confirm("/topics/reports/archive", "Empty", "Empty the channel", func() bool { return archive().Depth == 0 })
	confirm("/topics/reports", "Tombstone", "Tombstone", func() bool { return s.nodes[0].countListed("/lookup?topic=reports") == 0 })
	confirm("/topics/reports", "Remove the tombstone", "Remove the tombstone", func() bool { return s.nodes[0].countListed("/lookup?topic=reports") == 1 })
	consumers := func() (addresses []string) {
		for _, n := range s.nodes {
			for _, c := range n.channel("orders", "billing").Clients {
				addresses = append(addresses, c.RemoteAddress)
			}
		}
		return addresses
	}
	for _, n := range s.nodes {
		testkit.Wait(t, "a consumer on each node", func() bool { return len(n.channel("orders", "billing").Clients) == 1 })
	}
	connected := consumers()
	confirm("/topics/orders/billing", "Disconnect", "Disconnect", func() bool { // the consumer may be back, from another port
		now := consumers()
		return slices.ContainsFunc(connected, func(address string) bool { return !slices.Contains(now, address) })
	})
	confirm("/topics/reports/archive", "Delete", "Delete the channel archive", func() bool { return len(reports().Channels) == 0 })
	confirm("/topics/reports", "Delete", "Delete the topic reports", func() bool { return reports().Name == "" })
	page.visit("/topics")
	page.press("Create a topic or channel")
	page.run(chromedp.SendKeys(chromedp.CSS("main input[name=topic]"), "returns"), chromedp.SendKeys(chromedp.CSS("main input[name=channel]"), "clerk"))
	page.press("Create")
	testkit.Wait(t, "the topic that was created", func() bool { return strings.Contains(get(t, s.nodes[0].lookupd("/topics")), `"returns"`) })
	page.visit("/policies")
	page.press("Set a policy")
	page.run(chromedp.SendKeys(chromedp.CSS("main input[name=pattern]"), "ret*"), chromedp.SendKeys(chromedp.CSS(`input[name="set.max-depth"]`), "7x"))
	page.press("Set the policy")
	if wrong, kept := page.text(".notice.bad"), page.value(`document.querySelector('input[name="set.max-depth"]').value`); !strings.Contains(wrong, "max-depth") || kept != "7x" {
		t.Errorf("a wrong value: %q, and the field has %q", wrong, kept)
	}
	page.value(`document.querySelector('input[name="set.max-depth"]').value = "7"`)
	page.press("Set the policy")
	testkit.Wait(t, "the policy on another node", func() bool { return strings.Contains(get(t, s.nodes[1].lookupd("/policy")), `"ret*"`) })
	page.says("/topics/returns", "ret*")
	confirm("/policies", "Remove", "Remove the policy", func() bool { return !strings.Contains(get(t, s.nodes[1].lookupd("/policy")), `"ret*"`) })
	page.visit("/audit")
	for _, want := range []string{"Pause channel", "Publish", "Empty topic", "Tombstone", "Disconnect", "Delete topic", "Create channel", "Change policy", "Delete policy"} {
		if !strings.Contains(page.text("main"), want) {
			t.Errorf("the audit log does not have %q", want)
		}
	}
	page.checkNoErrors()
}

func TestLoginAndRolesInABrowser(t *testing.T) {
	t.Parallel()
	b := startBrowser(t)
	file := filepath.Join(t.TempDir(), "users")
	addUser(t, file, "vera", "secret of vera", "viewer")
	addUser(t, file, "adam", "secret of adam", "admin")
	node := startNode(t, "--auth-file="+file, "--gossip-address=", "--cluster-address=")
	post(t, node.nsqd("/topic/create?topic=orders"), "")
	page := b.open("http://"+node.addr.AdminHTTP, 1280, 900)
	page.logIn("vera", "wrong")
	if text := page.text(".notice.bad"); text == "" {
		t.Errorf("got no error notice for a wrong password: %s", page.text("main"))
	}
	page.logIn("vera", "secret of vera")
	if page.path() != "/topics/orders" {
		t.Errorf("after logging in the browser is at %s, want /topics/orders", page.path())
	}
	if page.text(".bar") != "" || page.text("#publish") != "" {
		t.Errorf("a viewer is offered actions: %s %s", page.text(".bar"), page.text("#publish"))
	}
	page.visit("/actions/delete-topic?topic=orders")
	if text := page.text("main"); !strings.Contains(text, "vera has the role viewer") {
		t.Errorf("got %q, want a notice that a viewer may not delete", text)
	}
	page.mu.Lock()
	page.problems = nil // the 403 was expected
	page.mu.Unlock()
	page.click(`form[action="/logout"] button`)
	page.logIn("adam", "secret of adam")
	page.press("Delete")
	page.press("Delete the topic orders")
	testkit.Wait(t, "the topic to go", func() bool { return node.topic("orders").Name == "" })
	page.visit("/audit")
	if text := page.text("main"); !strings.Contains(text, "adam") || !strings.Contains(text, "Delete topic") {
		t.Errorf("the audit log does not say who deleted the topic: %s", text)
	}
	page.checkNoErrors()
}

// testTasks carries out tasks of several steps, using only the pages.
func testTasks(t *testing.T, page *tab, s *shop) {
	anna, bert := s.nodes[0], s.nodes[1]
	t.Log("move waiting messages to another topic")
	post(t, anna.nsqd("/topic/create?topic=wrong"), "")
	post(t, anna.nsqd("/channel/create?topic=wrong&channel=c"), "")
	post(t, anna.nsqd("/mpub?topic=wrong"), "one\ntwo\nthree")
	anna.awaitChannel("wrong", "c")
	page.awaitOffer("/topics/wrong/c", "View messages")
	page.press("View messages")
	page.press("Move all to topic")
	page.run(chromedp.SendKeys(chromedp.CSS("main input[name=to]"), "right"))
	page.press("Move to topic")
	page.done("moved 3 messages")
	if moved, left := anna.topic("right").MessageCount, anna.channel("wrong", "c").Depth; moved != 3 || left != 0 {
		t.Errorf("got %d moved and %d left, want 3 and 0", moved, left)
	}

	t.Log("see why messages were lost")
	page.visit("/actions/set-policy?pattern=quotes")
	page.run(chromedp.Click(chromedp.CSS(".more > summary")), chromedp.Click(chromedp.CSS(`.more details:has([name="set.message-ttl"]) summary`)))
	page.run(chromedp.SendKeys(chromedp.CSS(`input[name="set.message-ttl"]`), "1ms"))
	page.press("Set the policy")
	post(t, anna.nsqd("/topic/create?topic=quotes"), "")
	post(t, anna.nsqd("/channel/create?topic=quotes&channel=ui"), "")
	post(t, anna.nsqd("/pub?topic=quotes"), "an old price")
	time.Sleep(10 * time.Millisecond)
	s.consume(t, "quotes", "ui", 1, func(*nsq.Message) error { return nil })
	anna.awaitChannel("quotes", "ui")
	page.says("/topics/quotes/ui", "1 expired")

	t.Log("find a message, a consumer and a deleted topic with one search")
	post(t, bert.nsqd("/topic/delete?topic=wrong&scope=mesh"), "")
	testkit.Wait(t, "the pages to miss the topic", func() bool { // or the search leads to its page
		page.visit("/topics?q=wrong")
		return strings.Contains(page.text("main"), "No topic matches")
	})
	for query, want := range map[string]string{"wrong": "Delete topic wrong", "127.0.0.1": "Consumers", "quote": "quotes"} {
		page.says("/search?q="+query, want)
	}
	page.checkNoErrors()
}
