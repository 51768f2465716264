package pages

import (
	"fmt"
	"html"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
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

// pathOfLink returns the target of a page's first link whose text begins with label, or "".
func pathOfLink(page, label string) string {
	if match := regexp.MustCompile(`href="([^"]*)"[^>]*>` + label).FindStringSubmatch(page); match != nil {
		return html.UnescapeString(match[1])
	}
	return ""
}

func TestLettersOfARowOrOfAllAreListedNewestFirst(t *testing.T) {
	found := lettersWith(append(slices.Repeat([]string{"refused"}, messagesShown+2), "invalid")...)
	found.Missing = []api.Unsearched{{Node: "n2", Reason: "is down"}}
	h := site(t, singleNode(fakeNode{"GET /messages/find": func(req *http.Request) any {
		if req.FormValue("next") != "" || req.FormValue("topic") != "orders" {
			t.Errorf("the node was asked for %s", req.URL)
		}
		return found
	}}), access.Admin)
	for _, c := range []struct {
		from, label string
		letters     int
	}{
		{"/dead-letters?topic=orders", "View<", messagesShown + 2},
		{"/messages?state=dead&topic=orders", "Newest first", messagesShown + 3},
	} {
		var got, want []string
		text, page := read(t, h, c.from)
		for path := pathOfLink(page, c.label); path != ""; path = pathOfLink(page, "Next") {
			text, page = read(t, h, path)
			got = append(got, regexp.MustCompile(`body-\d+`).FindAllString(text, -1)...)
		}
		for _, m := range slices.Backward(found.Messages[:c.letters]) {
			want = append(want, *m.Body)
		}
		if got = slices.Compact(got); !slices.Equal(got, want) {
			t.Errorf("%s: got %q", c.from, got)
		}
		if listsAll := c.letters == len(found.Messages); strings.Contains(text, "Send back all") != listsAll || !strings.Contains(text, "n2 is down") {
			t.Errorf("%s leads to %s", c.from, text)
		}
	}
}

func TestListSaysIfItHasNotReachedTheNewestLetters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := site(t, singleNode(fakeNode{"GET /messages/find": func(*http.Request) any {
			time.Sleep(time.Second) // of virtual time
			return api.Found{Next: "more"}
		}}), access.Admin)
		if text, _ := read(t, h, "/messages?state=dead&order=newest"); !strings.Contains(text, "lacks the newest letters") {
			t.Errorf("the page says %s", text)
		}
	})
}
