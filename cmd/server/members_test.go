package server

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/testing/simnet"
)

// A node's ports are open before it has joined its mesh, and after it has left. It must not call others gone then.

// takeJob publishes a job to a topic of its own, receives it, and returns the request that touches it.
func (n virtualNode) takeJob() (touch string) {
	n.t.Helper()
	n.mustPost("/pub?topic="+n.opts.NodeName, "job")
	var got api.Received
	_, text := n.call("POST", "/receive?channel=c&wait=5s&timeout=15m&topic="+n.opts.NodeName, "")
	if err := json.Unmarshal([]byte(text), &got); err != nil || len(got.Messages) != 1 {
		n.t.Fatalf("received %s", text)
	}
	return "/touch?receipt=" + got.Messages[0].Receipt
}

// wantServed passes a request straight to one of a node's APIs, which works even after its ports have closed.
func wantServed(t *testing.T, api http.Handler, method, target string, status int, words string) {
	t.Helper()
	w := httptest.NewRecorder()
	api.ServeHTTP(w, httptest.NewRequest(method, target, nil))
	if w.Code != status || !strings.Contains(w.Body.String(), words) {
		t.Errorf("%s: got %d %s, want %d %s", target, w.Code, w.Body, status, words)
	}
}

func (n virtualNode) wantAnswer(target string, status int, words string) {
	n.t.Helper()
	wantServed(n.t, n.nsqdAPI, "POST", target, status, words)
}

func TestStartingNodeCallsNoOtherGone(t *testing.T) {
	t.Parallel()
	onVirtualTime(t, func(t *testing.T, m virtualMesh) {
		alive, n, stopped := m.start(1), m.start(2), m.start(3, func(o *Options) { o.StopGrace = 0 })
		ofAlive, ofStopped := alive.takeJob(), stopped.takeJob()
		n.stop()
		stopped.stop()
		m.net.Split([]*simnet.Host{alive.host}, []*simnet.Host{m.net.Host("192.0.2.2")})
		n = m.launch(2)
		n.wantAnswer(ofAlive, http.StatusServiceUnavailable, "NODE_UNREACHABLE")
		time.Sleep(3 * defaultSeedTimeout)
		n.wantAnswer(ofAlive, http.StatusServiceUnavailable, "NODE_UNREACHABLE")

		m.net.Heal()
		time.Sleep(time.Minute)
		n.wantAnswer(ofAlive, http.StatusOK, `"accepted":1`)
		n.wantAnswer(ofStopped, http.StatusGone, "node_gone")
	})
}

func TestStoppingNodeCallsOnlyTheDeadGone(t *testing.T) {
	t.Parallel()
	onVirtualTime(t, func(t *testing.T, m virtualMesh) {
		alive, n := m.start(1), m.start(2, func(o *Options) { o.StopGrace = 10 * time.Minute })
		dead := m.start(3, func(o *Options) { o.StopGrace = 0 })
		ofAlive, ofDead := alive.takeJob(), dead.takeJob()
		n.takeJob() // which keeps the stop in its grace
		dead.stop()
		var stopping sync.WaitGroup
		stopping.Go(n.stop)
		time.Sleep(time.Minute)
		n.wantAnswer(ofDead, http.StatusGone, "node_gone")
		n.wantAnswer(ofAlive, http.StatusOK, `"accepted":1`)

		n.Hurry()
		stopping.Wait()
		n.wantAnswer(ofAlive, http.StatusServiceUnavailable, "NODE_UNREACHABLE")
		wantServed(t, n.lookupdAPI, "POST", "/mesh/forget?node=n1", http.StatusConflict, "NODE_ALIVE")
		for _, member := range n.meshMembers() {
			if member.Name == "n1" && !member.Present() {
				t.Errorf("a node that has left says that n1 is %s", member.Status)
			}
		}
	})
}

func TestNodeThatIsKeptOutCallsNoOtherGone(t *testing.T) {
	t.Parallel()
	onVirtualTime(t, func(t *testing.T, m virtualMesh) {
		alive, first := m.start(1), m.start(2)
		touch := alive.takeJob()
		m.net.Split([]*simnet.Host{first.host}, []*simnet.Host{alive.host, m.net.Host("192.0.2.3")})
		time.Sleep(time.Minute)
		namesake := m.start(3, func(o *Options) { o.NodeName = "n2" })
		namesake.wantAnswer(touch, http.StatusOK, `"accepted":1`)
		m.net.Heal()
		for waited := 0; !namesake.ready.refused.Load(); waited++ {
			if time.Sleep(time.Second); waited == 300 {
				t.Fatal("two nodes keep the same name")
			}
		}
		namesake.wantAnswer(touch, http.StatusServiceUnavailable, "NODE_UNREACHABLE")
	})
}

func TestNodeWithoutOthersCallsThemGoneAtOnce(t *testing.T) {
	t.Parallel()
	onVirtualTime(t, func(t *testing.T, m virtualMesh) {
		touch := m.start(1).takeJob()
		m.launch(2, func(o *Options) { o.GossipAddress, o.GossipSeeds = "", nil }).wantAnswer(touch, http.StatusGone, "node_gone")
		m.launch(3, func(o *Options) { o.GossipSeeds = nil }).wantAnswer(touch, http.StatusGone, "node_gone")
	})
}

func TestStartingNodeHearsFromTheMeshBeforeItAnswersForIt(t *testing.T) {
	t.Parallel()
	onVirtualTime(t, func(t *testing.T, m virtualMesh) {
		other, n := m.start(1), m.start(2)
		m.net.SetLatency(20 * time.Millisecond)
		// restart brings the node back, with its ports just open. The other node has got the topic meanwhile.
		restart := func(topic string, meanwhile ...string) {
			n.stop()
			other.mustPost("/pub?topic="+topic, "needle")
			for _, target := range meanwhile {
				other.mustPost(target, `{"retain":"1h"}`)
			}
			n = m.launch(2)
		}
		restart("paused")
		n.wantAnswer("/topic/pause?topic=paused", http.StatusOK, "")
		restart("deleted")
		n.wantAnswer("/topic/delete?topic=deleted&scope=mesh", http.StatusOK, "")
		restart("shrunk", "/channel/create?topic=shrunk&channel=c")
		n.wantAnswer("/channel/delete?topic=shrunk&channel=c&scope=mesh", http.StatusOK, "")
		restart("hidden")
		wantServed(t, n.lookupdAPI, "POST", "/topic/tombstone?topic=hidden&node=192.0.2.1:4151", http.StatusOK, "")
		if !other.registry.Lookups.Tombstoned("hidden") {
			t.Error("the tombstone has not reached its node")
		}
		restart("searched")
		wantServed(t, n.nsqdAPI, "GET", "/messages/find?topic=searched", http.StatusOK, "needle")
		restart("kept", "/policy/set?pattern=kept", "/pub?topic=kept")
		wantServed(t, n.nsqdAPI, "GET", "/messages?topic=kept&from=start", http.StatusOK, "retain")
		restart("kept", "/channel/create?topic=kept&channel=c")
		n.wantAnswer("/channel/replay?topic=kept&channel=c&from=start&preview=true", http.StatusOK, `"skipped":0,"created":false}]`)
		restart("ended", "/topic/delete?topic=ended&scope=mesh")
		n.wantAnswer("/receive?topic=ended&channel=c", http.StatusNotFound, "deleted a moment ago")
		restart("any")
		wantServed(t, n.lookupdAPI, "POST", "/mesh/forget?node=n1", http.StatusConflict, "NODE_ALIVE")
	})
}

// A node that was down while a forgotten member came back still has the forget in its file.
func TestDeathOfANodeThatWasForgottenAndCameBackIsReported(t *testing.T) {
	t.Parallel()
	onVirtualTime(t, func(t *testing.T, m virtualMesh) {
		first, second, returning := m.start(1), m.start(2), m.start(3)
		m.net.Split([]*simnet.Host{returning.host}, []*simnet.Host{first.host, second.host})
		time.Sleep(time.Minute)
		wantServed(t, first.lookupdAPI, "POST", "/mesh/forget?node=n3", http.StatusOK, "")
		time.Sleep(time.Minute)
		second.stop()
		m.net.Heal()
		time.Sleep(2 * time.Minute)
		returning.host.Crash()
		_ = returning.end()
		time.Sleep(time.Minute)
		second = m.start(2)
		time.Sleep(time.Minute)
		for _, n := range []virtualNode{first, second} {
			members := n.node.Members()
			if !slices.ContainsFunc(members, func(m api.Member) bool { return m.Name == "n3" && m.Status != "alive" }) {
				t.Errorf("%s does not miss n3: %+v", n.opts.NodeName, members)
			}
		}
		if n := strings.Count(returning.log.String(), "rejoined the mesh"); n != 1 {
			t.Errorf("the node has rejoined %d times", n)
		}
	})
}
