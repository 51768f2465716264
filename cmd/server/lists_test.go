package server

import (
	"fmt"
	"html"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/admin/pages"
	"github.com/nsqmesh/nsqmesh/node/access"
)

// pageReader follows the links of a node's web UI as one user.
type pageReader struct {
	t     *testing.T
	pages http.Handler
	user  admin.User

	// path, markup and text are those of the present page.
	path, markup, text string
}

// readerWith returns a user with a role and grants, as in a users file.
func (n virtualNode) readerWith(t *testing.T, role, grants string) *pageReader {
	file := filepath.Join(t.TempDir(), "users")
	noError(t, os.WriteFile(file, fmt.Appendf(nil, "secret %s\nuser reader %s - %s\n", strings.Repeat("s", 40), role, grants), 0o600))
	users, err := access.OpenUsers(file, slog.New(slog.DiscardHandler))
	noError(t, err)
	return &pageReader{t: t, pages: pages.New(n.admin).Handler(), user: admin.User{Principal: users.ByName("reader").Principal}}
}

var (
	anyTag      = regexp.MustCompile(`<[^>]*>`)
	hiddenField = regexp.MustCompile(`type="hidden" name="([^"]*)" value="([^"]*)"`)
)

func (r *pageReader) request(method, path, form string) *pageReader {
	r.t.Helper()
	req := httptest.NewRequestWithContext(admin.WithUser(r.t.Context(), r.user), method, path, strings.NewReader(form))
	req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	w := httptest.NewRecorder()
	if r.pages.ServeHTTP(w, req); w.Code == http.StatusSeeOther {
		return r.open(w.Header().Get("Location"))
	}
	_, r.markup, _ = strings.Cut(w.Body.String(), "<main")
	r.markup, _, _ = strings.Cut(r.markup, "</main>")
	r.path, r.text = path, html.UnescapeString(strings.Join(strings.Fields(anyTag.ReplaceAllString("<"+r.markup, " ")), " "))
	return r
}

func (r *pageReader) open(path string) *pageReader {
	r.t.Helper()
	return r.request("GET", path, "")
}

// filter types a line into the filter of dead letters.
func (r *pageReader) filter(line string) *pageReader {
	r.t.Helper()
	return r.open("/messages?state=dead&filter=" + url.QueryEscape(line))
}

// follow opens the first link with a text.
func (r *pageReader) follow(text string) *pageReader {
	r.t.Helper()
	link := regexp.MustCompile(`href="([^"]*)"[^>]*>` + regexp.QuoteMeta(text) + `</a>`).FindStringSubmatch(r.markup)
	if link == nil {
		r.t.Fatalf("%s has no link %q: %s", r.path, text, r.text)
	}
	return r.open(html.UnescapeString(link[1]))
}

// confirm sends the form of a question.
func (r *pageReader) confirm() *pageReader {
	r.t.Helper()
	form := url.Values{}
	for _, field := range hiddenField.FindAllStringSubmatch(r.markup, -1) {
		form.Add(field[1], html.UnescapeString(field[2]))
	}
	return r.request("POST", r.path, form.Encode())
}

func (r *pageReader) says(words ...string) *pageReader {
	r.t.Helper()
	for _, w := range words {
		if !strings.Contains(r.text, w) {
			r.t.Errorf("%s lacks %q: %s", r.path, w, r.text)
		}
	}
	return r
}

func (r *pageReader) lacks(words ...string) *pageReader {
	r.t.Helper()
	for _, w := range words {
		if strings.Contains(r.text, w) {
			r.t.Errorf("%s says %q: %s", r.path, w, r.text)
		}
	}
	return r
}

// reachTheTimeOfIDs lets a search by id work. Virtual time begins in 2000, which is before the time that an id can hold.
func reachTheTimeOfIDs() { time.Sleep(time.Until(time.Date(2027, 1, 4, 0, 0, 0, 0, time.UTC))) }

const billingQueue, mailQueue = "topic=orders&channel=billing", "topic=letters&channel=mail"

// rejectInTwoTeams gives up three jobs of orders/billing, and two of letters/mail.
func (n virtualNode) rejectInTwoTeams() {
	for _, body := range []string{"customer-Ada", "customer-Bob", "answer"} {
		n.reject(billingQueue, body)
	}
	n.reject(mailQueue, "customer-Eve")
	n.reject(mailQueue, "stamp")
}

func TestPagesChooseOnlyTheLettersThatTheyList(t *testing.T) {
	t.Parallel()
	for name, holder := range map[string]string{"the default topic": "", "a named topic": "failed", "a topic with two channels": "kept"} {
		t.Run(name, func(t *testing.T) {
			onVirtualTime(t, func(t *testing.T, m virtualMesh) {
				n := m.start(1)
				if holder != "" {
					n.mustPost("/policy/set?pattern=*ers", `{"dead-letter-topic":"`+holder+`"}`)
				}
				if holder == "kept" {
					n.mustPost("/topic/create?topic=kept", "")
					n.mustPost("/channel/create?topic=kept&channel=a", "")
					n.mustPost("/channel/create?topic=kept&channel=b", "")
				}
				n.rejectInTwoTeams()
				n.stop()
				n = m.start(1)
				r := n.readerWith(t, "admin", "")

				r.open("/topics/orders/billing").says("Dead letters 3").follow("3").says("3 dead letters")
				for _, line := range []string{"channel:billing", "topic:* channel:billing", "topic:ord* channel:billing", "topic:orders"} {
					r.filter(line).says("Dead letters 3 ", "3 messages").lacks("stamp")
					r.follow("orders/billing").says("3 messages").lacks("stamp")
				}
				r.filter("error:CUSTOMER").says("3 messages", "customer-Eve")
				r.filter("error:CUSTOMER case:exact").says("Nothing matches in exactly this case")
				r.filter("no customer").says("No dead letter has this text in its body").follow("Search their errors").says("3 messages")

				r.filter("channel:billing error:customer").follow("Dead letters by error").says("2 dead letters").follow("Send back all that match")
				if holder == "kept" {
					r.follow("kept/b")
				}
				r.says("Send back 2 dead letters?", "no customer-Ada", "no customer-Bob").confirm().says("Sent back 2 dead letters")
				n.wantQueueCall("counts", billingQueue, counted(2, 0, 0, false))
				if holder != "kept" {
					r.filter("topic:letters").follow("Drop all").says("Drop 2 dead letters?").confirm()
					r.filter("").says("1 message,", "answer")
				}
			})
		})
	}
}

func TestPagesSayWhatTheyHaveNotSearched(t *testing.T) {
	t.Parallel()
	onVirtualTime(t, func(t *testing.T, m virtualMesh) {
		reachTheTimeOfIDs()
		n := m.start(1)
		n.mustPost("/policy/set?pattern=orders", `{"dead-letter-topic":"failed"}`)
		n.rejectInTwoTeams()
		n.mustPost("/pub?topic=letters", "Farid pays his Billing")
		time.Sleep(5 * time.Second)

		r := n.readerWith(t, "admin", "")
		r.open("/messages?filter=farid").says("Farid pays")
		r.open("/search?q=farid").says("Farid pays")
		r.open("/search?q=billing").says("orders / billing", "Farid pays")
		if r.open("/search?q=orders/billing"); r.path != "/topics/orders/billing" {
			t.Errorf("a name that no message has leads to %s", r.path)
		}
		n.readerWith(t, "viewer", "").open("/search?q=farid").says("Messages were not searched").lacks("message or event matches")

		r = n.readerWith(t, "nobody", "consume=orders:billing")
		r.open("/topics/orders/billing").says("Dead letters not counted").follow("3").says("lack the right").lacks("0 dead letters")
		r.follow("View the letters").says("lack the right").lacks("No dead letter", "Dead letters 0", "complete")

		r = n.readerWith(t, "nobody", "manage=letters:mail consume=letters:mail")
		r.open("/search?q=ada").says("Only the queues that you").lacks("message or event matches")
		r.open("/messages?filter=ada").says("Only the queues that you").lacks("No message matches", "complete")
		r.open("/dead-letters?error=ada").says("Only the queues that you").lacks("0 dead letters")
		r.filter("channel:mail").says("2 messages").follow("Drop").says("Drop 1 message", "customer-Eve")
		r.filter("").follow("letters/mail").follow("Send back all").says("Send back 2 dead letters?")

		r = n.readerWith(t, "nobody", "consume=* manage=letters manage=failed")
		r.open("/dead-letters/drop-waiting?error=customer").says("Not allowed") // some are of orders

		r = n.readerWith(t, "nobody", "consume=absent")
		for _, path := range []string{"/", "/topics", "/channels", "/consumers", "/disk", "/topics?q=orders"} {
			r.open(path).says(" see").lacks("no topics yet", "No topics yet", "No channels yet", "No consumers are", "No topic has")
		}
	})
}

func TestPagesShowEachJobAndCountOnce(t *testing.T) {
	t.Parallel()
	onVirtualTime(t, func(t *testing.T, m virtualMesh) {
		reachTheTimeOfIDs()
		n := m.start(1)
		n.mustPost("/policy/set?pattern=orders", `{"retain":"1h","dead-letter-topic":"failed"}`)
		n.mustPost("/policy/set?pattern=later:c", `{"max-attempts":2}`)
		n.mustPost("/policy/set?pattern=ticks", `{"schedule":"@daily {\"a\":1}; @hourly {\"b\":2}"}`)
		for _, target := range []string{"alone", "alone", "alone&defer=600000", "..", "."} {
			n.mustPost("/pub?topic="+target, "for "+target)
		}
		n.mustPost("/channel/create?topic=..&channel=.", "")
		time.Sleep(5 * time.Second)
		r := n.readerWith(t, "admin", "")

		r.open("/messages?topic=alone").says("Waiting 2 In flight 0 Deferred 1")
		r.follow("Drop").says("Drop 1 message", "for alone")
		if id := regexp.MustCompile(`name="id" value="([0-9a-f]+)`).FindStringSubmatch(r.markup); !strings.Contains(r.text, id[1]) {
			t.Errorf("the question lacks the id: %s", r.text)
		}
		r.open("/actions/drop-waiting?topic=alone&id=0000000000000001").says("0000000000000001 is not in this queue")
		r.open("/actions/drop-waiting?topic=alone&selection=1").says("no message was selected")

		r.open("/topics").follow(".").says("Topics / . ")
		r.open("/topics").follow("..").follow(".").says("Topics / .. / . ")
		r.open("/policies").follow("later:c").says("does not exist yet")
		if entries := strings.Count(r.open("/policies").markup, `class="entry"`); entries != 2 {
			t.Errorf("the list has %d entries: %s", entries, r.text)
		}
		r.open("/topics/failed").says("The first dead letter creates it")
		r.open("/topics/misspelt").says("Not found")

		n.mustPost("/topic/create?topic=orders", "")
		n.mustPost("/channel/create?"+billingQueue, "")
		time.Sleep(5 * time.Second)
		r.open("/topics/orders").follow("Replay").says("Deliver messages of orders / billing again?")
		n.mustPost("/channel/create?topic=orders&channel=audit", "")
		n.mustPost("/pub?topic=orders", "the body")
		job := n.receiveOne(billingQueue)
		n.mustPost("/reject?error=declined&receipt="+job.Receipt, "")
		time.Sleep(5 * time.Second)
		r.open("/topics/orders").follow("Replay").follow("audit").says("Deliver messages of orders / audit again?")
		r.open("/messages?id=" + job.ID).says("2 messages")
		for _, once := range []string{"declined", "<pre ", "<details open>"} {
			if strings.Count(r.markup, once) != 1 {
				t.Errorf("%q must stand once in the page of a dead job: %s", once, r.text)
			}
		}
	})
}
