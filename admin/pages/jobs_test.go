package pages

import (
	"strings"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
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
