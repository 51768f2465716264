package server

import (
	"net/http"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// The team manages invoices*, and so the dead-letter topic that it shares with wages.
func TestFindingADeadLetterNeedsTheRightToItsOrigin(t *testing.T) {
	m := newSharedMesh(t)
	nodes := []string{m.a.Addresses().HTTP, m.b.Addresses().HTTP}
	at := nodes[0]
	mustPost(t, m.admin, at+"/policy/set?pattern=invoices_dead", `{"replace":"/id"}`)
	for topic, want := range map[string]int{"invoices0": http.StatusOK, "wages": http.StatusForbidden} {
		mustPost(t, m.admin, at+"/policy/set?pattern="+topic, `{"dead-letter-topic":"invoices_dead"}`)
		mustPost(t, m.admin, at+"/topic/create?topic="+topic, "")
		mustPost(t, m.admin, at+"/channel/create?channel=c&topic="+topic, "")
		mustPost(t, m.admin, at+"/pub?topic="+topic, `{"id":"of-`+topic+`"}`)
		_, job := call(t, m.admin, "POST", at+"/receive?channel=c&wait=30s&topic="+topic, "")
		_, receipt, _ := strings.Cut(job, `"receipt":"`)
		receipt, _, _ = strings.Cut(receipt, `"`)
		mustPost(t, m.admin, at+"/reject?receipt="+receipt, "")
		for _, node := range nodes {
			find := node + "/find?topic=invoices_dead&id=of-" + topic
			testkit.Wait(t, "the letter of "+topic, func() bool {
				_, text := call(t, m.admin, "POST", find, "")
				return strings.Contains(text, "of-"+topic)
			})
			if status, text := call(t, m.team, "POST", find, ""); status != want || strings.Contains(text, "wages") {
				t.Errorf("%s answers her with %d %s, want %d", find, status, text, want)
			}
		}
	}
}
