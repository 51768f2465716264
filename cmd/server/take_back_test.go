package server

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

func TestActionTakesARelayedJobBackOnce(t *testing.T) {
	t.Parallel()
	a, b := startWith(t, nil, func(*Options) {})
	atA, poll := a.Addresses().HTTP, b.Addresses().HTTP+pollJobs+"&timeout=15m"
	mustPost(t, "", atA+"/pub?topic=jobs", "x")
	job := receiveOne(t, "", poll)
	for _, path := range []string{"/channel/requeue", "/channel/release"} {
		target := b.Addresses().HTTP + path + "?topic=jobs&channel=c&relayed=false&id=" + job.ID
		if got := wantAnswer(t, "", "POST", target, http.StatusOK); got != `{"messages":0}` {
			t.Fatalf("%s at the worker's node answers %s", path, got)
		}
	}
	for i := range 10 {
		kind := []string{"requeue", "release-message"}[i%2]
		action := fmt.Sprintf(`{"kind":%q,"topic":"jobs","channel":"c","ids":[%q]}`, kind, job.ID)
		_, result := call(t, "", "POST", a.Addresses().AdminHTTP+"/api/v1/actions", action)
		if !strings.Contains(result, " 1 message") || strings.Contains(result, " 2 messages") {
			t.Fatalf("%s answers %s", kind, result)
		}
		if job = receiveOne(t, "", poll); job.Attempts != i+2 {
			t.Fatalf("after %d actions came attempt %d", i+1, job.Attempts)
		}
	}
	mustPost(t, "", atA+"/finish?receipt="+job.Receipt, "")
}

func TestActionTakesAJobBackWithoutTheNodeThatStoresIt(t *testing.T) {
	t.Parallel()
	named := func(name string) func(*Options) { return func(o *Options) { o.NodeName = name } }
	a, b := startWith(t, named("a"), named("b"))
	source := startNode(t, func(o *Options) { o.GossipSeeds = []string{a.Addresses().Gossip} })
	mustPost(t, "", source.Addresses().HTTP+"/pub?topic=jobs", "x")
	a.post(t, "/topic/create?topic=jobs")
	a.post(t, "/channel/create?topic=jobs&channel=c")
	poll := b.Addresses().HTTP + pollJobs + "&timeout=15m"
	job := receiveOne(t, "", poll)
	for i, ids := range []string{`["` + job.ID + `"]`, "[]"} {
		action := `{"kind":"requeue","topic":"jobs","channel":"c","nodes":["a","b"],"ids":` + ids + "}"
		testkit.Wait(t, "all nodes to be known", func() bool { return len(b.registry.Lookups.View().Topic("jobs").Nodes()) == 3 })
		if _, result := call(t, "", "POST", b.Addresses().AdminHTTP+"/api/v1/actions", action); !strings.Contains(result, " 1 message") {
			t.Fatalf("%s answers %s", action, result)
		}
		if job = receiveOne(t, "", poll); job.Attempts != i+2 {
			t.Fatalf("after %d actions came attempt %d", i+1, job.Attempts)
		}
	}
	mustPost(t, "", b.Addresses().HTTP+"/finish?receipt="+job.Receipt, "")
}
