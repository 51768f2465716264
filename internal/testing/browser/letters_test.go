package browser

import (
	"encoding/json"
	"net/http"
	"net/url"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// failJob publishes a job to jobs/workers, and fails it with an error.
func failJob(t *testing.T, node *process, token, text string) {
	t.Helper()
	post(t, node.nsqd("/pub?topic=jobs"), "job for "+text)
	asWorker := func(path string) string {
		req, _ := http.NewRequest(http.MethodPost, node.nsqd(path), nil)
		req.Header.Set("Authorization", "Bearer "+token)
		return answerTo(t, req)
	}
	var got struct{ Messages []struct{ Receipt string } }
	testkit.Wait(t, "the job", func() bool {
		answer := asWorker("/receive?topic=jobs&channel=workers&wait=1s")
		return json.Unmarshal([]byte(answer), &got) == nil && len(got.Messages) > 0
	})
	asWorker("/fail?" + url.Values{"receipt": {got.Messages[0].Receipt}, "error": {text}}.Encode())
}

func TestDeadLettersAreSentBackAndDroppedByTheirError(t *testing.T) {
	t.Parallel()
	b, users := startBrowser(t), filepath.Join(t.TempDir(), "users")
	addUser(t, users, "adam", "secret of adam", "admin")
	addUser(t, users, "vera", "secret of vera", "--manage=dead")
	token := addUser(t, users, "mailer", "", "--token", "--consume=jobs")
	node := startNode(t, "--auth-file="+users)
	page := b.open("http://"+node.addr.AdminHTTP, 1280, 900)
	post(t, node.nsqd("/pub?topic=orders"), "the login leads to this topic")
	page.logIn("adam", "secret of adam")
	page.visit("/actions/change-policy")
	page.fill("pattern", "jobs", "set.max-attempts", "1", "set.dead-letter-topic", "dead")
	page.press("Set the policy")
	const invalid = "invalid <b>address</b>"
	const refused = ": refused\n\tat <i>send</i>"
	for _, text := range []string{"mail 1" + refused, "mail 2" + refused, "mail 3" + refused, invalid, invalid, "mail 4: refused for good", ""} {
		failJob(t, node, token, text)
	}
	page.says("/topics/dead", "Dead letters by error")
	page.press("Dead letters by error")
	counts := page.path()
	page.says(counts, "7 dead letters", "mail 1: refused at <i>send</i> 3 jobs / workers", invalid+" 2", "no known error 1")

	page.click("td.act a")
	page.says(page.path(), "3 messages, the newest first", "job for mail 1")
	if got := page.value(`document.querySelector(".message .cause").innerText`); !strings.HasSuffix(got, refused) {
		t.Errorf("the first letter of the row has the error %q", got)
	}
	page.press("All letters")
	page.says(page.path(), "7 messages, the newest first")

	page.visit(counts)
	page.press("Send back")
	page.says(page.path(), "Send back 3 dead letters?")
	page.press("Send back")
	page.done("Sent back 3 dead letters")
	page.press("Drop")
	page.says(page.path(), "Drop 2 dead letters?", invalid)
	page.press("Drop")
	page.done("Dropped 2 dead letters")
	page.says(counts, "2 dead letters", "refused for good 1")
	testkit.Wait(t, "three jobs in their channel", func() bool { return node.channel("jobs", "workers").Depth == 3 })
	page.checkNoErrors()

	page.click(`form[action="/logout"] button`)
	page.logIn("vera", "secret of vera")
	page.says(counts, "None is among those that could be read", "to which you lack the right")
	page.says("/messages?state=dead&order=newest", "Nothing matches in what could be searched", "to which you lack the right")
}
