package browser

import (
	"encoding/json"
	"fmt"
	"net/url"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// rejectJob publishes a job to a queue, and gives it up with an error. It returns the job's id.
func rejectJob(t *testing.T, node *process, topic, channel, body, text string) string {
	t.Helper()
	queue := url.Values{"topic": {topic}, "channel": {channel}}.Encode()
	post(t, node.nsqd("/pub?"+queue), body)
	var got struct {
		Messages []struct{ ID, Receipt string }
	}
	testkit.Wait(t, "the job", func() bool {
		answer := request(t, "POST", node.nsqd("/receive?wait=1s&"+queue), "")
		return json.Unmarshal([]byte(answer), &got) == nil && len(got.Messages) > 0
	})
	post(t, node.nsqd("/reject?"+url.Values{"receipt": {got.Messages[0].Receipt}, "error": {text}}.Encode()), "")
	return got.Messages[0].ID
}

// phoneChecks finds text that is too small to read, and controls that are off the screen. A table may scroll by itself.
const phoneChecks = `(() => { const wrong = new Set();
	if (document.documentElement.scrollWidth > 375) wrong.add("the page is " + document.documentElement.scrollWidth + " px wide");
	for (const e of document.querySelectorAll("main *")) {
		if (!e.checkVisibility()) continue;
		const hasText = [...e.childNodes].some(n => n.nodeType === Node.TEXT_NODE && n.data.trim());
		if (hasText && parseFloat(getComputedStyle(e).fontSize) < 11) wrong.add("small text: " + e.outerHTML.slice(0, 80));
		if (e.matches("button, .button") && !e.closest(".scroll") && e.getBoundingClientRect().right > 375) wrong.add("off the screen: " + e.textContent);
	}
	return [...wrong].join("; ") })()`

// fitsPhone is says for the present page of a tab that is 375 px wide.
func (p *tab) fitsPhone(words ...string) {
	p.t.Helper()
	p.says(p.path(), words...)
	if found := p.value(phoneChecks); found != "" {
		p.t.Errorf("%s: %s", p.location(), found)
	}
}

func TestOnAPhoneLettersAreChosenByChannelAndError(t *testing.T) {
	t.Parallel()
	b, node := startBrowser(t), startNode(t)
	page := b.open("http://"+node.addr.AdminHTTP, 375, 700)
	post(t, node.nsqd("/policy/set?pattern=orders"), `{"retain":"1h"}`)
	var id string
	for i := range 7 {
		id = rejectJob(t, node, "orders", "billing", fmt.Sprintf(`{"task":"invoice","args":[%d]}`, i), fmt.Sprintf("order 100%d: the bank refuses", i))
	}
	for _, name := range []string{"Ada", "Farid"} {
		rejectJob(t, node, "orders", "billing", `{"task":"remind","args":["`+name+`"]}`, "unknown customer "+name)
	}
	rejectJob(t, node, "news", "mail", "of another team", "unknown customer Eve")

	t.Log("a channel's letters stay apart from those of others")
	page.says("/topics/orders/billing", "Dead letters 9")
	page.says("/messages?state=dead&filter=channel:billing", "Dead letters 9", "9 messages")
	page.press("orders/billing")
	page.fitsPhone("9 messages", `invoice {"args":[0]}`)
	page.press("Drop")
	page.fitsPhone("Drop 1 message", `invoice {"args":[`)
	page.visit("/messages?id=" + id)
	page.fitsPhone("2 messages", "Task invoice")
	if n := strings.Count(page.value(`document.querySelector("main").innerText`), "the bank refuses"); n != 1 {
		t.Errorf("the page of a dead job has its error %d times", n)
	}

	t.Log("a part of an error chooses several rows")
	page.visit("/dead-letters?topic=orders&channel=billing")
	page.fill("error", "Unknown customer")
	page.press("Search")
	page.fitsPhone("2 dead letters")
	page.press("Drop all that match")
	page.fitsPhone("Drop 2 dead letters?", "customer Ada", "customer Farid")
	page.press("Drop")
	page.done("Dropped 2 dead letters")

	t.Log("errors that differ in an id make a short question")
	page.says("/dead-letters?topic=orders", "7 dead letters")
	page.press("Send back")
	page.fitsPhone("Send back 7 dead letters?", "1000, 1001")
	if text := page.text("main"); strings.Count(text, "the bank refuses") != 1 || strings.Contains(text, "not all alike") {
		t.Errorf("the question is %s", text)
	}
	page.says("/dead-letters", "8 dead letters", "customer Eve")
	page.checkNoErrors()
}

func TestOnAPhoneEveryNameHasItsPages(t *testing.T) {
	t.Parallel()
	b, node := startBrowser(t), startNode(t)
	page := b.open("http://"+node.addr.AdminHTTP, 375, 700)
	long := strings.Repeat("W", 64)
	rejectJob(t, node, long, long, "x", "refused")
	post(t, node.nsqd("/policy/set?pattern=later"), `{"dead-letter-topic":"failed"}`)
	post(t, node.nsqd("/policy/set?pattern=ticks"), `{"schedule":"@daily {\"task\":\"report\"}; @hourly {\"task\":\"sweep\",\"kwargs\":{\"older_than\":\"90 days\"}}"}`)
	post(t, node.nsqd("/pub?topic=.."), "x")
	post(t, node.nsqd("/channel/create?topic=..&channel=."), "")
	node.awaitChannel(long, long)

	queue := "?topic=" + long + "&channel=" + long
	for _, path := range []string{
		"/", "/topics/" + long, "/topics/" + long + "/" + long, "/actions/delete-topic?topic=" + long, "/actions/delete-channel" + queue,
		"/messages" + queue, "/dead-letters" + queue, "/dead-letters/send-back" + queue, "/search?q=WW" + long[3:], "/policies",
	} {
		page.visit(path)
		page.fitsPhone()
	}
	page.press("later")
	page.fitsPhone("does not exist yet")
	page.awaitOffer("/topics", "..")
	page.press("..")
	page.awaitOffer(page.path(), ".")
	page.press(".")
	page.fitsPhone("Topics / .. / .")
	page.checkNoErrors()
}

func TestASearchSaysWhatTheUserMayNotRead(t *testing.T) {
	t.Parallel()
	b, users := startBrowser(t), filepath.Join(t.TempDir(), "users")
	addUser(t, users, "vera", "secret of vera", "viewer")
	addUser(t, users, "bill", "secret of bill", "--consume=orders:billing")
	node := startNode(t, "--auth-file="+users)
	page := b.open("http://"+node.addr.AdminHTTP, 1280, 900)
	post(t, node.nsqd("/pub?topic=orders"), "Farid has a question on Billing")
	post(t, node.nsqd("/channel/create?topic=orders&channel=billing"), "")

	page.logIn("vera", "secret of vera")
	page.says("/search?q=farid", "Messages were not searched")
	page.click(`form[action="/logout"] button`)
	page.logIn("bill", "secret of bill")
	page.says("/messages?filter=farid", "Farid has a question", "Only the queues that you have the right to consume")
	page.says("/search?q=billing", "orders / billing", "Farid has a question")
}
