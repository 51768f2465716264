package server

import (
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/testing/simnet"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

const (
	resultsTopic = "shop-nsqmesh-results"
	uniqueTopic  = "shop.nsqmesh-unique"
)

// taskApp stores results and unique calls, and knows which of them the mesh must have.
type taskApp struct{ calls int }

// use stores a new call and its result through a node, repeats all earlier calls, and finds all results.
func (a *taskApp) use(n virtualNode) {
	n.t.Helper()
	a.calls++
	n.mustPost("/pub?topic="+resultsTopic, fmt.Sprintf(`{"id":%d,"state":"waiting"}`, a.calls))
	n.mustPost("/pub?topic="+resultsTopic, fmt.Sprintf(`{"id":%d,"state":"done"}`, a.calls))
	for id := 1; id <= a.calls; id++ {
		n.mustPost("/pub?topic="+uniqueTopic, fmt.Sprintf(`{"name":%d}`, id))
		n.wantAnswer(fmt.Sprint("/find?topic=", resultsTopic, "&id=", id), http.StatusOK, "done")
	}
}

// wantEachCallOnce takes the waiting calls.
func (a *taskApp) wantEachCallOnce(n virtualNode) {
	n.t.Helper()
	received, distinct := 0, map[string]bool{}
	for more := true; more; {
		var got struct{ Messages []api.ReceivedMessage }
		n.decode("POST", "/receive?max=100&wait=5s&timeout=10m&channel=c&topic="+uniqueTopic, "", &got)
		for _, m := range got.Messages {
			received, distinct[*m.Body] = received+1, true
		}
		more = len(got.Messages) > 0
	}
	if received != a.calls || len(distinct) != a.calls {
		n.t.Errorf("of %d calls, %d have come in %d deliveries", a.calls, len(distinct), received)
	}
}

// wantReplicas waits until both reserved topics have a number of replicas.
func (n virtualNode) wantReplicas(want int) {
	n.t.Helper()
	has := func(topic string) bool { return policy.ParseHome(n.node.Homes(topic)[topic].At).Replicas == want }
	for range 600 {
		if has(resultsTopic) && has(uniqueTopic) {
			return
		}
		time.Sleep(100 * time.Millisecond)
	}
	n.t.Fatalf("%s knows the homes %v, want %d replicas", n.opts.NodeName, n.node.Homes(""), want)
}

// startWithTasks returns three nodes whose reserved topics have all their replicas.
func (m virtualMesh) startWithTasks(app *taskApp) []virtualNode {
	nodes := []virtualNode{m.start(1), m.start(2), m.start(3)}
	app.use(nodes[0])
	time.Sleep(10 * time.Second)
	nodes[0].wantReplicas(3)
	return nodes
}

func (n virtualNode) crash() {
	n.host.Crash()
	_ = n.end()
}

func (n virtualNode) forget(name string) {
	n.t.Helper()
	wantServed(n.t, n.lookupdAPI, "POST", "/mesh/forget?node="+name, http.StatusOK, "")
}

func TestReservedTopicsGetReplicasWithTheThirdPermanentNode(t *testing.T) {
	t.Parallel()
	onVirtualTime(t, func(t *testing.T, m virtualMesh) {
		app, first := new(taskApp), m.start(1)
		app.use(first)
		second, sidecar := m.start(2), m.start(4, func(o *Options) { o.Sidecar = true })
		app.use(second)
		app.use(sidecar)
		first.wantReplicas(1)
		if journals := first.node.Replication.Status(); len(journals) > 0 {
			t.Errorf("two nodes have the journals %+v", journals)
		}

		third := m.start(3)
		third.wantReplicas(3)
		time.Sleep(10 * time.Second)
		var detail admin.TopicDetail
		third.decode("GET", "/api/v1/topics/"+resultsTopic, "", &detail)
		byDefault := admin.HeldSetting{Setting: "replicas", Value: "3", Pattern: "*-nsqmesh-results", Source: policy.Default}
		if s := detail.Safety; s.CopyState != admin.Complete || len(s.WeakerOn) > 0 || !strings.Contains(fmt.Sprint(detail.Policy), fmt.Sprint(byDefault)) {
			t.Errorf("the topic has %+v by the policy %+v", s, detail.Policy)
		}

		first.crash()
		time.Sleep(10 * time.Second)
		app.use(sidecar)
		app.wantEachCallOnce(third)
	})
}

func TestFirstResultOnThreeNodesIsReplicatedAtOnce(t *testing.T) {
	t.Parallel()
	onVirtualTime(t, func(t *testing.T, m virtualMesh) {
		first, _, _ := m.start(1), m.start(2), m.start(3)
		first.mustPost("/pub?topic="+resultsTopic, `{"id":1}`)
		if home := first.node.Homes(resultsTopic)[resultsTopic].At; policy.ParseHome(home).Replicas != 3 {
			t.Errorf("the home is %s", home)
		}
	})
}

func TestReservedTopicsWorkWhereTheyCannotGetReplicas(t *testing.T) {
	for name, hinder := range map[string]func(nodes []virtualNode){
		"a node is down": func(nodes []virtualNode) { nodes[2].crash() },
		"two disks are full": func(nodes []virtualNode) {
			nodes[1].disk.free.Store(0)
			nodes[2].disk.free.Store(0)
		},
		"a policy says so":    func(nodes []virtualNode) { nodes[0].mustPost("/policy/set?pattern=shop*", `{"replicas":"1"}`) },
		"a policy has a home": func(nodes []virtualNode) { nodes[0].mustPost("/policy/set?pattern=shop*", `{"home":"n2"}`) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			onVirtualTime(t, func(_ *testing.T, m virtualMesh) {
				app, nodes := new(taskApp), []virtualNode{m.start(1), m.start(2), m.start(3)}
				hinder(nodes)
				time.Sleep(20 * time.Second)
				app.use(nodes[0])
				time.Sleep(10 * time.Second)
				app.use(nodes[0])
				nodes[0].wantReplicas(1)
			})
		})
	}
}

func TestReservedTopicsFollowAMeshThatShrinksToOneNode(t *testing.T) {
	for name, shrink := range map[string]func(stays virtualNode, leave []virtualNode){
		"by drains": func(stays virtualNode, leave []virtualNode) {
			for _, n := range leave {
				n.mustPost("/drain?wait=1ms&stay=true", "")
				time.Sleep(5 * time.Second)
				stays.wantReplicas(1)
				n.stop()
			}
		},
		"by stops": func(_ virtualNode, leave []virtualNode) {
			leave[0].stop()
			leave[1].stop()
		},
		"by two stops at once": func(_ virtualNode, leave []virtualNode) {
			var stops sync.WaitGroup
			stops.Go(leave[0].stop)
			stops.Go(leave[1].stop)
			stops.Wait()
		},
		"by a crash and a stop": func(_ virtualNode, leave []virtualNode) {
			leave[0].crash()
			time.Sleep(20 * time.Second)
			leave[1].stop()
		},
	} {
		for _, stays := range []int{0, 2} {
			t.Run(fmt.Sprint(name, " to node ", stays+1), func(t *testing.T) {
				t.Parallel()
				onVirtualTime(t, func(t *testing.T, m virtualMesh) {
					app := new(taskApp)
					nodes := m.startWithTasks(app)
					last := nodes[stays]
					shrink(last, []virtualNode{nodes[2-stays], nodes[1]})
					time.Sleep(5 * time.Second)
					app.use(last)
					app.wantEachCallOnce(last)
					if journals := last.node.Replication.Status(); len(journals) > 0 {
						t.Errorf("the last node is left with the journals %+v", journals)
					}
				})
			})
		}
	}
}

func TestReservedTopicsGoOnOnceTwoCrashedNodesAreForgotten(t *testing.T) {
	for stays := range 3 {
		t.Run(fmt.Sprint("on node ", stays+1), func(t *testing.T) {
			t.Parallel()
			onVirtualTime(t, func(_ *testing.T, m virtualMesh) {
				nodes := m.startWithTasks(new(taskApp))
				last, lost := nodes[stays], []virtualNode{nodes[(stays+1)%3], nodes[(stays+2)%3]}
				lost[0].crash()
				lost[1].crash()
				time.Sleep(time.Minute)
				last.forget(lost[0].opts.NodeName)
				time.Sleep(time.Minute)
				last.wantAnswer("/find?id=1&topic="+resultsTopic, http.StatusServiceUnavailable, "NO_QUORUM")
				last.forget(lost[1].opts.NodeName)
				last.wantReplicas(1)
				app := new(taskApp)
				app.use(last)
				app.use(last)
				app.wantEachCallOnce(last)
			})
		})
	}
}

func TestReservedTopicsKeepTheirReplicasThroughRestarts(t *testing.T) {
	t.Parallel()
	onVirtualTime(t, func(t *testing.T, m virtualMesh) {
		app := new(taskApp)
		nodes := m.startWithTasks(app)
		homes := fmt.Sprint(nodes[0].node.Homes(""))
		for i := range nodes {
			nodes[i].stop()
			time.Sleep(10 * time.Second)
			app.use(nodes[(i+1)%3])
			nodes[i] = m.start(i + 1)
		}
		if now := fmt.Sprint(nodes[0].node.Homes("")); now != homes {
			t.Errorf("the homes have moved from %s to %s", homes, now)
		}
		m.restartTogether(nodes)
		time.Sleep(10 * time.Second)
		nodes[0].wantReplicas(3)
		app.use(nodes[0])
		app.wantEachCallOnce(nodes[1])
	})
}

func TestNodesThatCountTheMeshDifferentlyShareOneHome(t *testing.T) {
	t.Parallel()
	onVirtualTime(t, func(_ *testing.T, m virtualMesh) {
		app := new(taskApp)
		nodes := m.startWithTasks(app)
		cutOff := nodes[0]
		m.net.Split([]*simnet.Host{cutOff.host}, []*simnet.Host{nodes[1].host, nodes[2].host})
		time.Sleep(time.Minute)
		app.use(nodes[1])
		nodes[1].forget("n1")
		nodes[1].wantReplicas(1)
		app.use(nodes[2])
		cutOff.wantReplicas(3)
		cutOff.wantAnswer("/find?id=2&topic="+resultsTopic, http.StatusServiceUnavailable, "NO_QUORUM")
		if status, text := cutOff.call("POST", "/pub?topic="+uniqueTopic, `{"name":2}`); status == http.StatusOK {
			cutOff.t.Errorf("the node that is cut off answers a call with %s", text)
		}

		m.net.Heal()
		time.Sleep(2 * time.Minute)
		nodes[1].wantReplicas(3)
		app.use(cutOff)
		app.wantEachCallOnce(cutOff)
	})
}

func TestResultsAreNoPartOfASetUpAndWaitForNobody(t *testing.T) {
	t.Parallel()
	onVirtualTime(t, func(t *testing.T, m virtualMesh) {
		app, n := new(taskApp), m.start(1)
		n.mustPost("/policy/set?pattern=shop*", `{"alert-depth":"1000","auto-create":"false"}`)
		n.mustPost("/topic/create?topic="+uniqueTopic, "")
		app.use(n)
		app.use(n)
		for _, route := range []string{"/receive?", "/channel/create?"} {
			n.wantAnswer(route+"channel=c&topic="+resultsTopic, http.StatusBadRequest, "takes no consumers")
		}

		const policies = `"policies":{"shop*":{"alert-depth":"1000","auto-create":"false"}}`
		var export api.Export
		n.decode("GET", "/definition", "", &export)
		if len(export.Policies) != 1 || len(export.Topics) != 1 {
			t.Errorf("the export is %+v", export)
		}
		var same, withChannel api.Comparison
		n.decode("POST", "/definition/compare", `{`+policies+`,"topics":{"`+uniqueTopic+`":[]},"prune":true}`, &same)
		if len(same.Policies)+len(same.Create)+len(same.Delete)+len(same.Kept)+len(same.Problems) > 0 {
			t.Errorf("the file differs by %+v", same)
		}
		n.decode("POST", "/definition/compare", `{"topics":{"`+resultsTopic+`":["c"]}}`, &withChannel)
		if len(withChannel.Problems) != 1 {
			t.Errorf("a file with a channel for results gives %+v", withChannel)
		}

		var overview admin.Overview
		n.decode("GET", "/api/v1/overview", "", &overview)
		if overview.Totals.Depth != int64(app.calls) {
			t.Errorf("%d messages wait, want only the %d calls", overview.Totals.Depth, app.calls)
		}
	})
}
