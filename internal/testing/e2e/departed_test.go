package e2e

import (
	"encoding/json"
	"maps"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// leavers returns the members that have left by name, and whether each left empty.
func (p *process) leavers() map[string]bool {
	var mesh api.Mesh
	json.Unmarshal([]byte(get(p.t, p.lookupd("/mesh?compare=false"))), &mesh)
	all := map[string]bool{}
	for _, m := range mesh.Members {
		if m.Status == "left" {
			all[m.Name] = m.Empty
		}
	}
	return all
}

func TestStoppedNodesFailNoCommandAtNodesThatStartLater(t *testing.T) {
	long(t)
	first := startNode(t, t.TempDir())
	join := func(name string) *process {
		return startNode(t, t.TempDir(), "--node-name="+name, "--gossip-seed="+first.addr.Gossip)
	}
	vacant, holder, home := join("vacant"), join("holder"), join("home")
	waitForNodes(t, 4, first, vacant, holder, home)
	if status, _, errOut := runTool(t, first, "", "policy", "set", "keyed", "durability=disk", "key=/id", "home=home"); status != 0 {
		t.Fatal(errOut)
	}
	testkit.Wait(t, "the policy at the home", func() bool { return home.policyOf("keyed") != nil })
	post(t, first.lookupd("/channel/create?topic=orders&channel=billing"), "")
	post(t, holder.nsqd("/pub?topic=orders"), "x")
	post(t, vacant.nsqd("/pub?topic=passing%23ephemeral"), "x")
	runTool(t, first, "", "channel", "lag")
	for _, p := range []*process{vacant, holder, home} {
		p.stop()
	}

	check := func(at *process) {
		t.Helper()
		want := map[string]bool{"vacant": true, "holder": false, "home": false}
		testkit.Wait(t, "three members that have left", func() bool { return maps.Equal(at.leavers(), want) })
		for _, command := range []string{"channel lag", "topic list", "channel list orders"} {
			status, _, errOut := runTool(t, at, "", strings.Fields(command)...)
			if status != 0 || !strings.Contains(errOut, "holder") || strings.Contains(errOut, "vacant") {
				t.Errorf("%s ended with %d: %s", command, status, errOut)
			}
		}
	}
	check(first)
	later := join("later")
	waitForNodes(t, 2, first, later)
	check(later)

	vacant.start()
	post(t, vacant.nsqd("/pub?topic=orders"), "x")
	testkit.Wait(t, "the returned node in a lookup", func() bool { return first.listsProducers("orders", vacant) })
	vacant.Kill()
	testkit.Wait(t, "a command that misses the node after its crash", func() bool {
		status, _, errOut := runTool(t, first, "", "topic", "list")
		return status == 1 && strings.Contains(errOut, "vacant has been dead")
	})
}

func TestASidecarWithoutReplicatedTopicsLeavesEmpty(t *testing.T) {
	long(t)
	all := []*process{startNode(t, t.TempDir())}
	first := all[0]
	join := func(name string) *process {
		p := startNode(t, t.TempDir(), "--node-name="+name, "--gossip-seed="+first.addr.Gossip)
		all = append(all, p)
		waitForNodes(t, len(all), all...)
		return p
	}
	for _, name := range strings.Fields("b c") {
		join(name)
	}
	post(t, first.nsqd("/policy/set?pattern=orders"), `{"replicas":3}`)
	for _, p := range all {
		testkit.Wait(t, "a journal on each node", func() bool { return strings.Contains(get(t, p.nsqd("/journals")), `"role":"leader"`) })
	}
	sidecar, producer := join("sidecar"), join("producer")
	post(t, producer.nsqd("/pub?topic=orders"), "x")
	const owned = `"owner":"producer"`
	var keeper *process
	testkit.Wait(t, "a copy of the producer's journal", func() bool {
		for _, p := range all[:3] {
			if strings.Contains(get(t, p.nsqd("/journals")), owned) {
				keeper = p
			}
		}
		return keeper != nil
	})
	sidecar.stop()
	producer.stop()
	want := map[string]bool{"sidecar": true, "producer": false}
	testkit.Wait(t, "two members that have left", func() bool { return maps.Equal(keeper.leavers(), want) })

	for _, p := range all[:3] {
		if p != keeper {
			p.Kill()
		}
	}
	keeper.stop()
	keeper.start() // it has no document of the others now
	testkit.Wait(t, "the name of the stopped owner", func() bool { return strings.Contains(get(t, keeper.nsqd("/journals")), owned) })
}
