//go:build seeded

package sim

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/node/seeded"
)

// control is a fault that breaks a sentence of docs/guarantees.md, and a script in which the model has to notice that.
type control struct {
	sentence string
	fault    seeded.Fault
	promise  string
	script   string // steps with semicolons between them, or the name of a file in testdata
}

// controls are listed by the rows of the guarantees.
var controls = map[string][]control{
	"durability=memory": {
		{"waiting messages survive a stop", seeded.SkipFlush, "depth|lost", "mesh; create; publish; stop"},
		{"deferred messages survive a stop", seeded.DropDeferred, "depth|lost", "mesh; create; publish defer=8s; stop"},
		{"ephemeral channels keep nothing", seeded.KeepEphemeral, "names", "mesh; create; consume channel=peek#ephemeral; close; wait for=31s"},
	},
	"durability=disk": {
		{"all survive a crash", seeded.AckBeforeAppend, "depth|lost", "mesh; policy durability=disk; create; wait; publish count=5; stop how=kill"},
		{"a power cut takes only the last second", ignoreSyncs, "depth|lost",
			"mesh; policy durability=disk; create; wait; publish count=20 size=2000; wait for=2s; stop how=power-cut"},
		{"a full disk loses nothing", ignoreNoSpace, "depth|lost", "mesh; policy durability=disk; create; wait; disk fault=full; wait; publish size=200000"},
	},
	"durability=fsync": {{"an OK follows the sync", seeded.SkipSync, "unsafe", "mesh; policy durability=fsync; create; wait; publish count=3"}},
	"replicas=3": {{"messages in flight survive the loss of a machine", seeded.FinishRelayed, "depth|lost",
		"mesh nodes=3; policy replicas=3; create; wait; publish; consume node=2 answer=ignore; lose node=2 how=wipe for=1s"}},
	"OK to a publish": {{"it is in every channel", seeded.SkipChannel, "depth|lost", "mesh; create; create channel=audit; publish"}},
	"Replicas":        {{"two of three have it on disk", seeded.OneCopy, "unsafe", "mesh nodes=3; policy replicas=3; create; wait; publish"}},
	"Duplicates": {
		{"a message that times out comes again", seeded.DropTimedOut, "lost", "mesh; create; publish; consume answer=ignore; wait for=11s"},
		{"with its id", seeded.ChangeID, "duplicate", "mesh; create; publish; consume answer=requeue; wait for=1s; close"},
		{"a finished one does not", seeded.ForgetFinish, "again", "mesh; create; publish count=100 by=tcp-batch; consume ready=9 work=1ms; wait for=12s"},
	},
	"Messages in flight": {{"a TOUCH counts through a restart", seeded.ForgetDeliveries, "key-in-flight",
		"mesh nodes=2; policy key=topic durability=fsync home=node1; create; wait for=7s; publish; consume node=2 answer=touch; wait for=2s; " +
			"stop how=kill; wait for=5s; start; consume id=2; wait for=6s"}},
	"Order": {
		{"first in, first out", seeded.ReverseBatch, "order", "mesh; policy durability=disk; create; wait; publish count=5 by=tcp-batch; stop how=kill"},
		{"requeued messages go to the end", seeded.RequeueToFront, "order", "mesh; create; publish count=3; consume answer=requeue; wait for=1s; close"},
	},
	"Limits": {
		{"max-rate", ignoring("POST /policy/set"), "limit", "mesh; create; channel-policy max-rate=20/s; wait for=6s; publish count=60 by=tcp-batch"},
		{"max-in-flight", ignoring("POST /policy/set"), "limit",
			"mesh; create; policy dedupe=/id; channel-policy max-in-flight=1; wait for=6s; publish count=3; consume ready=3"},
		{"max-depth", ignoring("POST /policy/set"), "limit", "mesh; create; policy max-depth=2; wait for=6s; publish count=3"},
		{"a filter spares what it cannot compare", seeded.FilterFieldless, "dropped", "mesh; create; channel-policy filter=/key=k0; publish"},
	},
	"Create": {
		{"all nodes have it when the call returns", seeded.MissChannel, "depth|lost", "mesh nodes=3; create; create channel=late port=lookupd; probe"},
		{"or when they are in touch again", seeded.MissChannel, "depth|lost", "mesh nodes=2; create; cut; wait for=20s; create channel=late port=lookupd; wait for=20s"},
	},
	"Pause": {{"it holds when the call returns", ignoring("POST /channel/pause"), "paused", "mesh; create; consume; pause channel=billing; wait for=1ms; publish"}},
	"Start": {{"a node obeys the pauses that it has missed", startUnaware, "paused",
		"mesh nodes=2; create; publish node=2; stop node=2; pause channel=billing; wait for=6s; start node=2; consume node=2; wait for=4s"}},
	"Delete":       {{"all nodes delete", stayLocal, "deleted", "mesh nodes=2; create; publish node=2; delete channel=billing; wait for=6s; consume node=2; wait for=1s"}},
	"Long absence": nil, // it promises nothing
	"Split mesh": {
		{"each part goes on", refuseInSplit, "progress", "mesh nodes=2; policy durability=disk; create; wait; cut; wait; publish"},
		{"one change counts for all", stayLocal, "paused",
			"mesh nodes=2; create; unpause channel=billing; pause node=2 channel=billing; wait; look"},
		{"only the part with a quorum changes names", noCatalog, "quorum", "mesh nodes=3 raft-bootstrap-expect=3; create; wait for=6s; cut; delete"},
	},
	"Lookups": {
		{"new topics appear", stayLocal, "names", "mesh nodes=2; publish; wait for=1s; look"},
		{"dead nodes disappear", outliveCrash, "names", "mesh nodes=3; create; stop node=2 how=power-cut; wait; look"},
	},
	"Keys and duplicates": {
		{"a new home keeps the order", seeded.ReplaceHome, "key-.*",
			"mesh nodes=2; policy key=topic home=node1; create; wait for=7s; publish count=5; policy key=topic home=node2; wait; publish; consume node=2 work=1s"},
		{"a key has one order across all nodes", seeded.StoreLocally, "key-.*", "keys-keep-their-order-through-takeovers"},
		{"also through a takeover", seeded.DeliverUnwritten, "key-.*", "keys-keep-their-order-through-takeovers"},
		{"a repeat is stored at least once", seeded.RememberUnstored, "lost", "repeat-of-a-failed-write-is-stored"},
		{"and only once", ignoring("POST /policy/set"), "duplicate", "mesh keys=2; create; policy dedupe=/id; wait for=6s; consume; publish; repeat; wait for=1s"},
	},
}

// A script that passes proves nothing unless it fails for a node that breaks its promise on purpose.
func TestSeededFaultsAreFound(t *testing.T) {
	for row, all := range controls {
		for _, c := range all {
			t.Run(row+"/"+c.sentence, c.test)
		}
	}
}

func TestSeededFaultsAreFoundForEachGuarantee(t *testing.T) {
	page, err := os.ReadFile("../../../docs/guarantees.md")
	if err != nil {
		t.Fatal(err)
	}
	rows := regexp.MustCompile("(?m)^\\| (?:\\*\\*([^*]+)|\\[?`(\\w+=\\w+))").FindAllStringSubmatch(string(page), -1)
	if len(rows) == 0 {
		t.Fatal("the guarantees are no longer in tables")
	}
	for _, row := range rows {
		if _, has := controls[row[1]+row[2]]; !has {
			t.Errorf("the guarantee %q has no control", row[1]+row[2])
		}
	}
}

func (c control) test(t *testing.T) {
	script, err := Parse(strings.ReplaceAll(c.script, ";", "\n"))
	switch {
	case !strings.HasPrefix(c.script, "mesh"):
		script, _ = readScript(t, "testdata/"+c.script+".txt")
	case err != nil:
		t.Fatal(err)
	default:
		holds(t, script)
	}
	seeded.Choose(c.fault)
	defer seeded.Choose("")
	for range 10 { // runs differ a little
		f := try(t, script)
		t.Log(f.how)
		if regexp.MustCompile("^(" + c.promise + ")$").MatchString(f.promise) {
			return
		}
	}
	t.Errorf("no run with the fault %q broke the promise %s", c.fault, c.promise)
}
