package browser

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

func TestAMessageIsFoundCopiedAndReplayed(t *testing.T) {
	t.Parallel()
	b := startBrowser(t)
	node := startNode(t, "--node-name=anna")
	page := b.open("http://"+node.addr.AdminHTTP, 1280, 800)
	post(t, node.lookupd("/policy/change?pattern=orders"), `{"retain":"1h","max-attempts":"2","dead-letter-topic":"orders_dead"}`)
	post(t, node.nsqd("/topic/create?topic=orders"), "")
	var finished atomic.Int64
	const hostile = "refund <img src=x onerror=alert(1)>\r\n\x1b[2J"
	(&shop{nodes: []*process{node}}).consume(t, "orders", "billing", 1, func(m *nsq.Message) error {
		if string(m.Body) == hostile {
			m.RequeueWithoutBackoff(0)
		} else {
			finished.Add(1)
		}
		return nil
	})
	post(t, node.nsqd("/pub?topic=orders"), hostile)
	post(t, node.nsqd("/pub?topic=orders"), "refund \x00\x01\xff")
	for n := range 30 {
		post(t, node.nsqd("/pub?topic=orders"), fmt.Sprintf(`{"order":%d,"items":[{"sku":"A-7","count":2}]}`, n))
	}
	testkit.Wait(t, "finished messages and a dead letter", func() bool { return finished.Load() == 31 && node.topic("orders_dead").Depth == 1 })
	listed := func() string { return page.value(`document.querySelectorAll("article.message").length`) }

	t.Log("page through all")
	page.visit("/messages?topic=orders&text=order")
	if page.value(`document.querySelectorAll("article.message")[19].getBoundingClientRect().bottom <= innerHeight`) != "true" {
		t.Error("twenty messages do not fit on the screen")
	}
	page.press("Next →")
	if listed() != "5" || !strings.Contains(page.text("main pre"), `"order": 25,`) {
		t.Errorf("the second page has %s messages, the first of them %s", listed(), page.text("main pre"))
	}

	t.Log("find a dead letter from the page of its source, and copy it")
	page.visit("/topics/orders")
	page.press("View messages")
	page.run(chromedp.SendKeys(chromedp.CSS("main input[name=filter]"), kb.End+"refund"))
	page.press("Search")
	if text := page.text("main"); listed() != "3" || !strings.Contains(text, `<img src=x onerror=alert(1)>\r`) || !strings.Contains(text, "01 ff") ||
		!strings.Contains(text, "Dead-lettered by orders / billing") {
		t.Errorf("the page reads %s", text)
	}
	page.checkAccessibility()
	page.checkNoErrors()
	page.value(`addEventListener("copy", (e) => { window.copied = e.clipboardData.getData("text/plain") }), ""`)
	page.run(chromedp.SendKeys(chromedp.CSS(".message summary"), kb.Enter))
	page.run(chromedp.Click(chromedp.CSS("button[data-copy]"), chromedp.NodeVisible))
	if got := page.value("window.copied"); got != hostile {
		t.Errorf("copied %q, want %q", got, hostile)
	}
	if got := get(t, page.value(`document.querySelector("article:not(:has([data-copy])) a[aria-label^=Download]").href`)); got != "refund \x00\x01\xff" {
		t.Errorf("downloaded %q", got)
	}

	t.Log("find a retained message by the field at the top, and replay from there")
	page.says(`/search?q="order":27`, "of orders: ") // it searches only for a second
	page.click(`section[aria-label=Messages] li a`)
	page.press("Replay from here")
	page.press("Replay")
	testkit.Wait(t, "the last three again", func() bool { return finished.Load() >= 34 && node.channel("orders", "billing").Depth == 0 })
	if got := finished.Load(); got != 34 {
		t.Errorf("%d messages were delivered again, want 3", got-31)
	}

	t.Log("see its time in the zone of the browser")
	if _, err := chromedp.Call(page.ctx, emulation.SetTimezoneOverride, emulation.SetTimezoneOverrideParams{TimezoneID: "Asia/Tokyo"}); err != nil {
		t.Fatal(err)
	}
	page.value(`location.href = "/messages?state=dead"`) // not visit, because the page loads twice
	testkit.Wait(t, "a time in Tokyo", func() bool {
		shown, _ := chromedp.Run(page.ctx, chromedp.Evaluate[string](`document.querySelector(".message time").textContent`))
		return strings.HasSuffix(shown, "JST")
	})

	t.Log("delete the dead letter, which needs a choice")
	page.visit("/messages?topic=orders_dead")
	if page.value(`document.querySelector(".chosen button").disabled`) != "true" {
		t.Error("an action is offered although nothing is chosen")
	}
	page.run(chromedp.Click(chromedp.CSS(".message input")))
	page.click(`.chosen button[formaction$=drop-waiting]`)
	page.click(".ask button.danger")
	if text := page.text("main"); !strings.Contains(text, "deleted 1 message") || listed() != "0" {
		t.Errorf("after the action the page reads %s", text)
	}
}
