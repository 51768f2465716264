package pages

import (
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

func TestPagesNameASlowDisk(t *testing.T) {
	for want, disk := range map[string]api.SlowDisk{
		"disk is slow: an fsync takes 0.5 s":        {SyncMs: 500},
		"disk hangs: no fsync has ended for 20.0 s": {SyncMs: 20_000, Hangs: true},
		"disk was slow": {SyncMs: 500, Recovering: true},
	} {
		h := site(t, singleNode(fakeNode{"GET /vitals": api.Vitals{SlowDisk: &disk}}), admin.AdminRole)
		for _, path := range []string{"/", "/nodes/n1"} {
			if text, _ := read(t, h, path); !strings.Contains(text, want) {
				t.Errorf("%s lacks %q:\n%s", path, want, text)
			}
		}
	}
}
