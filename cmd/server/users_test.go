package server

import (
	"errors"
	"html"
	"net/http"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
	"github.com/nsqmesh/nsqmesh/node/access"
	"github.com/nsqmesh/nsqmesh/node/client"
)

// sharedMesh is a mesh of two nodes with built-in users. The topic salaries, which is none of the team's, has a message, a history, a
// dead-letter topic, a consumer and an event.
type sharedMesh struct {
	a, b        testNode
	file        string
	admin, team string // tokens
}

func grant(t *testing.T, kind, pattern string) access.Grant {
	t.Helper()
	g, err := access.ParseGrant(kind, pattern)
	if err != nil {
		t.Fatal(err)
	}
	return g
}

func newSharedMesh(t *testing.T) *sharedMesh {
	m := &sharedMesh{file: filepath.Join(t.TempDir(), "users")}
	if err := errors.Join(
		access.AddToken(m.file, "root", access.Admin, func(token string) error { m.admin = token; return nil }),
		access.AddToken(m.file, "team", access.Nobody, func(token string) error { m.team = token; return nil },
			grant(t, "manage", "invoices*"), grant(t, "consume", "orders*:billing")),
	); err != nil {
		t.Fatal(err)
	}
	m.a = startNode(t, func(o *Options) { o.AuthFile, o.AuthClients, o.NodeName = m.file, true, "a" })
	m.b = startNode(t, func(o *Options) {
		o.AuthFile, o.AuthClients, o.NodeName, o.GossipSeeds = m.file, true, "b", []string{m.a.Addresses().Gossip}
	})
	at := m.a.Addresses().HTTP
	mustPost(t, m.admin, at+"/policy/set?pattern=salaries", `{"retain":"1h","max-attempts":1,"dead-letter-topic":"salaries_dead"}`)
	for _, topic := range []string{"salaries", "orders", "invoices"} {
		mustPost(t, m.admin, at+"/topic/create?topic="+topic, "")
		mustPost(t, m.admin, at+"/channel/create?channel=billing&topic="+topic, "")
	}
	mustPost(t, m.admin, at+"/pub?topic=salaries", privateBody)
	mustPost(t, m.admin, at+"/channel/pause?topic=salaries&channel=billing", "")
	if _, err := subscribe(t, m.a, m.admin, "salaries", "billing"); err != nil {
		t.Fatal(err)
	}
	testkit.Wait(t, "the second node to know the topics", func() bool {
		_, text := call(t, m.admin, "GET", m.b.Addresses().AdminHTTP+"/api/v1/consumers", "")
		return strings.Contains(text, "salaries")
	})
	return m
}

func loginConfig(token string) *nsq.Config {
	config := nsq.NewConfig()
	config.AuthSecret, config.Logger = token, nil
	return config
}

// subscription receives the frames of a connection that go-nsq has logged in.
type subscription struct {
	nsq.ConnDelegate
	frames chan string // bodies, responses and errors
}

func (s subscription) OnResponse(_ *nsq.Conn, b []byte)        { s.frames <- string(b) }
func (s subscription) OnError(_ *nsq.Conn, b []byte)           { s.frames <- string(b) }
func (s subscription) OnMessage(_ *nsq.Conn, m *nsq.Message)   { m.Finish(); s.frames <- string(m.Body) }
func (subscription) OnMessageFinished(*nsq.Conn, *nsq.Message) {}
func (subscription) OnResume(*nsq.Conn)                        {}
func (subscription) OnHeartbeat(*nsq.Conn)                     {}
func (subscription) OnIOError(c *nsq.Conn, _ error)            { _ = c.Close() }
func (subscription) OnClose(*nsq.Conn)                         {}

func (s subscription) next() string {
	select {
	case frame := <-s.frames:
		return frame
	case <-time.After(testkit.Patience):
		return "nothing"
	}
}

func subscribe(t *testing.T, n testNode, token, topic, channel string) (subscription, error) {
	s := subscription{frames: make(chan string, 16)}
	c := nsq.NewConn(n.Addresses().TCP, loginConfig(token), s)
	if _, err := c.Connect(); err != nil {
		return s, err
	}
	t.Cleanup(func() { _ = c.Close() })
	if err := c.WriteCommand(nsq.Subscribe(topic, channel)); err != nil {
		return s, err
	}
	if answer := s.next(); answer != "OK" {
		return s, errors.New(answer)
	}
	return s, c.WriteCommand(nsq.Ready(1))
}

func wantError(t *testing.T, what string, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Errorf("%s: got %v, want %q", what, err, text)
	}
}

func TestATeamWorksWithItsTopicsOnly(t *testing.T) {
	m := newSharedMesh(t)
	t.Run("by TCP", m.checkTCP)
	t.Run("by HTTP", m.checkHTTP)
	t.Run("in lists", m.checkLists)
	t.Run("on pages", m.checkPages)
	t.Run("until its rights are taken away", m.checkRevoking)
}

func (m *sharedMesh) checkTCP(t *testing.T) {
	stock, err := nsq.NewProducer(m.a.Addresses().TCP, loginConfig(m.team))
	if err != nil {
		t.Fatal(err)
	}
	defer stock.Stop()
	ours, err := client.NewProducer(m.a.Addresses().TCP, loginConfig(m.team))
	if err != nil {
		t.Fatal(err)
	}
	defer ours.Stop()
	ours.SetLogger(nil, nsq.LogLevelError)
	relayed, err := subscribe(t, m.b, m.team, "invoices", "billing")
	if err != nil {
		t.Fatal(err)
	}
	for name, publish := range map[string]func(string, []byte) error{"go-nsq": stock.Publish, "our client": ours.Publish} {
		if err := publish("invoices", []byte(name)); err != nil || relayed.next() != name {
			t.Errorf("the message of %s did not arrive: %v", name, err)
		}
		wantError(t, name, publish("orders", []byte("x")), "team lacks the right to publish on orders")
	}
	for _, queue := range [][2]string{{"salaries", "billing"}, {"salaries_dead", "billing"}, {"orders", "mail"}} {
		_, err := subscribe(t, m.b, m.team, queue[0], queue[1])
		wantError(t, "SUB", err, "team lacks the right to consume on "+queue[0]+":"+queue[1])
	}
	_, err = subscribe(t, m.b, "nsq_wrong", "orders", "billing")
	wantError(t, "a wrong token", err, "E_AUTH_FAILED")
	if _, text := call(t, m.admin, "GET", m.b.Addresses().HTTP+"/metrics", ""); !strings.Contains(text, `refusals_total{door="tcp",right="consume"} 3`) {
		t.Errorf("the refusals are not counted:\n%s", text)
	}
}

func (m *sharedMesh) checkHTTP(t *testing.T) {
	a, b := m.a.Addresses(), m.b.Addresses()
	mustPost(t, m.team, b.HTTP+"/pub?topic=invoices", "x")
	mustPost(t, m.team, a.HTTP+"/channel/waiting/move?topic=invoices&channel=billing&to=invoices2", "")
	mustPost(t, m.team, b.AdminHTTP+"/api/v1/actions", `{"kind":"create-channel","topic":"invoices","channel":"audit"}`)
	for _, c := range [][3]string{
		{"GET", b.HTTP + "/messages?topic=salaries&until=0s"},
		{"GET", a.HTTP + "/topic/peek?topic=salaries_dead"},
		{"POST", a.HTTP + "/channel/waiting/move?topic=salaries&channel=billing&to=invoices"},
		{"POST", a.HTTP + "/channel/waiting/move?topic=invoices&channel=billing&to=salaries"},
		{"POST", b.LookupHTTP + "/channel/replay?topic=salaries&channel=billing&from=start"},
		{"POST", b.LookupHTTP + "/policy/change?pattern=salaries", `{"dead-letter-topic":"invoices"}`},
		{"GET", b.AdminHTTP + "/api/v1/topics/salaries/channels/billing/messages"},
		{"GET", b.AdminHTTP + "/api/v1/history?of=salaries"},
		{"GET", b.AdminHTTP + "/topics/salaries"},
		{"GET", b.AdminHTTP + "/topics/salaries/billing"},
		{"GET", b.AdminHTTP + "/actions/replay?topic=salaries&channel=billing"},
	} {
		if status, text := call(t, m.team, c[0], c[1], c[2]); status != http.StatusForbidden {
			t.Errorf("%v: %d %s", c, status, text)
		}
	}
	if _, text := call(t, m.admin, "GET", b.AdminHTTP+"/api/v1/topics/salaries/channels/billing/messages", ""); !showsBody(text) {
		t.Errorf("an admin sees no message through the other node: %s", text)
	}
}

func (m *sharedMesh) checkLists(t *testing.T) {
	a := m.a.Addresses()
	lists := []string{a.HTTP + "/stats", a.HTTP + "/stats?format=json", a.LookupHTTP + "/topics", a.LookupHTTP + "/nodes", a.LookupHTTP + "/watch?wait=0s"}
	for path := range strings.FieldsSeq("overview topics channels nodes/a consumers audit") {
		lists = append(lists, m.b.Addresses().AdminHTTP+"/api/v1/"+path)
	}
	for _, url := range lists {
		testkit.Wait(t, "salaries in "+url, func() bool { _, text := call(t, m.admin, "GET", url, ""); return strings.Contains(text, "salaries") })
		for _, token := range []string{m.team, ""} {
			if status, text := call(t, token, "GET", url, ""); strings.Contains(text, "salaries") || (token != "" && status != http.StatusOK) {
				t.Errorf("%s: %d %s", url, status, text)
			}
		}
	}
	if _, text := call(t, m.team, "GET", a.LookupHTTP+"/topics", ""); !strings.Contains(text, "orders") {
		t.Errorf("the team does not see its own topics: %s", text)
	}
}

var pageLink = regexp.MustCompile(`href="(/[^"]*)"`)

// checkPages follows every link that the team is offered, once for each path.
func (m *sharedMesh) checkPages(t *testing.T) {
	seen := map[string]bool{}
	for open := []string{"/", "/search?q=s"}; len(open) > 0; open = open[1:] {
		status, page := call(t, m.team, "GET", m.b.Addresses().AdminHTTP+open[0], "")
		if status == http.StatusForbidden || strings.Contains(page, "salaries") {
			t.Errorf("%s: status %d, names salaries: %t", open[0], status, strings.Contains(page, "salaries"))
		}
		for _, link := range pageLink.FindAllStringSubmatch(page, -1) {
			if path, _, _ := strings.Cut(link[1], "?"); !seen[path] {
				seen[path], open = true, append(open, html.UnescapeString(link[1]))
			}
		}
	}
	if !seen["/topics/orders/billing"] {
		t.Errorf("the links lead only to %v", seen)
	}
}

func (m *sharedMesh) checkRevoking(t *testing.T) {
	lost, errLost := subscribe(t, m.b, m.team, "invoices_new", "late")
	kept, errKept := subscribe(t, m.b, m.team, "orders", "billing")
	if err := errors.Join(errLost, errKept, access.SetRights(m.file, "team", access.Nobody, grant(t, "consume", "orders"))); err != nil {
		t.Fatal(err)
	}
	if frame := lost.next(); !strings.Contains(frame, "team lacks the right to consume on invoices_new:late") {
		t.Errorf("the consumer got %s", frame)
	}
	if status, text := call(t, m.team, "POST", m.b.Addresses().HTTP+"/pub?topic=invoices", "x"); status != http.StatusForbidden {
		t.Errorf("a publish got %d %s", status, text)
	}
	mustPost(t, m.admin, m.b.Addresses().HTTP+"/pub?topic=orders", "still here")
	if frame := kept.next(); frame != "still here" {
		t.Errorf("the consumer that has kept its right got %s", frame)
	}
	if err := access.Remove(m.file, "team"); err != nil {
		t.Fatal(err)
	}
	if frame := kept.next(); !strings.HasPrefix(frame, "E_AUTH_FAILED") {
		t.Errorf("the consumer of a removed user got %s", frame)
	}
}
