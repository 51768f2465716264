package admin

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

func TestUnsuitableVolumeIsAWarning(t *testing.T) {
	on := func(volume string, total, unsaved int64) api.Vitals {
		return api.Vitals{Volume: volume, DiskTotal: total, DiskFree: 500, UnsavedBytes: unsaved}
	}
	for name, c := range map[string]struct {
		first, second api.Vitals
		alerts        int
		says          string
	}{
		"shared, with too little room": {on("a", 2000, 300), on("a", 2000, 201), 2, "a stop of all would lose"},
		"shared, with just enough":     {first: on("a", 2000, 300), second: on("a", 2000, 200)},
		"separate":                     {first: on("a", 2000, 300), second: on("b", 2000, 300)},
		"two quotas":                   {first: on("a", 2000, 300), second: on("a", 3000, 300)},
		"unknown":                      {first: on("", 2000, 300), second: on("", 2000, 300)},
		"no inodes":                    {first: api.Vitals{LacksInodes: true}, alerts: 1, says: "inodes"},
		"names that differ in case":    {first: api.Vitals{SharesFiles: true}, alerts: 1, says: "case"},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := newFakeFleet(2, encodeTopics())
			f.nodes[0].vitals, f.nodes[1].vitals = &c.first, &c.second
			got := laterState(t, f.admin()).Alerts()
			if len(got) != c.alerts {
				t.Errorf("%s: got %v", name, got)
			}
			for _, a := range got {
				if a.Kind != "volume" || a.Grave || !strings.Contains(a.Text, c.says) {
					t.Errorf("%s: got %#v", name, a)
				}
			}
		})
	}
}

func TestMemoryBeyondAQuarterOfTheDiskIsOnlyANote(t *testing.T) {
	for unsaved, want := range map[int64]bool{250: false, 251: true} {
		synctest.Test(t, func(t *testing.T) {
			f := newFakeFleet(1, encodeTopics())
			f.nodes[0].vitals = &api.Vitals{UnsavedBytes: unsaved, DiskFree: 900, DiskTotal: 1000}
			o := laterState(t, f.admin()).Overview()
			if strings.Contains(fmt.Sprint(o.Notes), "quarter") != want || len(o.Alerts) > 0 {
				t.Errorf("%d bytes: got %v and %v", unsaved, o.Notes, o.Alerts)
			}
		})
	}
}
