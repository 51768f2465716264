package sim

import (
	"encoding/json"
	"log/slog"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/httpapi"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// leftOut says why plans do not use a route, a command or a setting. A name that ends in * stands for all that begin so.
var leftOut = map[string]string{
	"it reads, and no promise depends on it": "GET /ping, GET /info, GET /health/live, GET /vitals, GET /metrics, GET /history*, GET /audit, GET /remembered, GET /disk, " +
		"GET /mesh, GET /raft, GET /definition, POST /definition/compare, GET /message/peek, FIELDS, alert-depth, alert-behind",
	"it only refuses names":                               "max-topics",
	"only a restore sets it, as in the step backup":       "restoring",
	"it is about the process, which all nodes share here": "GET /debug*, POST /debug*, PUT /debug*, GET /config/:opt, PUT /config/:opt",
	"it tells clients where to connect, and consumers here are told by their script": "GET /watch, POST /topic/tombstone, " +
		"POST /topic/untombstone",
	"it breaks a delay on purpose; package durable tries it in every place": "POST /channel/retry",
	"it is a publish with a condition; package replace tries its races":     "POST /reschedule",
	"it is a repair by hand, which the tests of raftstore make":             "POST /raft/remove, POST /raft/on",
}

// TestNothingIsLeftOut fails for a route, a TCP command or a setting of policies that is neither in the plans nor in leftOut, or in both.
func TestNothingIsLeftOut(t *testing.T) {
	long(t)
	used := usedByPlans(t)
	for _, name := range offered(t) {
		listed := false
		for _, names := range leftOut {
			for pattern := range strings.SplitSeq(names, ", ") {
				prefix, wild := strings.CutSuffix(pattern, "*")
				listed = listed || name == pattern || (wild && strings.HasPrefix(name, prefix))
			}
		}
		if listed && used[name] {
			t.Errorf("plans use %s, so remove it from leftOut", name)
		} else if !listed && !used[name] {
			t.Errorf("no plan uses %s: give it a step in steps.go and plan.go, or a reason in leftOut", name)
		}
	}
}

// offered returns all routes, commands and settings of a node.
func offered(t *testing.T) []string {
	log := slog.New(slog.DiscardHandler)
	nsqd := httpapi.NewNsqd(httpapi.NsqdOptions{Metadata: struct{ httpapi.Metadata }{}, History: struct{ httpapi.History }{}, Log: log,
		Audit: func() (json.RawMessage, error) { return nil, nil }})
	lookupd := httpapi.NewLookupd(httpapi.LookupdOptions{Metadata: struct{ httpapi.LookupdMetadata }{}, Mesh: struct{ httpapi.Mesh }{},
		Raft: struct{ httpapi.Raft }{}, Log: log})
	all := append(nsqd.Routes(), lookupd.(interface{ Routes() []string }).Routes()...)
	source, err := os.ReadFile("../../../node/nsqd/conn.go")
	if err != nil {
		t.Fatal(err)
	}
	for _, command := range regexp.MustCompile(`case "([A-Z]+)":`).FindAllSubmatch(source, -1) {
		all = append(all, string(command[1]))
	}
	if !slices.Contains(all, "PUB") || !slices.Contains(all, "SUB") {
		t.Fatal("the commands are no longer in conn.go")
	}
	for _, s := range policy.Settings() {
		all = append(all, s.Name)
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// usedByPlans takes one step of each kind that plans have, and returns what it has sent to the nodes.
func usedByPlans(t *testing.T) map[string]bool {
	used, kinds := map[string]bool{}, map[string]bool{}
	var byClients, others Script
	for seed := range uint64(2000) {
		for _, s := range Plan(seed)[1:] {
			for name := range settingsOf(s) {
				used[name] = true
			}
			kind := s.Verb + s.text("by", "") + s.text("how", "") + s.text("answer", "") + s.text("which", "") +
				map[bool]string{true: " channel"}[s.channel() != ""] + map[bool]string{true: " defer"}[s.text("defer", "") != ""] +
				map[bool]string{true: " crash"}[s.text("crash", "") != ""] + s.text("then", "")
			if kinds[kind] || s.node() > 3 {
				continue
			}
			if kinds[kind] = true; s.Verb == "consume" || s.Verb == "close" {
				byClients = append(byClients, s)
			} else {
				others = append(others, s)
			}
		}
	}
	// Each step gets a mesh in which it has something to do.
	run := func(setUp string, steps ...Step) {
		script, err := Parse(setUp)
		if err != nil {
			t.Fatal(err)
		}
		for name := range calls(t, append(script, steps...)) {
			used[name] = true
		}
	}
	for _, s := range byClients {
		s.Args = append([]string{"id=1", "node=1", "topic=orders", "channel=billing", "every=1"}, s.Args...)
		run("mesh users=yes\npublish count=2\nconsume channel=billing work=1s", s, stepf("wait for=15s"))
	}
	for _, s := range others {
		if s.Verb == "lose" || s.Verb == "drain" {
			run("mesh nodes=3", s, stepf("forget"))
		} else if s.Verb == "backup" {
			run("mesh\npolicy durability=disk\npublish", s, stepf("wait for=1m"))
		} else if s.Verb == "release-by-id" {
			s.Args = append([]string{"topic=orders", "channel=billing", "which=deferred"}, s.Args...)
			run("mesh\ncreate\npublish defer=8s", s)
		} else if s.Verb == "traffic" { // it runs in the background
			s.Args = append([]string{"node=1"}, s.Args...)
			run("mesh\ncreate", s, stepf("wait for=1s"))
		} else {
			s.Args = append([]string{"node=1"}, s.Args...)
			run("mesh\ncreate", s)
		}
	}
	return used
}

// calls returns the routes and commands that the steps of a script use, without the ending and whatever comes of them.
func calls(t *testing.T, script Script) (used map[string]bool) {
	if stalled := inWorld(t, script, nil, func(w *world) {
		for _, s := range script {
			verbs[s.Verb].take(w, s)
		}
		used = w.used
	}); stalled != "" {
		t.Fatal(stalled)
	}
	return used
}
