package server

import (
	"encoding/json"
	"fmt"
	"html"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/testing/simnet"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
	"github.com/nsqmesh/nsqmesh/node/access"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// reject publishes a job to a queue, whose channel exists or is ephemeral, and gives it up.
func (n virtualNode) reject(queue, body string) {
	n.t.Helper()
	n.mustPost("/receive?wait=0s&timeout=10m&"+queue, "")
	n.mustPost("/pub?"+queue, body)
	n.mustPost("/reject?error=no+"+body+"&receipt="+n.receiveOne(queue).Receipt, "")
	time.Sleep(time.Second)
}

func TestAQueueReachesItsLettersInTheDefaultTopic(t *testing.T) {
	t.Parallel()
	onVirtualTime(t, func(t *testing.T, m virtualMesh) {
		first, second := m.start(1), m.start(2)
		const other = "topic=plain&channel=other"
		first.wantQueueCall("count-letters", plainQueue, changed(0))
		first.reject(plainQueue, "a")
		second.reject(plainQueue, "b")
		second.reject(ordersQueue, "c")
		first.reject("topic=news&channel=page%23ephemeral", "d")
		first.mustPost("/policy/set?pattern=clicks", `{"dead-letter-topic":"off"}`)
		first.reject("topic=clicks&channel=c", "e")
		first.mustPost("/channel/create?"+other, "")

		if got := first.jobsOf("topic=" + policy.DefaultDeadLetters); !slices.Equal(got, []string{"a", "b", "c"}) {
			t.Errorf("the default topic has %q", got)
		}
		var listed admin.QueueJobs
		first.decode("GET", "/api/v1/queue/jobs?state=dead&"+ordersQueue, "", &listed)
		if len(listed.Jobs) != 1 || listed.Jobs[0].Attempts != 1 || listed.Jobs[0].Error != "no c" {
			t.Errorf("listed %+v", listed.Jobs)
		}
		state, err := first.admin.State(t.Context())
		noError(t, err)
		if !slices.ContainsFunc(state.Alerts(), func(a admin.Alert) bool { return a.Kind == admin.DeadLetters && a.Text == "3 dead letters" }) {
			t.Errorf("the alerts are %+v", state.Alerts())
		}
		first.wantQueueCall("count-letters", "topic=clicks&channel=c", changed(0))
		first.wantQueueCall("send-back", other, changed(0))
		first.wantQueueCall("count-letters", plainQueue, changed(2))

		m.net.Split([]*simnet.Host{first.host}, []*simnet.Host{second.host})
		for _, verb := range []string{"count-letters", "send-back"} {
			first.wantQueueCall(verb, plainQueue, nothingChanged)
		}
		m.net.Heal()
		time.Sleep(time.Minute)
		first.wantQueueCall("send-back", plainQueue, changed(2))
		first.wantQueueCall("counts", plainQueue, counted(2, 0, 0, false))
		first.wantQueueCall("counts", other, counted(0, 0, 0, false))

		first.mustPost("/policy/set?pattern=orders", `{"dead-letter-topic":"orders_dead"}`)
		first.reject(ordersQueue, "f")
		if got := first.jobsOf(ordersQueue + "&state=dead"); !slices.Equal(got, []string{"c", "f"}) {
			t.Errorf("with a topic of its own, the queue has the letters %q", got)
		}
		first.wantQueueCall("count-letters", ordersQueue, changed(2))
		first.wantQueueCall("send-back", ordersQueue, changed(2))
	})
}

func TestNothingThatIsMeantForJobsStopsOrTakesDefaultLetters(t *testing.T) {
	t.Parallel()
	onVirtualTime(t, func(t *testing.T, m virtualMesh) {
		n := m.start(1, func(o *Options) { o.MaxTopics = 1 })
		n.mustPost("/policy/set?pattern=*", `{"max-depth":1,"message-ttl":"1m","max-topics":1}`)
		n.reject(plainQueue, "a")
		n.reject(plainQueue, "b")
		time.Sleep(10 * time.Minute)

		n.wantAnswer("/receive?wait=0s&channel=spy&topic="+policy.DefaultDeadLetters, http.StatusBadRequest, "takes no consumers")
		n.wantAnswer("/channel/create?channel=spy&topic="+policy.DefaultDeadLetters, http.StatusBadRequest, "no channels")
		wantServed(t, n.lookupdAPI, "POST", "/channel/create?channel=spy&topic="+policy.DefaultDeadLetters, http.StatusBadRequest, "no channels")
		if channels := n.broker.FindTopic(policy.DefaultDeadLetters).Channels(); len(channels) > 0 {
			t.Errorf("a refused worker has left %d channels", len(channels))
		}
		ofOlderNode, err := n.broker.FindTopic(policy.DefaultDeadLetters).Channel("archive")
		noError(t, err)
		if _, err := ofOlderNode.Subscribe(nil, queue.Terms{Remote: true}); err == nil {
			t.Error("another node may relay the letters to its consumers")
		}
		n.wantQueueCall("count-letters", plainQueue, changed(2))

		var comparison api.Comparison
		n.decode("POST", "/definition/compare", `{"topics":{"plain":["c"]},"prune":true}`, &comparison)
		if _, export := n.call("GET", "/definition", ""); strings.Contains(export, "nsqmesh_dead") || !strings.Contains(export, "plain") || len(comparison.Delete) > 0 {
			t.Errorf("the export is %s, and pruning deletes %v", export, comparison.Delete)
		}
	})
}

func TestASidecarKeepsNoDefaultLetter(t *testing.T) {
	t.Parallel()
	onVirtualTime(t, func(t *testing.T, m virtualMesh) {
		permanent, sidecar := m.start(1), m.start(2, func(o *Options) { o.Sidecar = true })
		sidecar.reject(plainQueue, "a")
		sidecar.stop()
		time.Sleep(time.Second)
		permanent.wantQueueCall("send-back", plainQueue, changed(1))
	})
}

func TestARetryThatWouldOutlastItsTTLComesAfterAnHour(t *testing.T) {
	t.Parallel()
	onVirtualTime(t, func(t *testing.T, m virtualMesh) {
		n := m.start(1)
		n.mustPost("/policy/set?pattern=plain", `{"message-ttl":"2h"}`)
		n.mustPost("/mpub?topic=plain", "a\nb")
		for _, delay := range []string{"3h", "90m"} {
			n.mustPost("/fail?delay="+delay+"&receipt="+n.receiveOne(plainQueue).Receipt, "")
		}
		time.Sleep(61 * time.Minute)
		n.wantQueueCall("counts", plainQueue, counted(1, 1, 0, false))
		if !strings.Contains(n.log.String(), "delay=3h") {
			t.Error("the log does not name the delay that was shortened")
		}
	})
}

func TestAReleasedJobKeepsItsLastAttemptWithoutANamedTopic(t *testing.T) {
	t.Parallel()
	onVirtualTime(t, func(t *testing.T, m virtualMesh) {
		n := m.start(1)
		n.mustPost("/policy/set?pattern=plain", `{"max-attempts":1}`)
		n.mustPost("/pub?topic=plain", "a")
		n.receiveOne(plainQueue)
		n.mustPost("/channel/requeue?"+plainQueue, "")
		time.Sleep(time.Second)
		n.wantQueueCall("counts", plainQueue, counted(1, 0, 0, false))
	})
}

func TestDefaultLettersOfAReplicatedTopicOutliveTheirNode(t *testing.T) {
	t.Parallel()
	onVirtualTime(t, func(t *testing.T, m virtualMesh) {
		nodes := m.startReplicated()
		nodes[0].reject(plainQueue, "before") // the topic exists before the replicas change
		nodes[0].mustPost("/policy/set?pattern=orders", `{"replicas":"1"}`)
		time.Sleep(time.Minute)
		nodes[0].mustPost("/policy/set?pattern=orders", `{"replicas":"3"}`)
		time.Sleep(time.Minute)
		nodes[0].mustPost("/reject?receipt="+nodes[0].receiveOne(ordersQueue).Receipt, "")
		time.Sleep(time.Second)
		nodes[0].stop()
		time.Sleep(time.Minute)
		nodes[1].wantQueueCall("send-back", ordersQueue, changed(1))
	})
}

// The team manages invoices*, and has no right to the default topic.
func TestATeamReachesOnlyItsOwnDefaultLetters(t *testing.T) {
	m := newSharedMesh(t)
	at, pages := m.a.Addresses().HTTP, m.b.Addresses().AdminHTTP
	const all, hers = "?topic=" + policy.DefaultDeadLetters, "?topic=invoices&channel=billing"
	letters := func() (found api.Found, text string) {
		_, text = call(t, m.admin, "GET", at+"/messages/find"+all, "")
		noError(t, json.Unmarshal([]byte(text), &found))
		return found, text
	}
	reject := func(topic string) {
		mustPost(t, m.admin, at+"/pub?topic="+topic, "of "+topic)
		var got struct{ Messages []api.ReceivedMessage }
		_, text := call(t, m.admin, "POST", at+"/receive?wait=30s&channel=billing&topic="+topic, "")
		noError(t, json.Unmarshal([]byte(text), &got))
		mustPost(t, m.admin, at+"/reject?receipt="+got.Messages[0].Receipt, "")
		testkit.Wait(t, "the second node to find the letter of "+topic, func() bool {
			_, cached := call(t, m.admin, "GET", pages+"/api/v1/topics/"+policy.DefaultDeadLetters+"/messages", "")
			_, fresh := call(t, m.admin, "GET", pages+"/api/v1/messages"+all, "")
			return strings.Contains(cached, `"dead_letter"`) && strings.Contains(fresh, "of "+topic)
		})
	}
	wantLeft := func(after string) {
		t.Helper()
		if _, left := letters(); !strings.Contains(left, "of wages") || !strings.Contains(left, "of nobody") || strings.Contains(left, "of invoices") {
			t.Fatalf("%s leaves %s, want only the letters of others", after, left)
		}
		mustPost(t, m.admin, at+"/channel/empty"+hers, "")
	}
	reject("wages")
	mustPost(t, m.admin, at+"/pub"+all, "of nobody")
	reject("invoices")

	if answer, err := subscribe(t, m.a, m.admin, policy.DefaultDeadLetters, "archive"); err == nil || !strings.Contains(err.Error(), "dead-letter") {
		t.Errorf("a subscription gets %v, %v", answer, err)
	}
	for _, target := range []string{
		at + "/messages/find?state=dead", at + "/messages/find" + hers, at + "/api/v1/queue/jobs" + hers + "&state=dead",
		pages + "/api/v1/messages?state=dead", pages + "/messages?state=dead",
	} {
		if _, text := call(t, m.team, "GET", target, ""); !strings.Contains(text, "of invoices") || regexp.MustCompile(`wages|of nobody|"withheld":true`).MatchString(text) {
			t.Errorf("%s shows her %s", target, text)
		}
	}
	for _, request := range [][3]string{
		{"GET", at + "/messages/find" + all}, {"GET", at + "/api/v1/queue/counts" + all}, {"POST", at + "/topic/waiting/drop" + all},
		{"GET", at + "/api/v1/queue/count-letters?topic=wages&channel=billing"}, {"POST", at + "/api/v1/queue/send-back?topic=wages&channel=billing"},
		{"POST", pages + "/api/v1/actions", `{"kind":"drop-waiting","topic":"nsqmesh_dead"}`},
	} {
		if status, text := call(t, m.team, request[0], request[1], request[2]); status != http.StatusForbidden {
			t.Errorf("%s answers %d %s", request, status, text)
		}
	}
	_, list := call(t, m.team, "GET", pages+"/messages?state=dead", "")
	link := regexp.MustCompile(`href="([^"]*send-back[^"]*)"`).FindStringSubmatch(list)
	if link == nil {
		t.Fatalf("her page offers no send-back: %s", list)
	}
	if status, text := call(t, m.team, "GET", pages+html.UnescapeString(link[1]), ""); status != http.StatusOK {
		t.Errorf("%s answers %d %s", link[1], status, text)
	}

	details := regexp.MustCompile(`href="(/messages[^"]*id=[^"]*)"`).FindAllStringSubmatch(list, -1)
	for _, link := range details {
		if _, text := call(t, m.team, "GET", pages+html.UnescapeString(link[1]), ""); !strings.Contains(text, "of invoices") && !strings.Contains(link[1], "hex") {
			t.Errorf("%s answers %s", link[1], text)
		}
	}
	if len(details) == 0 {
		t.Error("her page has no link to the letter")
	}

	mustPost(t, m.team, at+"/api/v1/queue/send-back"+hers, "")
	wantLeft("a send-back of her queue")
	for _, kind := range []admin.Kind{admin.SendBack, admin.DropWaiting} {
		reject("invoices")
		var ids []string
		found, _ := letters()
		for _, letter := range found.Messages {
			ids = append(ids, letter.ID)
		}
		mustPost(t, m.team, pages+"/api/v1/actions", fmt.Sprintf(`{"kind":%q,"topic":"nsqmesh_dead","ids":["%s"]}`, kind, strings.Join(ids, `","`)))
		wantLeft(string(kind) + " of all ids")
	}

	var reader string
	noError(t, access.AddToken(m.file, "reader", access.Nobody, func(token string) error { reader = token; return nil },
		grant(t, "consume", policy.DefaultDeadLetters), grant(t, "consume", "*:mail")))
	for _, target := range []string{at + "/messages/find" + all, at + "/topic/peek" + all, pages + "/api/v1/messages" + all, pages + "/api/v1/topics/nsqmesh_dead/messages"} {
		var status int
		var text string
		testkit.Wait(t, "the new token at "+target, func() bool { status, text = call(t, reader, "GET", target, ""); return status == http.StatusOK })
		if strings.Contains(text, `"id"`) {
			t.Errorf("with rights to the default topic and to other channels, %s shows %s", target, text)
		}
	}
}
