package pages

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/admin/letters"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/access"
	"github.com/nsqmesh/nsqmesh/node/plaintext"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

func TestGroupActionTakesOnlyTheConfirmedLetters(t *testing.T) {
	asFound := func(*api.Found) {}
	inTwoChannels := func(f *api.Found) {
		f.Messages[0].Places = append(f.Messages[0].Places, api.Location{Channel: "audit", State: api.Waiting})
	}
	const both = "count=2&last=1"
	for name, c := range map[string]struct {
		role              admin.Role
		change            func(*api.Found)
		form, taken, says string
	}{
		"as confirmed":     {access.Admin, asFound, both, "0 1", "Dropped 2 dead letters"},
		"a later letter":   {access.Admin, asFound, "count=1&last=0", "0", "Dropped 1 dead letter"},
		"an older letter":  {access.Admin, asFound, "count=1&last=1", "", "more letters were found"},
		"no confirmation":  {access.Admin, asFound, "", "", "Not done"},
		"texts differ":     {access.Admin, asFound, "count=0&last=1", "", "mail 1 refused"},
		"found twice":      {access.Admin, func(f *api.Found) { f.Messages = append(f.Messages, f.Messages[0]) }, both, "0 1", "Dropped 2"},
		"another origin":   {access.Admin, func(f *api.Found) { f.Messages[1].Letter.Channel = "d" }, both, "0", "Dropped 1"},
		"a longer error":   {access.Admin, func(f *api.Found) { f.Messages[1].Letter.Error += " for good" }, both, "0", "Dropped 1"},
		"a node is down":   {access.Admin, func(f *api.Found) { f.Missing = []api.Unsearched{{Node: "n2"}} }, both, "0 1", "incomplete"},
		"several channels": {access.Admin, inTwoChannels, both, "", "several channels"},
		"a viewer":         {admin.Viewer, asFound, both, "", "Not allowed"},
	} {
		var found api.Found
		for i := range int64(2) {
			found.Messages = append(found.Messages, api.FoundMessage{
				Topic: "orders", ID: fmt.Sprint(i), Timestamp: time.Unix(0, i), Places: []api.Location{{Node: "n1", State: api.Waiting}},
				Letter: &api.Letter{Topic: "t", Channel: "c", Error: fmt.Sprintf("mail %d refused", i)},
			})
		}
		c.change(&found)
		var taken []string
		node := singleNode(fakeNode{"GET /messages/find": found, "POST /topic/waiting/drop": func(req *http.Request) any {
			taken = append(taken, req.URL.Query()["id"]...)
			return api.Affected{Messages: len(taken)}
		}})
		text := send(t, site(t, node, c.role), "/dead-letters/drop-waiting?group="+letters.GroupKey(&found.Messages[0]), c.form)
		if strings.Join(taken, " ") != c.taken || !strings.Contains(text, c.says) {
			t.Errorf("%s: took %q, want %q and the words %q: %s", name, taken, c.taken, c.says, text)
		}
	}
}

// lettersWith returns a letter of t/c for each error, the oldest first. They wait in orders.
func lettersWith(errors ...string) (found api.Found) {
	for i, text := range errors {
		found.Messages = append(found.Messages, api.FoundMessage{
			Topic: "orders", ID: fmt.Sprint(i), Timestamp: time.Unix(int64(i), 0), Body: new(fmt.Sprint("body-", i)),
			Places: []api.Location{{Node: "n1", State: api.Waiting}},
			Letter: &api.Letter{Topic: "t", Channel: "c", OriginalID: "0", Error: text},
		})
	}
	return found
}

func TestConfirmationShowsASecondCodeAndSaysThatErrorsAreCut(t *testing.T) {
	var errors []string
	for i := range 41 {
		errors = append(errors, plaintext.BriefError(fmt.Sprint(10+i, " returned ", 400+i/40, " ", strings.Repeat("x", 300))))
	}
	found := lettersWith(errors...)
	h := site(t, singleNode(fakeNode{"GET /messages/find": found}), access.Admin)
	text, _ := read(t, h, "/dead-letters/drop-waiting?group="+letters.GroupKey(&found.Messages[0]))
	if !strings.Contains(text, "returned 401") || !strings.Contains(text, "was cut in 41 letters") {
		t.Errorf("the page says %s", text)
	}
}

func TestEveryWayBackWarnsOfDropOldest(t *testing.T) {
	found := lettersWith("refused")
	rules := policy.Rules{{Pattern: "t", Policy: policy.Policy{"max-depth": "9", "when-full": "drop-oldest"}}}
	h := site(t, singleNode(fakeNode{"GET /messages/find": found, "GET /policy": map[string]any{"rules": rules}}), access.Admin)
	const warning = "This may lose messages"
	group := "?group=" + letters.GroupKey(&found.Messages[0])
	for path, want := range map[string]bool{
		"/actions/send-back?topic=orders": true, "/dead-letters/send-back" + group: true, "/dead-letters/drop-waiting" + group: false,
	} {
		if text, _ := read(t, h, path); strings.Contains(text, warning) != want {
			t.Errorf("%s says %s", path, text)
		}
	}
	if text := send(t, h, "/actions/move-waiting", "topic=orders&to=t"); !strings.Contains(text, warning) {
		t.Errorf("a move says %s", text)
	}
}
