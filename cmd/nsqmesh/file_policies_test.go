package main

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/cmd/server"
	"github.com/nsqmesh/nsqmesh/cmd/server/servertest"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// startWithFilePolicy starts a mesh whose nodes all have a policy in their config files, as those of the chart do.
func startWithFilePolicy(t *testing.T, size int, pattern string, p policy.Policy) operator {
	started := 0
	return operator{T: t, nodes: servertest.StartMesh(t, size, func(o *server.Options) {
		started++
		o.NodeName = fmt.Sprint("node", started)
		o.Policies = []policy.Rule{{Pattern: pattern, Policy: p, Source: policy.File}}
	})}
}

func TestHomeAutoWorksForAPolicyOfConfigFiles(t *testing.T) {
	o := startWithFilePolicy(t, 2, "pay*", policy.Policy{"dedupe": "/id"})
	o.run("channel", "create", "pay/c")
	o.post(0, "/pub?topic=pay", `{"id":1}`)
	o.says(0, `no home of pay* is down`, "policy", "change", "pay*", "home=auto")
	o.says(0, `no home of pay is down`, "policy", "change", "pay", "home=auto")
	o.says(1, "there is no policy for payy", "policy", "change", "payy", "home=auto")
	o.says(1, "is in a config file", "policy", "unset", "pay*", "dedupe")

	if o.found("message", "find", "pay")[0].Places[0].Node == "node1" {
		o.nodes[0], o.nodes[1] = o.nodes[1], o.nodes[0] // commands go to the first
	}
	o.nodes[1].Stop()
	o.await(0, "would give up the homes of pay that are down\n.*is given up", "policy", "change", "pay", "home=auto", "--preview")
	o.says(0, "pay: the home is down and is given up", "policy", "change", "*", "home=auto", "--preview")
	status, out, errOut := o.try("policy", "change", "pay*", "home=auto", "--yes")
	if status != 0 || !strings.Contains(out, "gave up the homes of pay* that were down") || !strings.Contains(errOut, "is given up") {
		t.Errorf("got status %d and\n%s%s", status, out, errOut)
	}
	o.post(0, "/pub?topic=pay", `{"id":2}`)
	if listed := o.run("policy", "list"); strings.Contains(listed, policy.Mesh) {
		t.Errorf("a policy of the mesh now hides the file's:\n%s", listed)
	}
}

func TestHomeAutoOverridesTheNodeThatConfigFilesName(t *testing.T) {
	o := startWithFilePolicy(t, 2, "pay", policy.Policy{"dedupe": "/id", "home": "node2"})
	o.post(0, "/pub?topic=pay", `{"id":1}`)
	o.says(0, "no home of pay is down, so nothing changes", "policy", "change", "pay", "home=auto")

	o.nodes[1].Stop()
	o.await(0, "is given up", "policy", "change", "pay", "home=auto", "--preview")
	o.says(0, "this overrides home=node2 of the config files", "policy", "change", "pay", "home=auto", "--yes")
	o.post(0, "/pub?topic=pay", `{"id":2}`)
	o.says(0, "after:  home=auto max-depth=5", "policy", "change", "pay", "max-depth=5")
}

func TestHomeAutoFailsIfANarrowerPolicyStillNamesTheNode(t *testing.T) {
	started := 0
	o := operator{T: t, nodes: servertest.StartMesh(t, 2, func(o *server.Options) {
		started++
		o.NodeName = fmt.Sprint("node", started)
		o.Policies = []policy.Rule{
			{Pattern: "pay*", Policy: policy.Policy{"dedupe": "/id"}, Source: policy.File},
			{Pattern: "pay", Policy: policy.Policy{"home": "node2"}, Source: policy.File},
		}
	})}
	o.post(0, "/pub?topic=pay", `{"id":1}`)
	o.nodes[1].Stop()
	o.await(0, "is given up", "policy", "change", "pay*", "home=auto", "--preview")
	o.says(1, "is still down", "policy", "change", "pay*", "home=auto", "--yes")
	o.run("policy", "change", "pay", "home=auto", "--yes")
	o.post(0, "/pub?topic=pay", `{"id":2}`)
}

func TestARestoreGetsPastTheTicksOfConfigFiles(t *testing.T) {
	ticking := policy.Policy{"schedule": "0 0 29 2 *"}
	old, file := startWithFilePolicy(t, 1, "leap", ticking), filepath.Join(t.TempDir(), "backup")
	old.post(0, "/pub?topic=leap", "from the backup")
	old.run("backup", "create", file)

	o := startWithFilePolicy(t, 1, "leap", ticking)
	o.post(0, "/pub?topic=leap", "stands for a tick")
	o.says(1, "delete it, and restore before its next tick", "backup", "restore", file)
	o.run("policy", "change", "leap", "schedule=off")
	if status, _, errOut := o.try("backup", "restore", file); status != 1 || strings.Contains(errOut, "tick") {
		t.Errorf("with the schedule off, got status %d and %s", status, errOut)
	}
	o.run("policy", "delete", "leap", "--yes")
	o.run("topic", "delete", "leap")
	o.run("backup", "restore", file)
	o.says(0, "from the backup", "message", "list", "leap")
}

func TestAdviceNamesTheConfigFileThatHasAPolicy(t *testing.T) {
	o := startWithFilePolicy(t, 1, "t", policy.Policy{"schedule": "@daily", "home": "auto"})
	o.says(1, "the policy for t is in a config file", "policy", "unset", "t", "schedule")
	o.says(1, "the policy for t is in a config file", "policy", "delete", "t")
	o.run("topic", "create", "t")
	o.says(0, "remove it from the config file of each node", "topic", "delete", "t")
	o.run("policy", "change", "t", "schedule=@hourly")
	o.run("topic", "create", "t")
	o.says(0, "each node, and run `nsqmesh policy unset t schedule`", "topic", "delete", "t")
	o.says(0, "the config file still sets schedule=@daily", "policy", "delete", "t", "--preview")
	o.says(0, "the config file still sets schedule=@daily", "policy", "unset", "t", "schedule")
	if out := o.run("policy", "change", "t", "max-depth=5"); strings.Contains(out, "config file") {
		t.Errorf("a change of another setting says:\n%s", out)
	}
}
