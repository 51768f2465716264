package pages

import (
	"context"
	"fmt"
	"html"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/admin/letters"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/errtext"
	"github.com/nsqmesh/nsqmesh/node/access"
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
		"as confirmed":      {access.Admin, asFound, both, "0 1", "Dropped 2 dead letters"},
		"a later letter":    {access.Admin, asFound, "count=1&last=0", "0", "Dropped 1 dead letter"},
		"an older letter":   {access.Admin, asFound, "count=1&last=1", "", "more letters were found"},
		"no confirmation":   {access.Admin, asFound, "", "", "Not done"},
		"texts differ":      {access.Admin, asFound, "count=0&last=1", "", "differ in 0, 1"},
		"found twice":       {access.Admin, func(f *api.Found) { f.Messages = append(f.Messages, f.Messages[0]) }, both, "0 1", "Dropped 2"},
		"another origin":    {access.Admin, func(f *api.Found) { f.Messages[1].Letter.Channel = "d" }, both, "0", "Dropped 1"},
		"a longer error":    {access.Admin, func(f *api.Found) { f.Messages[1].Letter.Error += " for good" }, both, "0", "Dropped 1"},
		"a node is down":    {access.Admin, func(f *api.Found) { f.Missing = []api.Unsearched{{Node: "n2"}} }, both, "0 1", "incomplete"},
		"several channels":  {access.Admin, inTwoChannels, both, "", "Choose the one to take them from"},
		"one is in flight":  {access.Admin, func(f *api.Found) { f.Messages[1].Places[0].State = api.InFlight }, both, "0", "1 letter cannot be dropped"},
		"some are withheld": {access.Admin, func(f *api.Found) { f.Withheld = true }, both, "0 1", "you lack the right"},
		"none is left":      {access.Admin, asFound, "count=2&last=-1", "", "No such letter"},
		"a viewer":          {admin.Viewer, asFound, both, "", "Not allowed"},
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

func TestEveryWayToTakeALetterNamesItsTimestamp(t *testing.T) {
	found := lettersWith("timeout", "malformed")
	found.Messages[1].ID = found.Messages[0].ID
	var taken []string
	h := site(t, singleNode(fakeNode{"GET /messages/find": found, "POST /topic/waiting/return": func(req *http.Request) any {
		taken = append(taken, req.FormValue("id")+" at "+req.FormValue("timestamp"))
		return api.Affected{Messages: 1}
	}}), access.Admin)
	source := func(path string) string { return serve(t.Context(), h, "GET", path) }
	const chosen = "0-1000000000"
	const link, field = "/actions/send-back?id=" + chosen, `name="id" value="` + chosen + `"`
	if list := source("/messages?topic=orders"); !strings.Contains(list, link) || !strings.Contains(list, field) {
		t.Errorf("the list lacks the link or the checkbox: %s", list)
	}
	if form := source(link + "&topic=orders"); !strings.Contains(form, field) {
		t.Errorf("the confirmation lacks the timestamp: %s", form)
	}
	send(t, h, "/actions/send-back", "topic=orders&node=n1&id="+chosen)
	send(t, h, "/dead-letters/send-back?group="+letters.GroupKey(&found.Messages[1]), "count=1&last=1000000000")
	if got := strings.Join(taken, ", "); got != "0 at 1000000000, 0 at 1000000000" {
		t.Errorf("the node was asked for %s", got)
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
		errors = append(errors, errtext.BriefError(fmt.Sprint(10+i, " returned ", 400+i/40, " ", strings.Repeat("x", 300))))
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
		if listsAll := c.letters == len(found.Messages); strings.Contains(text, "Send back all that match") == listsAll || !strings.Contains(text, "n2 is down") {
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

// inTurn returns a response of a fakeNode that goes through the answers, and repeats the last.
func inTurn(answers ...any) func(*http.Request) any {
	var asked atomic.Int64
	return func(*http.Request) any { return answers[min(int(asked.Add(1)), len(answers))-1] }
}

// confirmedGroup is the query of a confirmed action on the letter of lettersWith("refused").
var confirmedGroup = "?count=1&last=0&group=" + letters.GroupKey(&lettersWith("refused").Messages[0])

// serve returns the markup of a page, whatever its status.
func serve(ctx context.Context, h http.Handler, method, path string) string {
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequestWithContext(ctx, method, path, nil))
	if w.Code == http.StatusSeeOther && ctx.Err() == nil {
		return serve(ctx, h, http.MethodGet, w.Header().Get("Location"))
	}
	return w.Body.String()
}

func TestGroupActionLooksGoodOnlyIfItTakesEveryLetter(t *testing.T) {
	one, partial, elsewhere, shared := lettersWith("refused"), lettersWith("refused"), lettersWith("refused"), lettersWith("refused")
	partial.Missing = []api.Unsearched{{Node: "n2", Reason: "is down"}}
	elsewhere.Messages[0].Places[0].Node = "forgotten"
	shared.Messages[0].Places[0].Address = "10.0.0.2:4151" // that of n2
	took, tookNone := api.Affected{Messages: 1}, api.Affected{}
	for name, c := range map[string]struct {
		found, drop, foundAgain any
		says                    string
		good                    bool
	}{
		"all is well":                {one, took, nil, "Dropped 1 dead letter", true},
		"a shared address":           {shared, took, nil, "Dropped 1 dead letter", true},
		"a node was not searched":    {partial, took, nil, "n2 is down", false},
		"the node refuses":           {one, failure(500), nil, "Some letters may remain", false},
		"the node is no member":      {elsewhere, took, nil, "Some letters may remain", false},
		"the letter is gone":         {one, tookNone, api.Found{}, "had left their place", false},
		"a new search fails":         {one, failure(503), failure(500), "Some letters may remain", false},
		"a new search is incomplete": {one, failure(503), api.Found{Missing: partial.Missing}, "the search is incomplete", false},
	} {
		synctest.Test(t, func(t *testing.T) {
			node := withADeadNode()
			node["POST /topic/waiting/drop"], node["GET /messages/find"] = c.drop, inTurn(c.found, c.foundAgain)
			page := serve(t.Context(), site(t, node, access.Admin), "POST", "/dead-letters/drop-waiting"+confirmedGroup)
			if !strings.Contains(page, c.says) || strings.Contains(page, "notice good") != c.good {
				t.Errorf("%s: want %q and good=%t: %s", name, c.says, c.good, plain(page))
			}
		})
	}
}

func TestOnlyAPostedAndAllowedDropTakesAGroup(t *testing.T) {
	file := filepath.Join(t.TempDir(), "users")
	const rights = `
user both nobody - consume=* manage=*
user origin nobody - consume=* manage=t
user queue nobody - consume=* manage=orders`
	if err := os.WriteFile(file, []byte("secret "+strings.Repeat("s", 40)+rights), 0o600); err != nil {
		t.Fatal(err)
	}
	users, err := access.OpenUsers(file, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ user, method, kind, says string }{
		{"both", "POST", "drop-waiting", "Dropped"},
		{"both", "GET", "drop-waiting", "Drop 1 dead letter?"},
		{"both", "POST", "requeue", "names no action"},
		{"origin", "POST", "drop-waiting", "Not allowed"},
		{"queue", "POST", "drop-waiting", "Not allowed"},
	} {
		dropped := false
		node := singleNode(fakeNode{"GET /messages/find": lettersWith("refused"), "POST /topic/waiting/drop": func(*http.Request) any {
			dropped = true
			return api.Affected{Messages: 1}
		}})
		text := plain(serve(t.Context(), siteFor(node, users.ByName(c.user).Principal), c.method, "/dead-letters/"+c.kind+confirmedGroup))
		if dropped != (c.says == "Dropped") || !strings.Contains(text, c.says) {
			t.Errorf("%+v: dropped is %t, and the page says %s", c, dropped, text)
		}
	}
}

func TestGroupActionGoesOnAfterItsPageIsClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, closePage := context.WithCancel(t.Context())
		defer closePage()
		tries, answer := 0, inTurn(failure(503), api.Affected{Messages: 1})
		node := singleNode(fakeNode{"GET /messages/find": lettersWith("refused"), "POST /topic/waiting/drop": func(req *http.Request) any {
			closePage()
			tries++
			return answer(req)
		}})
		if serve(ctx, site(t, node, access.Admin), "POST", "/dead-letters/drop-waiting"+confirmedGroup); tries != 2 {
			t.Errorf("the node was asked %d times, want twice", tries)
		}
	})
}

func TestCountOfLettersReadsEveryPageOrSaysWhyNot(t *testing.T) {
	more, one := api.Found{Next: "more"}, lettersWith("refused")
	var varied api.Found
	for i := range groupsShown + 1 {
		varied.Messages = append(varied.Messages, api.FoundMessage{Topic: fmt.Sprint("dead", i)})
	}
	const counts = "/dead-letters?"
	drop := "/dead-letters/drop-waiting" + confirmedGroup + "&"
	for _, c := range []struct {
		path       string
		secondPage any
		says       string
	}{
		{counts, one, "1 dead letter"},
		{counts, more, "It has only the oldest letters"},
		{counts, varied, "leaves out 1 letter"},
		{counts, failure(400), "Failed."},
		{counts, failure(500), "cannot be shown failed"},
		{drop, one, "Drop 1 dead letter?"},
		{drop, failure(500), "cannot be shown failed"},
	} {
		synctest.Test(t, func(t *testing.T) {
			answer := inTurn(more, c.secondPage)
			node := singleNode(fakeNode{"GET /messages/find": func(req *http.Request) any {
				if req.FormValue("state") != api.Dead || req.FormValue("channel") != "kept" {
					t.Errorf("the node was asked for %s", req.URL)
				}
				time.Sleep(time.Second) // of virtual time
				return answer(req)
			}})
			text := plain(serve(t.Context(), site(t, node, access.Admin), "GET", c.path+"topic=orders&channel=kept"))
			if !strings.Contains(text, c.says) {
				t.Errorf("%s lacks %q: %s", c.path, c.says, text)
			}
			if strings.Contains(strings.ToLower(c.says), "failed") && strings.Contains(text, "0 dead letters") {
				t.Errorf("%s counts letters that it could not read: %s", c.path, text)
			}
		})
	}
}

func TestSendBackOfAGroupWarnsThatItRevivesJobs(t *testing.T) {
	for _, c := range []struct {
		kind, replaces string
		warns          bool
	}{{"send-back", "t", true}, {"send-back", "other", false}, {"drop-waiting", "t", false}} {
		rules := policy.Rules{{Pattern: c.replaces, Policy: policy.Policy{"replace": "body"}}}
		node := singleNode(fakeNode{"GET /messages/find": lettersWith("refused"), "GET /policy": map[string]any{"rules": rules}})
		text, _ := read(t, site(t, node, access.Admin), "/dead-letters/"+c.kind+confirmedGroup)
		if strings.Contains(html.UnescapeString(text), capital(api.SendBackRevives)) != c.warns {
			t.Errorf("%+v: the page says %s", c, text)
		}
	}
}

func TestFormConfirmsOnlyTheLettersThatItShows(t *testing.T) {
	found := lettersWith("refused", "refused", "invalid")
	h := site(t, singleNode(fakeNode{"GET /messages/find": found}), access.Admin)
	_, page := read(t, h, "/dead-letters/drop-waiting?group="+letters.GroupKey(&found.Messages[0]))
	for name, value := range map[string]int64{"count": 2, "last": found.Messages[1].Timestamp.UnixNano()} {
		if field := fmt.Sprintf(`name=%q value="%d"`, name, value); !strings.Contains(page, field) {
			t.Errorf("the form lacks %s", field)
		}
	}
}
