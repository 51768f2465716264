package browser

import (
	"encoding/json"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// onCall is a shop with users, and an operator who has only the pages.
type onCall struct {
	*tab
	*shop

	fixed    atomic.Bool  // the consumer of refunds no longer fails on the poisoned one
	poisoned atomic.Int64 // how often it has finished that one
}

const poisonedRefund = `{"refund":"poisoned"}`

func TestOperatorDoesEveryJobOnThePages(t *testing.T) {
	t.Parallel()
	b := startBrowser(t)
	users := filepath.Join(t.TempDir(), "users")
	addUser(t, users, "adam", "secret of adam", "admin")
	addUser(t, users, "vera", "secret of vera", "--manage=invoices*", "--view=orders")
	o := &onCall{shop: startShop(t, "--auth-file="+users)}
	o.tab = b.open("http://"+o.nodes[0].addr.AdminHTTP, 1280, 900)
	o.logIn("adam", "secret of adam")
	for _, job := range []func(){
		o.setPolicies, o.publishRefunds, o.findTheStuckChannel, o.findAMessage, o.sendDeadLettersBack, o.replay, o.seeWhetherATopicIsSafe,
		o.seeWhereTheDiskGoes, o.drain, o.seeWhatIsAtRisk, o.seeOnlyHerTopics,
	} {
		job()
	}
	o.checkNoErrors()
}

// says reloads a page until it has the words, in which one space stands for any white space. Then it checks its accessibility.
func (p *tab) says(path string, words ...string) {
	p.t.Helper()
	var text string
	hasWords := func() bool {
		p.visit(path)
		text = strings.Join(strings.Fields(p.value("document.querySelector('main').innerText")), " ")
		return !slices.ContainsFunc(words, func(w string) bool { return !strings.Contains(text, w) })
	}
	if !testkit.Poll(patience, 200*time.Millisecond, hasWords) {
		p.t.Fatalf("%s does not say %q: %s", path, words, text)
	}
	p.checkAccessibility()
}

// done checks that the last action has succeeded, and that its result has the words.
func (p *tab) done(words string) {
	p.t.Helper()
	if text := p.text(".notice.good"); text == "" || !strings.Contains(text, words) {
		p.t.Errorf("not done, or without %q: %s", words, p.text("main"))
	}
}

// fill sets the fields of a form, given as name, value pairs.
func (p *tab) fill(pairs ...string) {
	p.t.Helper()
	for pair := range slices.Chunk(pairs, 2) {
		value, _ := json.Marshal(pair[1])
		p.value(`document.querySelector('main [name="` + pair[0] + `"]').value = ` + string(value))
	}
}

func (p *tab) logIn(name, password string) {
	p.t.Helper()
	p.visit("/topics/orders")
	p.run(chromedp.SendKeys(chromedp.CSS("[name=user]"), name), chromedp.SendKeys(chromedp.CSS("[name=password]"), password))
	p.press("Log in")
}

func (o *onCall) setPolicies() {
	for _, fields := range [][]string{
		{"pattern", "refunds", "set.replicas", "3", "set.retain", "7d", "set.max-attempts", "2", "set.dead-letter-topic", "failed"},
		{"pattern", "clicks", "set.durability", "memory"},
	} {
		o.visit("/policies")
		o.press("Set a policy")
		o.fill(fields...)
		o.press("Set the policy")
		o.done(fields[1])
	}
	o.says("/policies", "Inherited safety", "failed replicas=3 refunds")
	testkit.Wait(o.t, "three complete journals", func() bool {
		o.visit("/mesh")
		return o.value(`document.querySelectorAll("[aria-labelledby=journals] .tag.good").length`) == "3"
	})
}

// publishRefunds leaves a known number of messages of each durability on carl. One of the refunds becomes a dead letter.
func (o *onCall) publishRefunds() {
	carl := o.nodes[2]
	testkit.Wait(o.t, "the policies on carl", func() bool { return strings.Contains(get(o.t, carl.nsqd("/policy")), "clicks") })
	for _, path := range []string{"/topic/create?topic=refunds", "/channel/create?topic=refunds&channel=bank", "/channel/create?topic=refunds&channel=audit"} {
		post(o.t, carl.nsqd(path), "")
	}
	post(o.t, carl.nsqd("/mpub?topic=refunds"), strings.Repeat(`{"refund":"usual"}`+"\n", 18)+`{"refund":"rare"}`+"\n"+poisonedRefund)
	post(o.t, carl.nsqd("/mpub?topic=invoices"), strings.Repeat(strings.Repeat("x", 1050)+"\n", 50))
	post(o.t, carl.nsqd("/mpub?topic=clicks"), strings.Repeat("click\n", 30))
	o.consume(o.t, "refunds", "bank", 10, func(m *nsq.Message) error {
		if string(m.Body) == poisonedRefund && o.fixed.Load() {
			o.poisoned.Add(1)
		} else if string(m.Body) == poisonedRefund {
			m.RequeueWithoutBackoff(0)
		}
		return nil
	})
}

func (o *onCall) findTheStuckChannel() {
	o.says("/", "refunds / audit 20 messages waiting and no consumer")
}

func (o *onCall) findAMessage() {
	o.visit("/topics/refunds")
	o.press("View messages")
	o.fill("filter", "topic:refunds rare")
	o.press("Search")
	if found := o.value(`document.querySelectorAll("article.message").length`); found != "1" || !strings.Contains(o.text("article.message pre"), `"rare"`) {
		o.t.Errorf("found %s messages, want the rare one: %s", found, o.text("main"))
	}
}

func (o *onCall) sendDeadLettersBack() {
	o.says("/", "1 dead letter of refunds")
	o.says("/topics/refunds/bank", "Lost 0", "Dead-lettered 1")
	o.says("/messages?state=dead", "Dead letters 1", "poisoned", "from refunds/bank")
	o.press("failed")
	o.fixed.Store(true)
	o.press("Send back all")
	o.press("Send back")
	o.done("1 message")
	testkit.Wait(o.t, "the letter at its consumer", func() bool { return o.poisoned.Load() > 0 })
}

func (o *onCall) replay() {
	before := o.poisoned.Load()
	o.visit("/topics/refunds/bank")
	o.press("Replay")
	o.fill("since", "10 minutes ago")
	o.press("Replay")
	if text := o.text("main [role=status]"); !strings.Contains(text, "This delivers 20 messages again") {
		o.t.Errorf("the typed time got no number of messages: %s", o.text("main"))
	}
	o.press("Replay")
	o.done("redelivering 20 messages")
	testkit.Wait(o.t, "a finished refund that comes again", func() bool { return o.poisoned.Load() > before })
}

func (o *onCall) seeWhetherATopicIsSafe() {
	o.says("/topics", "refunds replicated 3 of 3 replicas retains 7d", "invoices fsync", "clicks memory")
	o.says("/topics/refunds", "messages survive the loss of 1 machine", "3 of 3, on different nodes")
	o.says("/topics/failed", "inherited with its dead letters")
}

func (o *onCall) seeWhereTheDiskGoes() {
	o.says("/disk", "invoices 5", "refunds", "Journals") // between 50 and 60 KiB, whatever a journal adds to a body
	o.press("carl")
	o.says(o.path(), "on 1 node", "invoices 5")
}

func (o *onCall) drain() {
	o.visit("/nodes/bert")
	o.press("Drain")
	if text := o.text(".notice.bad"); !strings.Contains(text, "Only 2 of 3 replicas of") || !strings.Contains(text, "refunds") {
		o.t.Errorf("no warning before the drain: %s", o.text("main"))
	}
	o.press("Drain the node")
	o.done("draining")
	o.says("/nodes/bert", "Drain progress")
	o.press("Cancel the drain")
	o.press("Cancel the drain")
	o.done("no longer draining")
	o.says("/events", "Cancel drain")
	o.says("/risk", "All nodes answer, and no single failure")
}

func (o *onCall) seeWhatIsAtRisk() {
	onCarl := []string{"clicks 0 0 30", "invoices 0 50 0", "refunds 20 0 0"}
	o.says("/nodes/carl", onCarl...)
	o.nodes[2].Kill()
	// The number on its disk varies with the shop's traffic.
	o.says("/", "carl has been dead", "20 safe on other nodes", "waiting on its disk, 30 lost from memory", "one more failure stops")
	o.press("What is at risk")
	o.says(o.path(), append(onCarl, "Start carl again on its data directory")...)
	o.says("/topics/refunds/audit", "2 of 3 replicas", "Depth 20 ", "carl has been dead")
}

func (o *onCall) seeOnlyHerTopics() {
	o.click(`form[action="/logout"] button`)
	o.logIn("vera", "secret of vera")
	for path, hers := range map[string]string{"/": "carl", "/topics": "invoices", "/risk": "invoices 0 50 0", "/disk": "By topic"} {
		o.says(path, hers)
		if text := o.text("main"); strings.Contains(text, "refunds") || strings.Contains(text, "clicks") {
			o.t.Errorf("%s shows her the topics of others: %s", path, text)
		}
	}
}
