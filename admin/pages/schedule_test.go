package pages

import (
	"io"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

const twoEntries = `@daily {"job":"<b>; a"}; off @hourly`

// withPolicy returns the pages of a node whose topic orders has a policy. It records the body of a change in posted.
func withPolicy(t *testing.T, settings policy.Policy, posted *string) http.Handler {
	t.Helper()
	return site(t, singleNode(fakeNode{
		"GET /policy":          api.Policies{Rules: []api.PolicyRule{{Pattern: "orders", Source: policy.Mesh, Policy: settings}}},
		"POST /policy/preview": api.PolicyChange{},
		"POST /policy/change": func(req *http.Request) any {
			body, _ := io.ReadAll(req.Body)
			*posted = string(body)
			return api.PolicyChange{Before: settings, After: settings}
		},
	}), admin.AdminRole)
}

func TestTheNoticeAfterASwitchQuotesNoSchedule(t *testing.T) {
	h := withPolicy(t, policy.Policy{"schedule": twoEntries}, new(string))
	text := send(t, h, "/actions/change-policy", "pattern=orders&entry=@hourly&switch=on&back=/topics")
	if !strings.Contains(text, "The entry is switched on.") || strings.Contains(text, "@daily") {
		t.Errorf("the page says %s", text)
	}
}

func TestThePolicysFormHasOneEntryOnEachLine(t *testing.T) {
	var posted string
	h := withPolicy(t, policy.Policy{"schedule": twoEntries}, &posted)
	_, page := read(t, h, "/actions/change-policy?pattern=orders")
	for _, end := range []string{"</textarea>", "</li>"} {
		if want := "@daily {&#34;job&#34;:&#34;&lt;b&gt;; a&#34;}\noff @hourly" + end; !strings.Contains(page, want) {
			t.Errorf("the form lacks %q: %s", want, page)
		}
	}

	// An untouched schedule must not be sent, because it would undo another user's edit.
	for typed, isSent := range map[string]bool{"off @hourly": false, "@hourly": true} {
		form := url.Values{
			"pattern": {"orders"}, "set.max-depth": {"9"}, "was.schedule": {twoEntries}, "set.schedule": {`@daily {"job":"<b>; a"}` + "\r\n" + typed},
		}
		text := send(t, h, "/actions/change-policy", form.Encode())
		if !strings.Contains(posted, "max-depth") || strings.Contains(posted, "schedule") != isSent {
			t.Errorf("for %q the node got %s, and the page says %s", typed, posted, text)
		}
	}
}
