package admin

import (
	"slices"
	"testing"
	"testing/synctest"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

func TestDiskIsSummedOverNodesAndCutToTheUsersTopics(t *testing.T) {
	_, users := everyKindOfUser(t)
	synctest.Test(t, func(t *testing.T) {
		f := newFakeFleet(3, fakeStats(1))
		a := f.admin()
		if d, err := a.Disk(t.Context(), ""); err != nil || len(d.Untold) != 3 || len(d.Missing) > 0 {
			t.Errorf("nodes that report no disk: got %+v, %v", d, err)
		}
		a.invalidate(t.Context())
		f.set(2, func(n *fakeNode) {
			n.status = "dead"
			f.answers = map[string]any{"/disk": api.Disk{Rest: api.DiskRest{Journals: 1000},
				Topics: []api.TopicDisk{{Topic: "clicks", Waiting: 500}, {Topic: "orders", Waiting: 1, Retained: 20, Copies: 300}}}}
		})
		d, err := a.Disk(t.Context(), "")
		if err != nil || d.Total != 2*1821 || d.Sum().Bytes()+d.Rest.Bytes() != d.Total || len(d.Missing) != 1 {
			t.Errorf("got %+v, %v, want the bytes of two nodes, and one that is missing", d, err)
		}
		d, err = a.Disk(WithUser(t.Context(), users["manager"]), "n1")
		if want := []api.TopicDisk{{Topic: "orders", Waiting: 1, Retained: 20, Copies: 300}}; err != nil || !slices.Equal(d.Topics, want) || d.Total != 321 {
			t.Errorf("the manager of orders got %+v, %v", d, err)
		}
	})
}
