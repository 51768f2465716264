package pages

import (
	"io"
	"net/http"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

func TestATickNeedsAttentionOnceItIsLaterThanAFailover(t *testing.T) {
	for lateMs, want := range map[int64]int{3_000: 0, 20_000: 2} {
		late := api.Schedule{NextTick: time.Now().Add(time.Hour), Obstacle: "no room", LateMs: lateMs}
		pages := site(t, singleNode(fakeNode{
			"GET /stats":  api.Stats{Health: "OK", Topics: []api.Topic{{Name: "t"}}},
			"GET /policy": api.Policies{Schedules: map[string]api.Schedule{"t": late, "uncreated": late}},
		}), admin.Viewer)
		if text, _ := read(t, pages, "/"); strings.Count(text, " s: no room") != want {
			t.Errorf("after %d ms, want %d alerts in: %s", lateMs, want, text)
		}
	}
}

func TestListsMarkSchedulesAndNoTileRepeatsAnother(t *testing.T) {
	pages := site(t, singleNode(fakeNode{
		"GET /stats":  api.Stats{Health: "OK", Topics: []api.Topic{{Name: "nightly", Channels: []api.Channel{{Name: "c", Deferred: 44}}}, {Name: "orders"}}},
		"GET /policy": api.Policies{Schedules: map[string]api.Schedule{"nightly": {NextTick: time.Now().Add(time.Hour)}}},
	}), admin.Viewer)
	if text, _ := read(t, pages, "/topics"); !strings.Contains(text, "nightly schedule") || strings.Contains(text, "orders schedule") {
		t.Errorf("want a mark on nightly alone: %s", text)
	}
	if _, page := read(t, pages, "/topics/nightly/c"); strings.Count(page, "<dd>44") != 1 {
		t.Errorf("want one tile for the deferred messages: %s", page)
	}
}

// withJob returns a node that finds one job in a state, which is due in some days if it is deferred.
func withJob(state string, days int64) fakeNode {
	place := api.Location{Node: "n1", Channel: "billing", State: state, LeftMs: days * 24 * time.Hour.Milliseconds()}
	job := api.FoundMessage{Topic: "orders", ID: "00000000000000a1", JobID: "<b>7", Body: new("{}"), Places: []api.Location{place}}
	return singleNode(fakeNode{"GET /messages/find": api.Found{Messages: []api.FoundMessage{job}}})
}

func TestAJobOffersWhatItsStateAllows(t *testing.T) {
	actionOnJob := regexp.MustCompile(`/actions/([a-z]+)-job\?`)
	for state, want := range map[string]string{
		api.Deferred: "reschedule cancel", api.Waiting: "reschedule cancel", api.InFlight: "cancel", api.Retained: "",
	} {
		_, page := read(t, site(t, withJob(state, 1), admin.Operator), "/messages")
		kinds := mapSlice(actionOnJob.FindAllStringSubmatch(page, -1), func(match []string) string { return match[1] })
		if got := strings.Join(kinds, " "); got != want {
			t.Errorf("%s: offered %q, want %q", state, got, want)
		}
	}
}

func TestAJobIsShownAsTextWithOneFormatOfDueTimes(t *testing.T) {
	const which = "?topic=orders&id=00000000000000a1"
	due := regexp.MustCompile(`(due|at) \d{4}-\d\d-\d\d \d\d:\d\d:\d\d UTC`)
	for _, days := range []int64{1, 400} {
		for _, path := range []string{"/messages", "/search?q=7", "/actions/cancel-job" + which, "/actions/reschedule-job" + which} {
			text, page := read(t, site(t, withJob(api.Deferred, days), admin.Operator), path)
			if !due.MatchString(text) || !strings.Contains(page, "&lt;b&gt;7") {
				t.Errorf("%s lacks the job or its due time: %s", path, text)
			}
			checkAccessibility(t, page)
		}
	}
}

func TestTheDialogOfAMoveSaysThatADelayEnds(t *testing.T) {
	text, _ := read(t, site(t, withJob(api.Deferred, 1), admin.AdminRole), "/actions/move-waiting?topic=orders&id=00000000000000a1")
	if !strings.Contains(text, "loses its delay") || !strings.Contains(text, "Move to topic") {
		t.Error(text)
	}
}

func TestPagesSayWhatAnEarlierReleaseCannotDo(t *testing.T) {
	pages := site(t, withJob(api.Deferred, 1), admin.Operator)
	if text := send(t, pages, "/actions/reschedule-job", "topic=orders&id=00000000000000a1&due=2h"); !strings.Contains(text, "release is too old") {
		t.Errorf("after a reschedule: %s", text)
	}
}

func TestSwitchKeepsAnEntryThatWasJustAdded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // no cache expires meanwhile
		var schedule atomic.Value
		var change []byte
		pages := site(t, singleNode(fakeNode{
			"GET /policy": func(*http.Request) any {
				return api.Policies{Rules: []api.PolicyRule{{Pattern: "orders", Source: policy.Mesh, Policy: policy.Policy{"schedule": schedule.Load().(string)}}}}
			},
			"POST /policy/preview": api.PolicyChange{},
			"POST /policy/change": func(req *http.Request) any {
				change, _ = io.ReadAll(req.Body)
				return api.PolicyChange{}
			},
		}), admin.AdminRole)
		schedule.Store("@daily")
		read(t, pages, "/topics/orders")
		schedule.Store("@daily; @hourly")
		text := send(t, pages, "/actions/change-policy", "pattern=orders&entry=@daily&switch=off")
		if !strings.Contains(string(change), "off @daily; @hourly") {
			t.Errorf("the node got %q, and the page says: %s", change, text)
		}
	})
}
