package browser

import (
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

func TestOwnerRunsAnEntryAndSwitchesItOff(t *testing.T) {
	const topic = "/topics/reports"
	b, node := startBrowser(t), startNode(t)
	page := b.open("http://"+node.addr.AdminHTTP, 1280, 900)
	post(t, node.nsqd("/topic/create?topic=reports"), "")
	post(t, node.nsqd("/policy/change?pattern=reports"), `{"schedule": "0 0 29 2 * {\"job\": \"<b>sales\"}"}`)
	page.awaitOffer(topic, "Run now")
	page.checkAccessibility()

	page.useDarkPhone()
	page.visit(topic)
	page.checkAccessibility()
	page.press("Run now")
	if body := page.value(`document.querySelector("textarea").value`); !strings.HasSuffix(body, `Z","job":"<b>sales"}`) {
		t.Errorf("the form has the body %q", body)
	}

	page.visit(topic)
	page.press("Switch off")
	page.checkAccessibility()
	page.press("Switch off")
	testkit.Wait(t, "the entry to be off", func() bool { return strings.Contains(page.text(".schedule"), "Switch on") })
	page.checkNoErrors()
}
