package pages

import (
	"context"
	"errors"
	"fmt"
	"html"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/admin/letters"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/access"
)

func formRequest(ctx context.Context, who, form string) *http.Request {
	ctx = admin.WithUser(ctx, admin.User{Principal: access.Principal{Name: who}})
	req := httptest.NewRequestWithContext(ctx, http.MethodPost, "/actions/publish", strings.NewReader(form))
	req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	return req
}

func TestOnlyTheSameFormOfTheSameUserActsOnce(t *testing.T) {
	var forms sentForms
	for i, step := range []struct {
		who, form string
		acts      bool
	}{
		{"anna", "once=1&body=a", true}, {"anna", "once=1&body=a", false},
		{"anna", "once=1&body=b", true}, // she has gone back, and edited it
		{"anna", "once=2&body=a", true}, {"bert", "once=1&body=a", true},
		{"anna", "body=a", true}, {"anna", "body=a", true}, {"anna", "once=1&body=a", false},
	} {
		acted := false
		done, err := forms.once(formRequest(t.Context(), step.who, step.form), func() (*outcome, error) {
			acted = true
			return &outcome{Text: fmt.Sprint(i)}, nil
		})
		if err != nil || acted != step.acts || done.Repeated == step.acts || (!acted && done.Text != "0") {
			t.Errorf("step %d %+v: acted is %t, with %+v, %v", i, step, acted, done, err)
		}
	}
}

func TestSecondClickWaitsForTheFirst(t *testing.T) {
	for want, firstErr := range map[string]error{"first": nil, "second": errors.New("given up before it has acted")} {
		synctest.Test(t, func(t *testing.T) {
			var forms sentForms
			var first sync.WaitGroup
			first.Go(func() {
				_, _ = forms.once(formRequest(t.Context(), "", "once=1"), func() (*outcome, error) {
					time.Sleep(time.Second)
					if firstErr != nil {
						return nil, firstErr
					}
					return &outcome{Text: "first"}, nil
				})
			})
			synctest.Wait()
			done, err := forms.once(formRequest(t.Context(), "", "once=1"), func() (*outcome, error) { return &outcome{Text: "second"}, nil })
			if err != nil || done.Text != want {
				t.Errorf("got %+v, %v, want the outcome of the %s", done, err, want)
			}
			first.Wait()
		})
	}
}

func TestOutcomeIsKeptBrieflyAndForItsUserAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var forms sentForms
		submit := func(form string) *outcome {
			done, _ := forms.once(formRequest(t.Context(), "anna", form), func() (*outcome, error) {
				return &outcome{Text: strings.Repeat("x", 1<<20), next: "/?" + strings.Repeat("x", 1<<20), newToken: "nsq_1"}, nil
			})
			return done
		}
		id := submit("once=1").id
		shownTo := func(who string) *outcome {
			req := formRequest(t.Context(), who, "")
			req.URL.RawQuery = "done=" + id
			return forms.recent(req)
		}
		if kept := shownTo("anna"); kept == nil || len(kept.Text) > maxNotice || len(kept.next) > maxNext || shownTo("bert") != nil {
			t.Error("the outcome is missing, is too large, or is shown to another user")
		}
		time.Sleep(noticeLife + time.Second)
		if shownTo("anna") != nil {
			t.Error("the notice stays")
		}
		if again := submit("once=1"); again.id != id || again.newToken != "" || shownTo("anna") == nil {
			t.Errorf("a late reload has the id %s for %s and the token %q, or gets no notice", again.id, id, again.newToken)
		}
		for range keptForms {
			submit("")
		}
		if len(forms.all) != keptForms {
			t.Errorf("%d forms are kept", len(forms.all))
		}
	})
}

var hiddenField = regexp.MustCompile(`<input type="hidden" name="([^"]*)" value="([^"]*)"`)

func TestGroupOfLettersIsTakenOnce(t *testing.T) {
	found, calls := lettersWith("timeout", "timeout"), 0
	path := "/dead-letters/drop-waiting?group=" + letters.GroupKey(&found.Messages[0])
	h := site(t, singleNode(fakeNode{
		"GET /messages/find": func(*http.Request) any { return found },
		"POST /topic/waiting/drop": func(*http.Request) any {
			found, calls = api.Found{}, calls+1
			return api.Affected{Messages: 2}
		},
	}), admin.AdminRole)
	_, page := read(t, h, path)
	form := url.Values{}
	for _, field := range hiddenField.FindAllStringSubmatch(page, -1) {
		form.Set(field[1], html.UnescapeString(field[2]))
	}
	for range 2 {
		if text := send(t, h, path, form.Encode()); calls != 1 || !strings.Contains(text, "Dropped 2 dead letters.") {
			t.Errorf("after %d calls the page says %s", calls, text)
		}
	}
}

func TestPublishThatMayHaveBeenStoredComesBackAndIsNotRepeated(t *testing.T) {
	calls := 0
	h := site(t, singleNode(fakeNode{"POST /pub": func(*http.Request) any { calls++; return failure(http.StatusServiceUnavailable) }}), admin.AdminRole)
	for range 2 {
		text := send(t, h, "/actions/publish", "once=1&topic=orders&body=my+text")
		if calls != 1 || !strings.Contains(text, "This has failed on 1 node") || !strings.Contains(text, "my text") || strings.Contains(text, "Not done") {
			t.Errorf("after %d calls the page says %s", calls, text)
		}
	}
}
