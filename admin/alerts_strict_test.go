package admin

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

func TestStrictCheckFailsWhereThePlainOnePasses(t *testing.T) {
	withoutPolicy := map[string]any{"/policy": policyAnswer{}}
	for want, change := range map[string]func(*fakeFleet){
		"<nil>":                        func(*fakeFleet) {},
		"does not hold on n3":          func(f *fakeFleet) { f.nodes[2].answers = withoutPolicy },
		"does not hold on n1":          func(f *fakeFleet) { f.nodes[0].answers = withoutPolicy }, // the node that is asked
		"does not hold on n2":          func(f *fakeFleet) { f.nodes[1].answers, f.nodes[1].stats = withoutPolicy, encodeTopics() },
		"2 of 3 replicas open":         func(f *fakeFleet) { f.nodes[2].answers = map[string]any{"/journals": api.Journals{}} },
		"not yet stored as safely":     func(f *fakeFleet) { f.nodes[2].stats = encodeTopics(api.Topic{Name: "orders", LessSafe: 1}) },
		"not yet heard from the mesh":  func(f *fakeFleet) { f.nodes[0].vitals = &api.Vitals{Links: &api.Links{Joining: true}} },
		"n2: its messages, policies":   func(f *fakeFleet) { f.nodes[1].fails = map[string]int{"/policy": http.StatusForbidden} },
		"user who may view all topics": func(f *fakeFleet) { f.nodes[0].fails = map[string]int{"/policy": http.StatusForbidden} },
	} {
		t.Run(want, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := replicatedFleet()
				change(f)
				o := laterState(t, f.admin()).Overview()
				if _, err := o.Check(); err != nil {
					t.Errorf("the plain check fails: %v", err)
				}
				if got := fmt.Sprint(o.CheckStrictly()); !strings.Contains(got, want) {
					t.Errorf("the strict check says %s", got)
				}
			})
		})
	}
}

func TestStrictCheckDoesNotTrustAnEarlierRelease(t *testing.T) {
	if new(Overview).CheckStrictly() == nil {
		t.Error("an overview without the field hazards passes")
	}
}
