package server

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nsqio/go-nsq"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// The team manages invoices*, and so the dead-letter topic that it shares with wages.
func TestADeadLetterNeedsTheRightToItsOrigin(t *testing.T) {
	m := newSharedMesh(t)
	at, pages := m.a.Addresses().HTTP, m.b.Addresses().AdminHTTP+"/api/v1"
	const dead = "?topic=invoices_dead&channel=c"
	letters := func() string {
		_, text := call(t, m.admin, "GET", at+"/messages/find"+dead+"&state=waiting,in-flight", "")
		return text
	}
	take := func(topic string) (*testkit.Client, testkit.Message) {
		c := testkit.Dial(t, m.a.Addresses().TCP)
		var login strings.Builder
		auth, _ := nsq.Auth(m.admin)
		auth.WriteTo(&login)
		c.Send(login.String(), "SUB "+topic+" c\nRDY 1\n")
		c.Answer()
		c.Answer()
		return c, c.Message()
	}
	giveUp := func(topic string) {
		mustPost(t, m.admin, at+"/policy/set?pattern="+topic, `{"max-attempts":1,"dead-letter-topic":"invoices_dead"}`)
		mustPost(t, m.admin, at+"/pub?topic="+topic, "of "+topic)
		c, message := take(topic)
		c.Send("RDY 0\nREQ " + message.ID + " 0\n")
		testkit.Wait(t, "a letter of "+topic, func() bool { return strings.Contains(letters(), "of "+topic) })
	}
	mustPost(t, m.admin, at+"/policy/set?pattern=invoices_dead", `{"retain":"1h"}`)
	mustPost(t, m.admin, at+"/topic/create?topic=invoices_dead", "")
	mustPost(t, m.admin, at+"/channel/create"+dead, "")
	giveUp("wages")
	giveUp("invoices0")

	for _, target := range []string{
		at + "/channel/peek" + dead, at + "/messages/find" + dead, at + "/messages?topic=invoices_dead",
		pages + "/messages" + dead, pages + "/topics/invoices_dead/channels/c/messages",
	} {
		var text string
		testkit.Wait(t, "her letter in "+target, func() bool {
			_, text = call(t, m.team, "GET", target, "")
			return strings.Contains(text, "invoices0")
		})
		if strings.Contains(text, "wages") {
			t.Errorf("%s shows her the letter of others: %s", target, text)
		}
	}

	const action = `{"kind":%q,"topic":"invoices_dead","channel":"c","to":"invoices_moved"}`
	for i, request := range [][2]string{
		{at + "/channel/waiting/return" + dead}, {at + "/channel/waiting/drop" + dead}, {at + "/channel/waiting/move" + dead + "&to=invoices_moved"},
		{pages + "/actions", fmt.Sprintf(action, "send-back")}, {pages + "/actions", fmt.Sprintf(action, "drop-waiting")},
		{pages + "/actions", fmt.Sprintf(action, "move-waiting")},
	} {
		giveUp(fmt.Sprint("invoices", i+1))
		mustPost(t, m.team, request[0], request[1])
		if left := letters(); !strings.Contains(left, "of wages") || strings.Contains(left, "of invoices") {
			t.Fatalf("%s leaves %s, want only the letter of others", request, left)
		}
	}

	take("invoices_dead")
	if _, text := call(t, m.team, "POST", at+"/channel/move"+dead+"&to=invoices_moved", ""); text != `{"messages":0,"withheld":true}` {
		t.Errorf("got %s for a letter of others in flight", text)
	}
}
