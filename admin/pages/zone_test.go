package pages

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

func withCookies(h http.Handler, cookies string) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		req.Header.Set("Cookie", cookies)
		h.ServeHTTP(w, req)
	})
}

func TestTimesAreShownAndReadInTheReadersZone(t *testing.T) {
	noon := time.Date(2020, 7, 1, 12, 0, 0, 0, time.UTC)
	var asked string
	h := site(t, singleNode(fakeNode{
		"GET /audit": admin.Audit{Events: []admin.AuditEntry{{When: noon, Action: admin.Action{Kind: admin.Started}}}},
		"GET /messages/find": func(req *http.Request) any {
			asked = req.FormValue("from")
			letter := api.FoundMessage{Topic: "orders", Timestamp: noon, Letter: &api.Letter{Published: noon.UnixNano()}}
			return api.Found{Next: "x", Reached: noon, Messages: []api.FoundMessage{letter}}
		},
	}), admin.AdminRole)
	for _, c := range []struct{ cookies, clock, zone string }{
		{"", "12:00", "UTC"},
		{"nsqmesh-browser-zone=America/New_York", "08:00", "EDT"},
		{"nsqmesh-browser-zone=America/New_York; nsqmesh-zone=Asia/Kolkata", "17:30", "IST"},
		{"nsqmesh-browser-zone=Etc/Unknown; nsqmesh-zone=Local", "12:00", "UTC"},
	} {
		reader := withCookies(h, c.cookies)
		if text, _ := read(t, reader, "/events"); !strings.Contains(text, c.clock+" "+c.zone) {
			t.Errorf("%v: the events read %s", c, text)
		}
		text, _ := read(t, reader, "/messages?from=2020-07-01+"+c.clock)
		if n := strings.Count(text, c.clock+":00.000 "+c.zone); n != 3 {
			t.Errorf("%v: want the times of the message, its origin and the search: %s", c, text)
		}
		if asked != "2020-07-01T12:00:00Z" {
			t.Errorf("%v: the typed time was read as %s", c, asked)
		}
	}
}

func TestAZoneIsChosenWithoutScripts(t *testing.T) {
	h := site(t, singleNode(nil), admin.Viewer)
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequest(http.MethodPost, "/zone?zone=America/New+York&back=/topics", nil))
	cookie, _, _ := strings.Cut(w.Header().Get("Set-Cookie"), ";")
	if text, _ := read(t, withCookies(h, cookie), w.Header().Get("Location")); !strings.Contains(text, "Times in America/New_York") {
		t.Errorf("after the choice: %s", text)
	}
	if text := send(t, h, "/zone", "zone=Mars"); !strings.Contains(text, "There is no zone") {
		t.Errorf("after a wrong name: %s", text)
	}
}
