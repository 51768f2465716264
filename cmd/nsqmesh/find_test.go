package main

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/cmd/server"
	"github.com/nsqmesh/nsqmesh/cmd/server/servertest"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// operator runs commands against the first node of a mesh, whose memory queues are short.
type operator struct {
	*testing.T
	nodes []*servertest.Node
	dirs  []string
}

func startOperator(t *testing.T) operator {
	var dirs []string
	nodes := servertest.StartMesh(t, 3, func(o *server.Options) {
		dirs = append(dirs, o.DataPath)
		o.NodeName, o.MemQueueSize = fmt.Sprint("node", len(dirs)), 5
		// A busy machine must cause no election, during which searches are incomplete and a publish may be stored twice.
		o.RaftTimeout = 3 * time.Second
	})
	return operator{t, nodes, dirs}
}

func (o operator) try(args ...string) (status int, out, errOut string) {
	return nsqmesh(append(args, "--lookupd-http-address="+o.nodes[0].LookupHTTP)...)
}

func (o operator) run(args ...string) string {
	o.Helper()
	status, out, errOut := o.try(args...)
	if status != 0 {
		o.Fatalf("%v: status %d: %s%s", args, status, out, errOut)
	}
	return out
}

// await runs a command until it ends with a status and its output or errors match a pattern.
func (o operator) await(wantStatus int, pattern string, args ...string) {
	o.Helper()
	testkit.Retry(o, func() error {
		status, out, errOut := o.try(args...)
		if status != wantStatus || !regexp.MustCompile(pattern).MatchString(out+errOut) {
			return fmt.Errorf("%v: got status %d and\n%s%s\nwant %d and %s", args, status, out, errOut, wantStatus, pattern)
		}
		return nil
	})
}

func (o operator) found(args ...string) (all []api.FoundMessage) {
	o.Helper()
	for lines := json.NewDecoder(strings.NewReader(o.run(append(args, "--json")...))); lines.More(); {
		all = append(all, api.FoundMessage{})
		if err := lines.Decode(&all[len(all)-1]); err != nil {
			o.Fatal(err)
		}
	}
	return all
}

func (o operator) post(node int, target, body string) {
	o.Helper()
	testkit.Wait(o, "a leader for "+target, func() bool {
		resp, err := http.Post("http://"+o.nodes[node].HTTP+target, "", strings.NewReader(body))
		if err != nil {
			o.Fatal(err)
		}
		resp.Body.Close()
		if resp.StatusCode != http.StatusOK && resp.StatusCode != http.StatusServiceUnavailable {
			o.Fatalf("%s: %s", target, resp.Status)
		}
		return resp.StatusCode == http.StatusOK
	})
}

// postToAll makes a change on each node, so that no test depends on how fast it spreads.
func (o operator) postToAll(target string) {
	o.Helper()
	for node := range o.nodes {
		o.post(node, target, "")
	}
}

// setPolicy returns when all nodes have the policy.
func (o operator) setPolicy(pattern, settings string) {
	o.Helper()
	o.run(append([]string{"policy", "change", pattern}, strings.Fields(settings)...)...)
	for i := range o.nodes {
		operator{T: o.T, nodes: o.nodes[i:]}.await(0, regexp.QuoteMeta(pattern), "policy", "list")
	}
}

// publish publishes the bodies "PREFIX 00" and so on.
func (o operator) publish(node int, topic, prefix string, n int) {
	var lines []string
	for i := range n {
		lines = append(lines, fmt.Sprintf("%s %02d", prefix, i))
	}
	o.post(node, "/mpub?topic="+topic, strings.Join(lines, "\n"))
}

// consume connects a consumer to one node, and returns a function that stops it.
func (o operator) consume(node int, topic, channel string, handle func(*nsq.Message)) (stop func()) {
	config := nsq.NewConfig()
	config.MaxAttempts, config.MaxInFlight = 0, 1
	config.Logger = nil
	c, _ := nsq.NewConsumer(topic, channel, config)
	c.AddHandler(nsq.HandlerFunc(func(m *nsq.Message) error {
		m.DisableAutoResponse()
		handle(m)
		return nil
	}))
	if err := c.ConnectToNSQD(o.nodes[node].TCP); err != nil {
		o.Fatal(err)
	}
	o.Cleanup(c.Stop)
	return func() { c.Stop(); <-c.StopChan }
}

// kill lets n messages become dead letters on a node.
func (o operator) kill(node int, topic string, n int) {
	o.Helper()
	stop := o.consume(node, topic, "billing", func(m *nsq.Message) { m.RequeueWithoutBackoff(0) })
	o.publish(node, topic, "order", n)
	o.await(0, fmt.Sprintf("^%d dead letters would be", n), "dead-letter", "send-back", topic, "--all", "--preview")
	stop()
}

var durabilities = map[string]string{"memory": "durability=memory", "disk": "durability=disk", "fsync": "durability=fsync", "replicas": "replicas=3"}

func TestMessagesAreFoundWhereverTheyAre(t *testing.T) {
	t.Parallel()
	mesh := startOperator(t)
	for topic, settings := range durabilities {
		t.Run(topic, func(t *testing.T) {
			o := operator{t, mesh.nodes, mesh.dirs}
			o.setPolicy(topic, settings)
			o.publish(1, topic, "early", 12)
			o.await(0, `^\S+  `+topic+`.*\nwaiting in the topic on node.\n    early 11\n\n$`, "message", "find", topic, "early 11")

			o.postToAll("/topic/create?topic=" + topic)
			o.postToAll("/channel/create?channel=billing&topic=" + topic)
			o.postToAll("/channel/create?channel=mail&topic=" + topic)
			o.publish(1, topic, "both", 12)
			o.post(1, "/pub?defer=600000&topic="+topic, "later")
			o.await(0, `^\S+ .*\nwaiting in billing on node.\nwaiting in mail on node.\n    both 11\n\n$`, "message", "find", topic, "BOTH 11", "--ignore-case")
			o.await(0, `^\S+ .*\ndeferred in mail on node., due in \d+ min, at [\d-]{10} [\d:]{8}\n    later\n\n$`, "message", "list", topic, "mail", "--state=deferred")
			o.consume(1, topic, "billing", func(*nsq.Message) {})
			o.await(0, `^(\S+ .*\nin flight in billing on node. to .*, times out in .*\n.*\n\n)+$`, "message", "list", topic, "--state=in_flight")
			o.await(0, `(?m)^`+topic+` +billing +node2 `, "consumer", "list", topic, "billing")

			o.postToAll("/topic/pause?topic=" + topic)
			o.publish(2, topic, "paused", 12)
			all := o.found("message", "list", topic, "-n=0")
			if len(all) != 37 {
				t.Fatalf("got %d messages, want 37: %+v", len(all), all)
			}
			var paged []string
			for next := ""; len(paged) <= len(all); {
				_, out, errOut := o.try("message", "list", topic, "--raw", "-n=8", "--next="+next)
				paged = append(paged, strings.Split(strings.TrimSpace(out), "\n")...)
				if _, next, _ = strings.Cut(strings.TrimSpace(errOut), "--next="); next == "" {
					break
				}
			}
			if !slices.EqualFunc(paged, all, func(body string, m api.FoundMessage) bool { return body == *m.Body }) {
				t.Errorf("the pages have %q", paged)
			}
			last := all[len(all)-1]
			if got := o.run("message", "find", "*", "--raw", "--id="+last.ID); got != *last.Body {
				t.Errorf("message %s is %q, want %q", last.ID, got, *last.Body)
			}
			if got := o.found("message", "find", topic, "--from="+last.Timestamp.Format(time.RFC3339Nano)); len(got) != 12 {
				t.Errorf("got %d messages since the last publish, want 12", len(got))
			}
			o.await(1, "no message matches", "message", "find", topic, "never")
		})
	}
	t.Run("behind a key", func(t *testing.T) {
		o := operator{t, mesh.nodes, mesh.dirs}
		o.setPolicy("keyed", "durability=disk key=/user")
		o.consume(1, "keyed", "billing", func(*nsq.Message) {})
		o.post(1, "/mpub?topic=keyed", `{"user":1,"n":1}`+"\n"+`{"user":1,"n":2}`)
		o.await(0, `(?s)^[^{]*in flight in billing.*"n": 1.*waiting in billing.*"n": 2`, "message", "list", "keyed")
		o.await(0, `^{"user":1,"n":2}\n$`, "message", "list", "keyed", "--state=waiting", "--raw")
	})
	mesh.await(1, "there is no topic memroy", "message", "list", "memroy")
	mesh.await(1, "topic memory has no channel biling", "message", "list", "memory", "biling")
	mesh.await(2, "16 hex digits", "message", "find", "memory", "--id=4711")
	mesh.await(2, "begin the search again", "message", "find", "memory", "--next=x")
	mesh.await(0, `change-policy +fsync .*before: none; after: durability=fsync`, "mesh", "events", "fsync")

	mesh.nodes[2].Stop()
	mesh.await(1, `(?s)early 00.*incomplete: node3 is down`, "message", "find", "memory", "00")
	mesh.await(0, `^(\S+ .*\nwaiting in the topic on node[12]\n    paused 00\n\n)note: .* node3 is down, so its records are missing.\n$`, "message", "find", "replicas", "paused 00")
}

func TestRetainedMessagesAreFoundAndShownSafely(t *testing.T) {
	t.Parallel()
	o := startOperator(t)
	o.setPolicy("orders", "retain=1h")
	o.consume(1, "orders", "billing", (*nsq.Message).Finish)
	for _, body := range []string{`{"order":17}`, "order \x1b[2J", "order \xff"} {
		o.post(1, "/pub?topic=orders", body)
	}
	o.await(0, `(?s)retained on node2\nattempt 1 in billing .* finished after [^\n]*\n    {\n      "order": 17\n    }\n.*    order \\x1b\[2J\n.*6f 72 64 65 72 20 ff`, "message", "find", "orders", "order", "--state=retained")
	o.await(0, "^no messages\n$", "message", "list", "orders")
}

func TestDeadLettersAreListedSentBackAndDropped(t *testing.T) {
	t.Parallel()
	mesh := startOperator(t)
	for topic, settings := range durabilities {
		t.Run(topic, func(t *testing.T) {
			o, dead := operator{t, mesh.nodes, mesh.dirs}, topic+"_dead"
			o.setPolicy(topic, settings+" max-attempts=2 dead-letter-topic="+dead)
			o.kill(1, topic, 12)
			o.await(0, dead+" +"+topic+`/billing +2 +requeued .* order 07 +[0-9a-f]{16} +\S.*127\.0\.0\.1:\d+\)? *\n`, "dead-letter", "list")
			letter := o.found("message", "find", topic, "order 09")[0]
			if byID := o.found("message", "find", topic, "--id="+letter.Letter.OriginalID); len(byID) != 1 || byID[0].ID != letter.ID {
				t.Errorf("the id of the original finds %+v, want its letter", byID)
			}
			o.await(2, "needs either --all", "dead-letter", "drop", dead)
			o.await(0, "^dropped 2 dead letters\n$", "dead-letter", "drop", dead, "--text=order 1")
			o.await(0, "^sent back 1 dead letter\n$", "dead-letter", "send-back", dead, "--id="+letter.ID)
			o.await(1, "there is no dead letter", "dead-letter", "drop", dead, "--id="+letter.ID)
			o.await(0, "^order 09\n$", "message", "list", topic, "billing", "--raw")

			o.post(1, "/pub?topic="+dead, "no letter")
			o.await(1, "(?s)^sent back 9 dead letters\n.*1 letter cannot be sent back: their origin is not known", "dead-letter", "send-back", dead, "--all")
			if back, left := o.found("message", "list", topic, "billing", "-n=0"), o.found("dead-letter", "list", dead); len(back) != 10 || len(left) != 1 {
				t.Errorf("%d are back and %d are left, want 10 and 1", len(back), len(left))
			}
		})
	}
}

func TestDeadLettersOfAChannelAreFoundByItsTopic(t *testing.T) {
	t.Parallel()
	o := startOperator(t)
	o.setPolicy("orders:billing", "max-attempts=1 dead-letter-topic=dead")
	o.kill(1, "orders", 3)
	o.await(0, "^sent back 3 dead letters", "dead-letter", "send-back", "orders", "--all")
	o.await(0, `^(order ..\n){3}$`, "message", "list", "orders", "billing", "--raw")
}

func TestDeadLettersKeepTheirOriginThroughADrain(t *testing.T) {
	t.Parallel()
	o := startOperator(t)
	o.setPolicy("orders", "max-attempts=1 dead-letter-topic=dead")
	o.kill(2, "orders", 8)
	o.run("node", "drain", "node3", "--wait=0s")
	o.nodes[2].Stop()
	o.await(0, "^8 dead letters would be", "dead-letter", "send-back", "orders", "--all", "--preview")
	o.run("dead-letter", "send-back", "orders", "--all")
	o.await(0, `^(order ..\n){8}$`, "message", "list", "orders", "billing", "--raw")
}

func TestDeadLettersKeepTheirOriginThroughATakeover(t *testing.T) {
	t.Parallel()
	o := startOperator(t)
	o.setPolicy("orders", "replicas=3 max-attempts=1 dead-letter-topic=dead")
	o.kill(2, "orders", 8)
	o.nodes[2].Stop()
	o.await(0, "^8 dead letters would be", "dead-letter", "send-back", "orders", "--all", "--preview")
	o.await(0, "^sent back", "dead-letter", "send-back", "orders", "--all")
	o.await(0, `^(order ..\n){8}$`, "message", "list", "orders", "billing", "--raw")
}

func TestSendBackOutlastsAChangeOfLeader(t *testing.T) {
	if testing.Short() {
		t.Skip("it waits for elections")
	}
	t.Parallel()
	o := startOperator(t)
	o.setPolicy("orders", "replicas=3 max-attempts=1 dead-letter-topic=dead")
	o.kill(2, "orders", 8)
	letters := o.found("dead-letter", "list", "orders")
	leader := slices.IndexFunc(o.nodes, func(n *servertest.Node) bool { return n.HTTP == letters[0].Places[0].Address })
	o.nodes[leader], o.nodes[2] = o.nodes[2], o.nodes[leader]

	var actions atomic.Int32
	toNode := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: o.nodes[0].HTTP})
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		if strings.HasSuffix(req.URL.Path, "/actions") {
			switch actions.Add(1) {
			case 1:
				_, _ = io.WriteString(w, `{"nodes":[{"text":"answered 503 NO_QUORUM: leadership transfer in progress"}]}`)
				return
			case 2:
				_, _ = io.WriteString(w, `{"nodes":[{"text":"answered 409 BUSY: the node is draining"}]}`)
				return
			case 3:
				o.nodes[2].Stop()
			}
		}
		toNode.ServeHTTP(w, req)
	}))
	defer proxy.Close()
	status, out, errOut := nsqmesh("dead-letter", "send-back", "orders", "--all", "-n=6", "--address="+proxy.URL)
	if status != 0 || out != "sent back 6 dead letters\n" {
		t.Errorf("got status %d and %s%s", status, out, errOut)
	}
	o.await(0, `^(order ..\n){6}$`, "message", "list", "orders", "billing", "--raw")
}

func TestANodeAsksForOriginsThatItHasMissed(t *testing.T) {
	t.Parallel()
	o := startOperator(t)
	o.setPolicy("orders", "max-attempts=1 dead-letter-topic=dead")
	o.kill(2, "orders", 8)
	o.nodes[1].Stop()
	o.nodes[2].Stop()
	if err := os.Rename(filepath.Join(o.dirs[2], "nsqmesh.letters"), filepath.Join(o.dirs[1], "nsqmesh.letters")); err != nil {
		t.Fatal(err)
	}
	o.nodes[1].Restart()
	o.nodes[2].Restart()
	o.await(0, "orders/billing", "dead-letter", "list", "dead", "--text=order 03")
	o.post(2, "/topic/waiting/return?topic=dead", "")
	o.await(0, `^(order ..\n){8}$`, "message", "list", "orders", "billing", "--raw")
}

func TestWordsThatPeopleTryNameTheCommand(t *testing.T) {
	for word, want := range map[string]string{"dlq": "dead-letter list", "redrive": "dead-letter send-back", "get": "message find", "search": "message find"} {
		if _, _, errOut := nsqmesh(word); !strings.Contains(errOut, "did you mean "+want+"?") {
			t.Errorf("%s: %s", word, errOut)
		}
	}
}

func TestAMessageOnANodeThatIsDownIsNotSaidToBeGone(t *testing.T) {
	o := startOperator(t)
	o.postToAll("/topic/create?topic=orders")
	o.postToAll("/channel/create?topic=orders&channel=billing")
	o.publish(2, "orders", "order", 1)
	id := o.found("message", "find", "orders")[0].ID
	o.await(1, "1 message not found in channel", "message", "drop", "orders/billing", "0000000000000001")
	o.nodes[2].Stop()
	o.await(1, "1 message not found on the nodes that are up: .*node3", "message", "drop", "orders/billing", id)
}
