package server

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/testing/simnet"
)

// queueCall calls a route below /api/v1/queue. It returns the answer or, after an error, its status and code.
func (n virtualNode) queueCall(verb, args string) string {
	n.t.Helper()
	method := "POST"
	if verb == "counts" || verb == "jobs" || verb == "count-letters" {
		method = "GET"
	}
	status, text := n.call(method, "/api/v1/queue/"+verb+"?"+args, "")
	if status == http.StatusOK {
		return text
	}
	var refusal struct{ Message string }
	noError(n.t, json.Unmarshal([]byte(text), &refusal))
	code, _, _ := strings.Cut(refusal.Message, ":")
	return fmt.Sprint(status, " ", code)
}

func (n virtualNode) wantQueueCall(verb, args, want string) {
	n.t.Helper()
	if got := n.queueCall(verb, args); got != want {
		n.t.Errorf("%s?%s on %s: got %s, want %s", verb, args, n.opts.NodeName, got, want)
	}
}

// jobsOf lists the sorted bodies of a queue's jobs, in pages of two.
func (n virtualNode) jobsOf(args string) (bodies []string) {
	n.t.Helper()
	for next := ""; ; {
		var page admin.QueueJobs
		n.decode("GET", "/api/v1/queue/jobs?max=2&"+args+"&next="+next, "", &page)
		for _, job := range page.Jobs {
			bodies = append(bodies, *job.Body)
		}
		if next = page.Next; next == "" {
			slices.Sort(bodies)
			return bodies
		}
	}
}

func (n virtualNode) receiveOne(queue string) api.ReceivedMessage {
	n.t.Helper()
	var got struct{ Messages []api.ReceivedMessage }
	n.decode("POST", "/receive?max=1&wait=5s&timeout=10m&"+queue, "", &got)
	if len(got.Messages) != 1 {
		n.t.Fatalf("received %v", got)
	}
	return got.Messages[0]
}

func counted(waiting, delayed, running int, paused bool) string {
	return fmt.Sprintf(`{"waiting":%d,"delayed":%d,"running":%d,"paused":%t}`, waiting, delayed, running, paused)
}

func changed(count int) string { return fmt.Sprintf(`{"count":%d}`, count) }

const (
	ordersQueue = "topic=orders&channel=c"
	plainQueue  = "topic=plain&channel=c"

	nothingChanged = "503 INCOMPLETE"
)

func TestQueueRoutesCoverAllNodes(t *testing.T) {
	t.Parallel()
	onVirtualTime(t, func(t *testing.T, m virtualMesh) {
		first, second, asked := m.start(1), m.start(2), m.start(3, func(o *Options) { o.AdminHTTPAddress = "192.0.2.3:4171" })
		first.mustPost("/policy/set?pattern=plain", `{"max-attempts":"1","dead-letter-topic":"dead"}`)
		first.mustPost("/pub?topic=plain", "fails")
		first.mustPost("/fail?"+plainQueue+"&receipt="+first.receiveOne(plainQueue).Receipt, "")
		first.mustPost("/pub?topic=plain", "runs")
		second.receiveOne(plainQueue)
		first.mustPost("/mpub?topic=plain", "a\nb\nc")
		second.mustPost("/mpub?topic=plain", "d\ne")
		second.mustPost("/pub?topic=plain&defer=900000", "later")
		time.Sleep(time.Second)

		asked.wantQueueCall("pause", plainQueue, changed(0))
		asked.wantQueueCall("counts", plainQueue, counted(5, 1, 1, true))
		for args, want := range map[string]string{
			plainQueue: "[a b c d e]", plainQueue + "&state=delayed": "[later]", plainQueue + "&state=running": "[runs]", "topic=dead": "[fails]",
		} {
			if got := fmt.Sprint(asked.jobsOf(args)); got != want {
				t.Errorf("the jobs of %s are %s, want %s", args, got, want)
			}
		}
		asked.wantQueueCall("drop-waiting", plainQueue, changed(5))
		asked.wantQueueCall("send-back", "topic=dead", changed(1))
		asked.wantQueueCall("counts", plainQueue, counted(1, 1, 1, true))
		asked.wantQueueCall("resume", plainQueue, changed(0))
		if job := second.receiveOne(plainQueue); *job.Body != "fails" {
			t.Errorf("received %s", *job.Body)
		}
		_, audit := asked.call("GET", "/api/v1/audit", "")
		for _, kind := range []admin.Kind{admin.PauseChannel, admin.DropWaiting, admin.SendBack, admin.UnpauseChannel} {
			if !strings.Contains(audit, `"kind":"`+string(kind)) {
				t.Errorf("the audit log lacks %s: %s", kind, audit)
			}
		}
	})
}

func TestQueueRoutesRefuseWhatCannotWork(t *testing.T) {
	t.Parallel()
	onVirtualTime(t, func(t *testing.T, m virtualMesh) {
		n := m.start(1)
		n.mustPost("/policy/set?pattern=plain", `{"max-attempts":"1","dead-letter-topic":"dead"}`)
		n.mustPost("/topic/create?topic=plain", "")
		n.mustPost("/channel/create?"+plainQueue, "")
		n.mustPost("/topic/pause?topic=plain", "")
		for _, topic := range []string{"plain", "early", "dead"} {
			n.mustPost("/pub?defer=900000&topic="+topic, "later")
		}
		const noChannel = "404 CHANNEL_NOT_FOUND"
		for _, c := range [][3]string{
			{"counts", "topic=plain", noChannel},
			{"counts", "topic=plain&channel=typo", noChannel},
			{"counts", "topic=unused&channel=c", counted(0, 0, 0, false)},
			{"jobs", "topic=unused", `{"jobs":[]}`},
			{"jobs", plainQueue + "&state=done", "400 INVALID_STATE"},
			{"jobs", plainQueue + "&next=x", "400 INVALID_NEXT"},
			{"pause", "topic=unused&channel=c", noChannel},
			{"resume", plainQueue, "409 TOPIC_PAUSED"},
			{"drop-waiting", plainQueue, "409 TOPIC_PAUSED"},
			{"drop-waiting", plainQueue + "&id=0123456789abcdef", "400 INVALID_REQUEST"},
			{"drop-waiting", plainQueue + "&id=1;2", "400 INVALID_REQUEST"},
			{"drop-waiting", "topic=dead&channel=", "400 INVALID_CHANNEL"},
			{"drop-waiting", "topic=early", noChannel},
			{"drop-waiting", "topic=early&channel=c", noChannel},
			{"drop-waiting", "topic=dead", noChannel},
			{"send-back", plainQueue, changed(0)},
			{"send-back", "topic=misspelt", "400 INVALID_TOPIC"},
			{"send-back", "topic=dead", "502 INCOMPLETE"}, // its message has no origin
			{"counts", plainQueue, counted(1, 0, 0, true)},
			{"counts", "topic=early&channel=c", counted(1, 0, 0, false)},
			{"counts", "topic=dead", counted(1, 0, 0, false)},
		} {
			n.wantQueueCall(c[0], c[1], c[2])
		}
		if got := fmt.Sprint(n.jobsOf(plainQueue), n.jobsOf(plainQueue+"&state=delayed")); got != "[later] []" {
			t.Errorf("behind a paused topic, the waiting and the delayed jobs are %s", got)
		}
	})
}

func TestQueueRoutesInAPartition(t *testing.T) {
	t.Parallel()
	onVirtualTime(t, func(t *testing.T, m virtualMesh) {
		nodes := m.startReplicated()
		alone, asked := nodes[0], nodes[1]
		asked.mustPost("/policy/set?pattern=new", `{"replicas":"3"}`)
		alone.mustPost("/pub?topic=plain", "x")
		var first admin.QueueJobs
		asked.decode("GET", "/api/v1/queue/jobs?max=2&"+ordersQueue, "", &first)
		time.Sleep(time.Second)

		m.net.Split([]*simnet.Host{alone.host}, []*simnet.Host{nodes[1].host, nodes[2].host})
		asked.mustPost("/pub?topic=new", "x") // the replicas of the lone node never get this topic
		for range 2 {                         // before and after the nodes count as dead
			alone.wantQueueCall("counts", "topic=new", nothingChanged)
			for _, verb := range []string{"counts", "jobs", "drop-waiting"} {
				alone.wantQueueCall(verb, ordersQueue, nothingChanged)
				asked.wantQueueCall(verb, plainQueue, nothingChanged)
			}
			time.Sleep(time.Minute)
		}
		asked.wantQueueCall("jobs", ordersQueue+"&next="+first.Next, nothingChanged)
		asked.wantQueueCall("counts", "topic=new", counted(1, 0, 0, false))
		asked.wantQueueCall("pause", plainQueue, "502 INCOMPLETE")
		asked.wantQueueCall("drop-waiting", ordersQueue, changed(12))

		m.net.Heal()
		time.Sleep(2 * time.Minute)
		alone.wantQueueCall("counts", ordersQueue, counted(0, 0, 0, false))
		alone.wantQueueCall("counts", plainQueue, counted(1, 0, 0, true))
	})
}

// wantExactCounts begins a count every few milliseconds, for a while. Each must be exact or an error, and the last exact.
func wantExactCounts(n virtualNode, during time.Duration, queue string, waiting int) {
	n.t.Helper()
	var counts sync.WaitGroup
	for end := time.Now().Add(during); time.Now().Before(end); time.Sleep(17 * time.Millisecond) {
		counts.Go(func() {
			if got := n.queueCall("counts", queue); got != counted(waiting, 0, 0, false) && got != nothingChanged {
				n.t.Errorf("%s has %d jobs, and the answer is %s", queue, waiting, got)
			}
		})
	}
	counts.Wait()
	time.Sleep(20 * time.Second)
	n.wantQueueCall("counts", queue, counted(waiting, 0, 0, false))
}

func TestCountsAreExactWhileJobsMove(t *testing.T) {
	t.Parallel()
	onVirtualTime(t, func(t *testing.T, m virtualMesh) {
		asked, other, draining := m.start(1), m.start(2), m.start(3)
		asked.mustPost("/topic/create?topic=plain", "")
		asked.mustPost("/channel/create?"+plainQueue, "")
		for _, n := range []virtualNode{other, draining} {
			n.mustPost("/mpub?topic=plain", strings.Repeat(`{"id":1}`+"\n", 100))
		}
		m.net.SetLatency(20 * time.Millisecond) // so that a move can happen between the answers of two nodes
		draining.mustPost("/drain?stay=true&wait=1ms", "")
		wantExactCounts(asked, 2*time.Second, plainQueue, 200)
		for _, home := range []string{"n2", "n1"} {
			asked.mustPost("/policy/set?pattern=plain", `{"durability":"disk","replace":"/other","home":"`+home+`"}`)
			wantExactCounts(asked, 2*time.Second, plainQueue, 200)
		}
		if s := asked.broker.FindTopic("plain").Share("c"); s.Waiting != 200 {
			t.Errorf("the last home has only %+v", s)
		}
	})
}

func TestCountsAreExactAfterARestartOfAllNodes(t *testing.T) {
	t.Parallel()
	onVirtualTime(t, func(t *testing.T, m virtualMesh) {
		nodes := m.startReplicated()
		m.restartTogether(nodes)
		wantExactCounts(nodes[0], 200*time.Millisecond, ordersQueue, 12)
		nodes[0].mustPost("/policy/delete?pattern=orders", "") // the jobs stay in their replicated journals
		time.Sleep(time.Second)
		m.restartTogether(nodes)
		wantExactCounts(nodes[0], 200*time.Millisecond, ordersQueue, 12)
	})
}

func TestNoCountLeavesOutAStockNsqd(t *testing.T) {
	t.Parallel()
	onVirtualTime(t, func(t *testing.T, m virtualMesh) {
		const lookupPort = "192.0.2.1:4160"
		n := m.start(1, func(o *Options) { o.LookupTCPAddress = lookupPort })
		session, err := m.net.Host("192.0.2.9").Dial(t.Context(), lookupPort)
		noError(t, err)
		defer session.Close()
		const hello = `{"broadcast_address":"192.0.2.9","tcp_port":4150,"http_port":4151,"version":"1.3.0"}`
		_, err = fmt.Fprintf(session, "  V1IDENTIFY\n%s%sREGISTER plain c\n", binary.BigEndian.AppendUint32(nil, uint32(len(hello))), hello)
		noError(t, err)
		time.Sleep(time.Second)
		n.wantQueueCall("counts", plainQueue, nothingChanged)
		n.wantQueueCall("counts", "topic=other", counted(0, 0, 0, false))
	})
}

func TestNoCountLeavesOutAnUnreadableQueue(t *testing.T) {
	t.Parallel()
	onVirtualTime(t, func(t *testing.T, m virtualMesh) {
		n := m.start(1, inMemory)
		n.mustPost("/topic/create?topic=plain", "")
		n.mustPost("/channel/create?"+plainQueue, "")
		n.mustPost("/pub?topic=plain", "x")
		n.stop()
		metadata := filepath.Join(n.opts.DataPath, "plain:c.diskqueue.meta.dat")
		noError(t, os.Remove(metadata))
		noError(t, os.Mkdir(metadata, 0o700)) // so that reading it fails
		m.start(1).wantQueueCall("counts", plainQueue, nothingChanged)
	})
}

func TestDropAtALeaderThatHasLostItsFollowersFails(t *testing.T) {
	t.Parallel()
	onVirtualTime(t, func(t *testing.T, m virtualMesh) {
		nodes := m.startReplicated()
		m.net.Split([]*simnet.Host{nodes[0].host}, []*simnet.Host{nodes[1].host, nodes[2].host})
		status, text := nodes[0].call("POST", "/channel/waiting/drop?"+ordersQueue, "")
		if status != http.StatusInternalServerError || !strings.Contains(text, "NOT_STORED") {
			t.Errorf("the drop is answered with %d %s", status, text)
		}
		time.Sleep(time.Minute)
		nodes[1].wantQueueCall("counts", ordersQueue, counted(12, 0, 0, false))
	})
}

// A policy that was raised while a node was down says nothing about that node's jobs.
func TestRestartOfTheOthersKeepsWhatADeadNodeHadReplicated(t *testing.T) {
	t.Parallel()
	onVirtualTime(t, func(t *testing.T, m virtualMesh) {
		nodes := m.startReplicated()
		nodes[2].mustPost("/pub?topic=plain", "x")
		time.Sleep(time.Minute)
		nodes[2].host.Crash()
		_ = nodes[2].end()
		time.Sleep(time.Minute)
		for _, isRaised := range []bool{false, true} {
			if isRaised {
				nodes[0].mustPost("/policy/set?pattern=plain", `{"replicas":"3"}`)
				time.Sleep(time.Second)
			}
			m.restartTogether(nodes[:2])
			time.Sleep(time.Minute)
			nodes[0].wantQueueCall("counts", ordersQueue, counted(12, 0, 0, false))
			for _, verb := range []string{"counts", "jobs", "drop-waiting"} {
				nodes[0].wantQueueCall(verb, plainQueue, nothingChanged)
			}
			var found api.Found
			if nodes[1].decode("GET", "/messages/find?topic=plain", "", &found); len(found.Missing) != 1 {
				t.Errorf("a search names %v as missing", found.Missing)
			}
		}
		newcomer := m.start(4)
		time.Sleep(time.Minute)
		newcomer.wantQueueCall("counts", ordersQueue, counted(12, 0, 0, false))
		newcomer.wantQueueCall("counts", plainQueue, nothingChanged)
	})
}

func TestSearchAndReplayNameAJournalThatIsLedBeyondAPartition(t *testing.T) {
	t.Parallel()
	onVirtualTime(t, func(t *testing.T, m virtualMesh) {
		var nodes []virtualNode
		for i := range 5 {
			nodes = append(nodes, m.start(i+1))
		}
		first := nodes[0]
		first.mustPost("/policy/set?pattern=*", `{"replicas":"3","retain":"1h"}`)
		time.Sleep(time.Second)
		first.mustPost("/pub?topic=early", "x")
		time.Sleep(time.Minute)
		var own struct{ Journals []api.Journal }
		first.decode("GET", "/journals", "", &own)
		members := own.Journals[slices.IndexFunc(own.Journals, func(j api.Journal) bool { return j.Owner == "n1" })].Members
		partner := members[slices.IndexFunc(members, func(c api.JournalCopy) bool { return c.Node != "n1" })].Node
		var small, large []*simnet.Host
		var asked virtualNode
		for _, n := range nodes {
			if name := n.opts.NodeName; name == "n1" || name == partner {
				small = append(small, n.host)
			} else if large = append(large, n.host); !slices.ContainsFunc(members, func(c api.JournalCopy) bool { return c.Node == name }) {
				asked = n
			}
		}
		m.net.Split(small, large)
		time.Sleep(time.Minute)
		first.mustPost("/pub?topic=orders", "beyond")
		asked.mustPost("/pub?topic=orders", "here")
		time.Sleep(time.Minute)

		want := func(messages int, missing string) {
			t.Helper()
			var found api.Found
			asked.decode("GET", "/messages/find?topic=orders", "", &found)
			if len(found.Messages) != messages || slices.ContainsFunc(found.Missing, func(u api.Unsearched) bool { return u.Node == "n1" }) != (missing != "") {
				t.Errorf("a search finds %d messages and misses %v, want %d and %q", len(found.Messages), found.Missing, messages, missing)
			}
			_, text := asked.call("POST", "/channel/replay?from=start&preview=true&scope=mesh&"+ordersQueue, "")
			if strings.Contains(text, "replay again") != (missing != "") {
				t.Errorf("a replay answers %s, want %q missing", text, missing)
			}
		}
		want(1, "n1")
		m.net.Heal()
		time.Sleep(2 * time.Minute)
		want(2, "")
	})
}

func TestFinishUnderUniqueIsAcceptedOnlyOnceTheHomeKnowsIt(t *testing.T) {
	t.Parallel()
	onVirtualTime(t, func(t *testing.T, m virtualMesh) {
		const job = `{"id":1}`
		home, worker, third := m.start(1), m.start(2), m.start(3)
		home.mustPost("/policy/set?pattern=orders", `{"unique":"/id","home":"n1"}`)
		time.Sleep(time.Second)
		home.mustPost("/pub?topic=orders", job)
		finish := func(got api.ReceivedMessage, want int) time.Duration {
			t.Helper()
			began := time.Now()
			if status, text := worker.call("POST", "/finish?receipt="+got.Receipt, ""); status != want {
				t.Errorf("the finish is answered with %d %s, want %d", status, text, want)
			}
			return time.Since(began)
		}

		const roundTrip = 20 * time.Millisecond
		m.net.SetLatency(roundTrip / 2)
		for range 3 { // each receive needs the publish before it
			if took := finish(worker.receiveOne(ordersQueue), http.StatusOK); took > 4*roundTrip { // its request takes two
				t.Errorf("a finish takes %v, where a round trip takes %v", took, roundTrip)
			}
			home.mustPost("/pub?topic=orders", job)
		}

		got := worker.receiveOne(ordersQueue)
		m.net.Split([]*simnet.Host{worker.host}, []*simnet.Host{home.host, third.host}) // so it cannot tell that the home is gone
		finish(got, http.StatusServiceUnavailable)
		finish(got, http.StatusServiceUnavailable)
		m.net.Heal()
		time.Sleep(time.Minute)
		finish(got, http.StatusGone)
		home.mustPost("/pub?topic=orders", job)

		got = worker.receiveOne(ordersQueue)
		m.net.Split([]*simnet.Host{home.host}, []*simnet.Host{worker.host, third.host})
		time.Sleep(time.Minute)
		if took := finish(got, http.StatusServiceUnavailable) + finish(got, http.StatusGone); took > time.Second {
			t.Errorf("a home that is gone holds the worker up for %v", took)
		}
	})
}

// The old node is asked first, so each message is in the sum at least once.
func TestDepthHasAllMessagesWhileTheyMove(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ policy, path, body string }{
		"drain":    {`{"durability":"fsync"}`, "/drain?stay=true&wait=1ms", ""},
		"handover": {`{"replace":"/id","home":"n1"}`, "/policy/set?pattern=*", `{"replace":"/id","home":"n2"}`},
	} {
		t.Run(name, func(t *testing.T) {
			onVirtualTime(t, func(t *testing.T, m virtualMesh) {
				from, to := m.start(1), m.start(2)
				from.mustPost("/policy/set?pattern=*", c.policy)
				time.Sleep(time.Second)
				from.mustPost("/mpub?topic=plain", "1\n2\n3")
				from.mustPost("/mpub?topic=orders", "1\n2\n3")
				from.mustPost("/channel/create?"+ordersQueue, "")
				from.mustPost("/pub?topic=orders&defer=3600000", "4")
				time.Sleep(time.Minute)
				m.net.SetLatency(20 * time.Millisecond)
				count := func(nodes ...virtualNode) (inTopics, waiting, deferred int64) {
					for _, n := range nodes {
						for _, topic := range n.node.Stats("", "") {
							inTopics += topic.Depth
							for _, channel := range topic.Channels {
								waiting, deferred = waiting+channel.Depth, deferred+channel.Deferred
							}
						}
					}
					return inTopics, waiting, deferred
				}
				from.mustPost(c.path, c.body)
				for range 2000 {
					if inTopics, waiting, deferred := count(from, to); inTopics < 3 || waiting < 3 || waiting+deferred < 4 {
						t.Fatalf("%d messages are in topics, %d wait in channels and %d are deferred", inTopics, waiting, deferred)
					}
					time.Sleep(5 * time.Millisecond)
				}
				if got := fmt.Sprint(count(from)) + ", " + fmt.Sprint(count(to)); got != "0 0 0, 3 3 1" {
					t.Errorf("in the end the nodes count %s", got)
				}
			})
		})
	}
}

func TestTrafficCountsATopicWithoutChannels(t *testing.T) {
	t.Parallel()
	n := startNode(t, nil)
	n.post(t, "/pub?topic=early")
	if got := wantAnswer(t, "", "GET", n.Addresses().HTTP+"/api/v1/traffic", http.StatusOK); !strings.Contains(got, `"name":"early","depth":1,`) {
		t.Errorf("got %s", got)
	}
}
