package server

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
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
