package server

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/testkit"
)

func TestASearchShowsOnlyTopicsThatItsUserMayConsume(t *testing.T) {
	t.Parallel()
	m := newSharedMesh(t)
	a, b := m.a.Addresses(), m.b.Addresses()
	mustPost(t, m.admin, a.HTTP+"/policy/set?pattern=invoices", `{"max-attempts":1,"dead-letter-topic":"salaries_dead"}`)
	mustPost(t, m.admin, a.HTTP+"/pub?topic=orders", "their own")
	mustPost(t, m.admin, a.HTTP+"/pub?topic=invoices", privateBody) // once it is in salaries_dead
	failing, _ := nsq.NewConsumer("invoices", "billing", loginConfig(m.admin))
	failing.SetLogger(nil, nsq.LogLevelError)
	failing.AddHandler(nsq.HandlerFunc(func(m *nsq.Message) error { m.RequeueWithoutBackoff(0); return nil }))
	if err := failing.ConnectToNSQD(a.TCP); err != nil {
		t.Fatal(err)
	}
	defer failing.Stop()
	testkit.Wait(t, "a dead letter", func() bool {
		_, text := call(t, m.admin, "GET", b.HTTP+"/messages/find?topic=invoices", "")
		return strings.Contains(text, `"topic":"salaries_dead"`) && !strings.Contains(text, "in_flight")
	})
	for _, search := range []string{b.HTTP + "/messages/find?", b.LookupHTTP + "/messages/find?", b.AdminHTTP + "/api/v1/messages?", b.AdminHTTP + "/messages?"} {
		for _, query := range []string{"", "topic=*", "topic=orders&topic=invoices&topic=s*"} {
			if status, text := call(t, m.team, "GET", search+query, ""); status != http.StatusOK || showsBody(text) || !strings.Contains(text, "their own") {
				t.Errorf("%s%s: %d %s", search, query, status, text)
			}
			if _, text := call(t, m.admin, "GET", search+query, ""); !showsBody(text) {
				t.Errorf("%s%s shows an admin only %s", search, query, text)
			}
		}
		for _, query := range []string{"topic=salaries", "topic=orders&topic=salaries_dead", "topic=orders&channel=mail"} {
			if status, text := call(t, m.team, "GET", search+query, ""); status != http.StatusForbidden {
				t.Errorf("%s%s: %d %s", search, query, status, text)
			}
		}
	}
	if status, text := call(t, m.team, "GET", b.HTTP+"/messages/find?topic=invoices&state=dead", ""); status != http.StatusForbidden {
		t.Errorf("dead letters in a topic of others: %d %s", status, text)
	}
}

// Of the topic orders, the team may consume only the channel billing.
func TestAttemptsNeedTheRightToConsumeTheirChannel(t *testing.T) {
	t.Parallel()
	m := newSharedMesh(t)
	a, b := m.a.Addresses(), m.b.Addresses()
	retryOnce := func(topic string) (id string) {
		c := testkit.Dial(t, a.TCP)
		var login strings.Builder
		auth, _ := nsq.Auth(m.admin)
		auth.WriteTo(&login)
		c.Send(login.String(), "SUB "+topic+" mail\nRDY 1\n")
		c.Answer()
		c.Answer()
		mustPost(t, m.admin, a.HTTP+"/pub?topic="+topic, "job")
		id = c.Message().ID
		c.Send("REQ " + id + " 0\n")
		c.Send("FIN " + c.Message().ID + "\n")
		return id
	}
	for _, topic := range []string{"wages", "orders"} {
		id := retryOnce(topic)
		for _, search := range []string{b.HTTP + "/messages/find?", b.LookupHTTP + "/messages/find?", b.AdminHTTP + "/api/v1/messages?", b.AdminHTTP + "/messages?"} {
			target := search + "attempts=true&id=" + id
			testkit.Wait(t, "an admin to see the attempts at "+target, func() bool {
				_, text := call(t, m.admin, "GET", target, "")
				return strings.Contains(text, "requeued") && strings.Contains(text, "finished")
			})
			for _, topics := range []string{"", "&topic=*", "&topic=" + topic} {
				if _, text := call(t, m.team, "GET", target+topics, ""); strings.Contains(text, "requeued") {
					t.Errorf("%s%s shows another team %s", target, topics, text)
				}
			}
		}
	}
}

func TestASearchTakesSeveralIDsAndLeavesOutBodies(t *testing.T) {
	t.Parallel()
	m := newSharedMesh(t)
	a, search := m.a.Addresses(), m.b.Addresses().HTTP+"/messages/find?topic=parcels&"
	mustPost(t, m.admin, a.HTTP+"/mpub?topic=parcels", "one\ntwo\nthree")
	find := func(query string) []api.FoundMessage {
		var found api.Found
		_, text := call(t, m.admin, "GET", search+query, "")
		json.Unmarshal([]byte(text), &found)
		return found.Messages
	}
	var all []api.FoundMessage
	testkit.Wait(t, "all messages", func() bool { all = find(""); return len(all) == 3 })
	got := find("no_bodies=true&any_id=" + all[2].ID + "," + all[0].ID)
	if len(got) != 2 || got[0].ID != all[0].ID || got[1].ID != all[2].ID || got[0].Bytes() != nil {
		t.Errorf("got %+v, want the first and the last message without bodies", got)
	}
	for _, bad := range []string{"", "x", all[0].ID + ",", strings.Repeat(all[0].ID+",", 1000) + all[0].ID} {
		if status, text := call(t, m.admin, "GET", search+"any_id="+bad, ""); status != http.StatusBadRequest {
			t.Errorf("any_id=%.40s: %d %s", bad, status, text)
		}
	}
	if status, text := call(t, m.admin, "POST", a.HTTP+"/topic/waiting/drop?topic=parcels&any_id="+all[0].ID, ""); !strings.Contains(text, "narrows only a search") {
		t.Errorf("a drop that would ignore any_id: %d %s", status, text)
	}
}
