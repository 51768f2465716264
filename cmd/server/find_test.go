package server

import (
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
	"github.com/nsqmesh/nsqmesh/node/access"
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

func TestACancelByAFieldTakesNothingThatItsSenderCouldNot(t *testing.T) {
	file, tokens := filepath.Join(t.TempDir(), "users"), map[string]string{}
	add := func(name string, role access.Role, grants ...access.Grant) {
		if err := access.AddToken(file, name, role, func(token string) error { tokens[name] = token; return nil }, grants...); err != nil {
			t.Fatal(err)
		}
	}
	add("root", access.Admin)
	add("publisher", access.Nobody, grant(t, "publish", "*"))
	add("billing", access.Nobody, grant(t, "publish", "*"), grant(t, "consume", "*:billing"))
	add("shop", access.Nobody, grant(t, "publish", "*"), grant(t, "consume", "*"))
	at := startNode(t, func(o *Options) { o.AuthFile, o.AuthClients = file, true }).Addresses().HTTP
	mustPost(t, tokens["root"], at+"/policy/set?pattern=orders", `{"dead-letter-topic":"dead"}`)
	mustPost(t, tokens["root"], at+"/topic/create?topic=orders", "")
	for _, channel := range []string{"billing", "shipping"} {
		mustPost(t, tokens["root"], at+"/channel/create?topic=orders&channel="+channel, "")
	}
	mustPost(t, tokens["root"], at+"/pub?topic=orders", `{"id":1}`)
	for _, c := range []struct{ sender, topic, want string }{
		{"publisher", "orders", "403"}, {"billing", "orders", "403"}, {"shop", "orders", `200 {"result":"cancelled"`},
		{"shop", "dead", "403"}, {"root", "dead", `200 {"result":"unknown"`},
	} {
		status, text := call(t, tokens[c.sender], "POST", at+"/cancel?field=/id&id=1&topic="+c.topic, "")
		if got := fmt.Sprint(status, " ", text); !strings.HasPrefix(got, c.want) {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}
