//go:build seeded

package sim

import (
	"regexp"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/internal/seeded"
)

// control is a fault that breaks a sentence of the guarantees (see promises), and a script in which the model has to notice that.
type control struct {
	sentence string // some of its words
	fault    seeded.Fault
	promise  string
	script   string // steps with semicolons between them, or the name of a file in testdata
}

const (
	missing    = "depth|lost|names|survey" // whichever notices first that a message is gone
	requeueOne = "mesh; create; publish; consume answer=requeue; wait for=1s; close"
	otherPages = "promises of other pages"
)

// restartDuring returns a script in which a node restarts while a consumer on another one has its message.
func restartDuring(job string) string {
	return "mesh nodes=2; policy durability=fsync; create; wait for=7s; publish; consume node=2 " + job +
		"; wait for=2s; stop how=kill; wait for=3s; start; consume id=2; wait for=6s"
}

// stopDuring returns a script in which a node stops cleanly while its own consumer has a job.
func stopDuring(settings, job string) string {
	return "mesh nodes=3 stop-grace=30s; policy " + settings + "; create; wait for=12s; publish; consume " + job +
		"; wait for=1s; consume id=2 node=2; stop; start"
}

// longJobs returns the beginning of a script in which a worker over HTTP holds a job. It fails the job if that is interrupted.
func longJobs(settings string) string {
	return "mesh keys=2 jobs=4; policy " + settings + "; create; wait for=6s; consume by=http ready=3 answer=keep work=1m; publish; wait for=4s; "
}

// controls are listed by the subjects of the guarantees.
var controls = map[string][]control{
	"durability=memory": {
		{"`durability=memory` | all survive", seeded.SkipFlush, missing, "mesh durability=memory; create; publish; stop"},
		{"requeued and deferred", seeded.DropDeferred, missing, "mesh durability=memory; create; publish defer=8s; stop"},
		{"channels keep nothing", seeded.KeepEphemeral, "names", "mesh; create; consume channel=peek#ephemeral; close; wait for=31s"},
		{"waiting, in flight", stopUnsaved, missing, "mesh durability=memory; create; publish; consume answer=ignore; wait for=1s; close; stop"},
		{"messages in memory are lost", loseQueueFiles, missing, "mesh durability=memory mem-queue-size=3; create; wait; publish count=5; stop how=kill"},
	},
	"durability=disk": {
		{"`durability=disk` | all survive | all survive", seeded.AckBeforeAppend, missing, "mesh; policy durability=disk; create; wait; publish count=5; stop how=kill"},
		{"but those of the last second", ignoreSyncs, missing,
			"mesh; policy durability=disk; create; wait; publish count=20 size=2000; wait for=2s; stop how=power-cut"},
		{"A full disk loses no", ignoreNoSpace, missing, "mesh; policy durability=disk; create; wait; disk fault=full; wait; publish size=200000"},
	},
	"durability=fsync": {
		{"the default:", seeded.SkipSync, "unsafe", "mesh; create; wait; publish count=3"},
		{"the default:", seeded.SkipSync, "unsafe", "mesh; policy key=topic; create; wait for=7s; publish count=3"},
		{"`durability=fsync` | all survive", seeded.SkipSync, "unsafe", "mesh durability=memory; policy durability=fsync; create; wait; publish count=3"},
	},
	"Broadcasts": {
		{"It is the one case", seeded.SkipSync, "unsafe", "mesh; create; consume channel=live#ephemeral; wait; publish"},
		{"stores the messages in these cases", seeded.SkipSync, "unsafe", "mesh; consume channel=tail123456#ephemeral; wait; publish"},
		{"stores the messages in these cases", ignoring("POST /policy/set"), "unsafe",
			"mesh; policy durability=fsync; consume channel=live#ephemeral; wait for=6s; publish"},
		{"stores the messages in these cases", ignoring("POST /topic/pause"), "unsafe|paused", "mesh; consume channel=live#ephemeral; pause; wait for=6s; publish"},
		{"only when a listener has finished it", finishRequeued, missing, "mesh; publish; consume channel=live#ephemeral answer=requeue; wait for=1s; close"},
	},
	"replicas=3": {
		{"`replicas=3` | all survive", seeded.FinishRelayed, missing,
			"mesh nodes=3; policy replicas=3; create; wait; publish; consume node=2 answer=ignore; lose node=2 how=wipe for=1s"},
		{"`replicas=3` | all survive", seeded.ReadyWhenEmpty, missing, renewByReadiness},
		{"`replicas=3` | all survive", seeded.DrainCountsNodes, "unsafe", drainBesideALag},
		{"even if it hits every node", ignoreSyncs, "unsafe", "mesh nodes=3; policy replicas=3; create; wait; publish"},
	},
	"Expiry": {
		{"whether or not anybody reads", seeded.KeepExpired, "depth", "mesh; policy message-ttl=5s; create; publish; wait for=40s; look"},
		{"no node has had a consumer", seeded.DeleteUnasked, "dropped",
			"mesh nodes=2; policy channel-idle-delete=20s relay=false; create; create channel=audit; consume; consume id=2 node=2 channel=audit; wait for=40s"},
		{"or a node is down", seeded.DeleteUnasked, "dropped", "mesh nodes=2; policy channel-idle-delete=20s; create; wait; stop node=2; wait for=1m"},
	},
	"OK to a publish": {
		{"is in every channel", seeded.SkipChannel, missing, "mesh durability=memory; create; create channel=audit; publish"},
		{"If that node passes the message on", seeded.LeaveChannels, missing,
			"mesh nodes=2; create channel=audit; create scope=local; drain then=go-on; wait for=100ms; publish count=3"},
		{"it reaches the same channels there", seeded.LeaveChannels, missing,
			"mesh nodes=2 durability=memory; policy relay=false; create channel=audit; create scope=local; pause; wait; publish count=3; drain; unpause node=2"},
	},
	"Replicas": {
		{"two of three nodes have it on disk", seeded.OneCopy, "unsafe", "mesh nodes=3; policy replicas=3; create; wait; publish"},
		{"on the node that took it", storeElsewhere, "invented", "mesh nodes=2; create; publish; consume node=2; wait for=1s"},
	},
	"Duplicates": {
		{"does not finish it in time", seeded.DropTimedOut, "lost", "mesh; create; publish; consume answer=ignore; wait for=11s"},
		{"with its id", seeded.ChangeID, "duplicate", requeueOne},
		{"a message is redelivered", seeded.ForgetFinish, "again", "mesh; create; publish count=100 by=tcp-batch; consume ready=9 work=1ms; wait for=12s"},
		{"its id and body", changeBody, "invented", requeueOne},
		{"or requeues it", finishRequeued, missing, requeueOne},
		{"at least once", noRelay, "progress", "mesh nodes=2 finish=relayed; create; publish"},
	},
	"Messages in flight": {
		{"still count towards", seeded.ForgetDeliveries, "flight|key-in-flight",
			"mesh nodes=2; policy key=topic durability=fsync home=node1; create; wait for=7s; publish; consume node=2 answer=touch; wait for=2s; " +
				"stop how=kill; wait for=5s; start; consume id=2; wait for=6s"},
		{"stay with a connected consumer", seeded.ForgetDeliveries, "flight", restartDuring("answer=touch")},
		{"The consumer's FIN", seeded.ForgetDeliveries, "flight", restartDuring("work=5s")},
		{"REQ and TOUCH still take effect", seeded.ForgetDeliveries, "flight", restartDuring("work=5s answer=requeue delay=15s")},
	},
	"Long jobs": {
		{"A living worker over HTTP keeps its job", seeded.ForgetHeld, "held", longJobs("max-attempts=5") + "stop how=kill; wait for=25s; start; wait for=15s"},
	},
	"A rolling restart": {
		{"repeats no job", seeded.SkipGrace, "grace", stopDuring("durability=memory", "work=6s")},
		{"with any client and durability", seeded.DisclaimAtStop, "grace", stopDuring("replicas=3", "work=8s by=http")},
		{"touches count and its key stays held", seeded.DisclaimAtStop, "grace", stopDuring("replicas=3 key=topic home=node1", "answer=touch work=20s")},
	},
	"One queue": {
		{"A channel is one queue", seeded.KeepJobsLocal, "idle", "workers-on-three-nodes-share-one-publisher"},
		{"prefers the least busy", seeded.PreferBusy, "idle", "workers-get-nothing-behind-a-long-job"},
	},
	"Order": {
		{"first in, first out", seeded.ReverseBatch, "order", "mesh; policy durability=disk; create; wait; publish count=5 by=tcp-batch; stop how=kill"},
		{"Requeued, timed-out", seeded.RequeueToFront, "order", "mesh; create; publish count=3; consume answer=requeue; wait for=1s; close"},
		{"timed-out and deferred messages go to the end", seeded.RequeueToFront, "order", "mesh; create; publish count=3; consume answer=ignore; wait for=11s; close"},
	},
	"Limits": {
		{"max-rate", ignoring("POST /policy/set"), "limit", "mesh; create; channel-policy max-rate=20/s; wait for=6s; publish count=60 by=tcp-batch"},
		{"max-in-flight", ignoring("POST /policy/set"), "limit",
			"mesh; create; policy dedupe=/id; channel-policy max-in-flight=1; wait for=6s; publish count=3; consume ready=3"},
		{"cannot be compared", seeded.FilterFieldless, "dropped", "mesh; create; channel-policy filter=/key=k0; publish"},
	},
	"Create": {
		{"has its topic when the call returns", seeded.MissChannel, missing, "mesh nodes=3; create; create channel=late port=lookupd; probe"},
		{"gets the channel as soon as it is reachable", seeded.MissChannel, missing, "mesh nodes=2; create; cut; wait for=20s; create channel=late port=lookupd; wait for=20s"},
	},
	"Pause": {
		{"is in effect on every node when the call returns", ignoring("POST /channel/pause"), "paused", "mesh; create; consume; pause channel=billing; wait for=1ms; publish"},
		{"nodes that get the topic later", stayLocal, "paused", "mesh nodes=2; publish; pause; wait for=1ms; consume node=2; publish node=2; wait for=1s"},
		{"applies the pause as soon as", ignoring("POST /channel/pause"), "paused",
			"mesh nodes=2; create; cut; pause channel=billing; heal; wait for=6s; consume node=2; publish node=2; wait for=1s"},
	},
	"Start": {
		{"pauses and policies that it missed", startUnaware, "paused",
			"mesh nodes=2; create; publish node=2; stop node=2; pause channel=billing; wait for=6s; start node=2; consume node=2; wait for=4s"},
		{"until it has the channels", startUnaware, missing,
			"mesh nodes=2; create; stop node=2; create channel=missed port=lookupd; wait for=6s; start node=2; publish node=2"},
		{"a node accepts", startUnaware, "unsafe", "mesh durability=memory nodes=2; create; stop node=2; policy durability=fsync; wait for=6s; start node=2; publish node=2"},
	},
	"Delete": {
		{"applies the delete as soon as", stayLocal, "deleted", "mesh nodes=2; create; publish node=2; delete channel=billing; wait for=6s; consume node=2; wait for=1s"},
		{"every node has deleted", stayLocal, "deleted", "mesh nodes=2; create; publish node=2; delete channel=billing; consume node=2; wait for=1s"},
		{"what is published afterwards stays", seeded.SkipEcho, missing, "delete-reaches-a-voter-that-cannot-write"},
		{"from any node that has it", seeded.ForgetDeletes, missing, "delete-outlives-a-restart-without-its-node"},
		{"also if that node has restarted", seeded.ForgetDeletes, missing, "create-outlives-a-restart-without-its-node"},
		{"a drained node that returns", seeded.ForgetDrained, missing, "drained-node-learns-of-a-delete-without-its-node"},
		{"what is published afterwards stays", seeded.GuessOldStamp, missing, "old-delete-spares-a-copy-with-a-guessed-stamp"},
		{"what is published afterwards stays", seeded.DeleteNewerLog, missing, "late-delete-spares-a-newer-replicated-log"},
		{"forward or move messages", seeded.SendToDeleted, missing + "|key-order", "reset-channel-gets-the-next-forwarded-message"},
		{"only when it has applied", seeded.SendToDeleted, missing + "|key-order", "channel-deleted-node-by-node-gets-the-next-message"},
		{"brings no deleted queue back", seeded.RestampInMoves, "names|deleted", "drain-brings-no-deleted-channel-back"},
		{"what is published afterwards stays", deleteLate, missing, "mesh; create; delete; wait for=1ms; create; publish; wait for=2s"},
	},
	"Join": {
		{"no earlier delete of the mesh", seeded.KeepStamps, missing, "old-delete-spares-a-late-newcomer"},
		{"no delete that the new node made", seeded.BringDeletes, missing, "machine-that-was-tried-alone-deletes-nothing"},
	},
	"Split mesh": {
		{"each side keeps working", refuseInSplit, "progress", "mesh nodes=2; policy durability=disk; create; wait; cut; wait; publish"},
		{"resolve conflicting changes in the same way", stayLocal, "paused",
			"mesh nodes=2; create; unpause channel=billing; pause node=2 channel=billing; wait; look"},
		{"only the side with a quorum", noCatalog, "quorum", "mesh nodes=3 raft-bootstrap-expect=3; create; wait for=6s; cut; delete"},
	},
	"Lookups": {
		{"a new topic appears", stayLocal, "names", "mesh nodes=2; publish; wait for=1s; look"},
		{"Dead nodes disappear", outliveCrash, "names", "mesh nodes=3; create; stop node=2 how=power-cut; wait; look"},
	},
	"Reports": {
		{"a search", hideUnsearched, "survey", "mesh nodes=2; create; publish node=2; wait for=2s; stop node=2; look"},
		{"the preview of a policy", hideUncounted, "survey", "mesh nodes=2; create; publish node=2; wait for=2s; stop node=2; look"},
	},
	"Where the storage shows": {
		{"gives them copies, and keeps the messages", ignoring("POST /policy/set"), "lost|survey",
			"mesh; policy durability=disk; wait; consume channel=peek#ephemeral answer=ignore; publish; close"},
		{"`max-defer`; without it, 366 days over HTTP", ignoring("POST /policy/set"), "limit", "mesh; policy durability=disk max-defer=2s; create; wait for=6s; publish defer=8s"},
	},
	otherPages: {
		{"channels and pauses outlive the group", seeded.SkipEcho, missing + "|paused", "channels-and-pauses-outlive-the-catalog-group"},
		{"changes of different settings hold", seeded.SkipPolicyLock, "policy", "mesh nodes=3; change-settings"},
		{"changes of different settings hold in a group", seeded.SkipPolicyLock, "policy", "mesh nodes=3 raft-bootstrap-expect=3; change-settings"},
		{"changes of different settings hold in a large mesh", seeded.SkipPolicyLock, "policy", "mesh nodes=12 delay=20ms; change-settings"},
		{"a backlog leaves room for a stop", fillStopRoom, "stop", "mesh durability=memory disk-size=1000000 mem-queue-size=5; create; wait; pile-up; stop"},
		{"a stop moves what its disk refuses", seeded.SkipRescue, missing, "stop-moves-what-its-disk-refuses"},
		{"a full channel repeats no job of another", fillStopRoom, "again",
			"mesh durability=memory nodes=2 disk-size=1000000 mem-queue-size=3; create; create channel=audit; consume work=1ms; wait; pile-up"},
		{"an interrupted job is no dead letter", seeded.RetryRevoked, "interrupt", longJobs("unique=/job max-attempts=1") + "interrupt; wait for=6s"},
		{"an interruption outlives all nodes", seeded.ForgetInterruptions, "interrupt", longJobs("max-attempts=5") + "interrupt by=field; stop how=kill; start; wait for=6s"},
		{"a find is current", ignoring("POST /find"), "find", "mesh keys=2 jobs=1; policy replace=/job; create; wait for=6s; publish count=2; find count=2"},
		{"max-depth", ignoring("POST /policy/set"), "limit", "mesh; create; policy max-depth=2; wait for=6s; publish count=3"},
		{"max-attempts", ignoring("POST /policy/set"), "limit", "mesh; create; policy max-attempts=1; wait for=6s; publish; consume answer=requeue; wait for=1s"},
		{"a release drops nothing", seeded.DropReleased, "dropped",
			"mesh; create; policy max-attempts=1; wait for=6s; publish; consume answer=ignore; wait for=1s; release-by-id channel=billing which=in-flight"},
		{"dead letters fit into a small topic", seeded.KeepBatchWhole, "progress",
			"mesh; create; policy max-attempts=1 dead-letter-topic=dead; policy topic=dead max-depth=2; wait for=6s; publish count=8; " +
				"consume ready=8 answer=requeue; wait for=2s"},
		{"a drop takes only its ids", ignoreIDs, missing, "mesh; create; publish count=2; drop-by-id channel=billing"},
		{"a drop takes only its dead letters", ignoreIDs, missing, "mesh; create; publish count=2; move channel=billing; drop-by-id topic=dead"},
		{"a drop takes its ids", ignoring("POST /channel/waiting/drop"), "again|depth", "mesh; create; wait; publish; drop-by-id channel=billing"},
		{"a move takes only its ids", ignoreIDs, missing, "mesh; create; publish count=2; move-by-id channel=billing"},
		{"a wildcard applies", ignoring("POST /policy/set"), "limit",
			"mesh; create; policy topic=ord* max-depth=2; policy topic=o* max-depth=9; wait for=6s; publish count=3"},
		{"an idle journal shrinks", keepFiles, "bytes", "mesh; policy durability=disk; create; wait; publish count=30 size=5000"},
		{"history makes room", keepFiles, "progress",
			"mesh disk-scale=16384; policy retain=24h; create; consume; wait for=6s; shrink-disks; fill bytes=150000"},
		{"no answer behind an error", withholdOKs, "again|depth",
			"mesh; policy durability=disk; policy topic=full durability=disk max-depth=1; create; create topic=full; wait for=6s; " +
				"publish topic=full,orders count=6 by=tcp-burst"},
		{"TOUCH through the relay", loseTouch, "early", "mesh nodes=2; create; wait; publish; consume node=2 answer=touch; wait for=13s"},
		{"the OK for a repeated id", seeded.AckRepeatEarly, "unsafe",
			"mesh keys=2; policy durability=fsync dedupe=/id; create; wait for=6s; publish; disk fault=stall; race"},
		{"replace", ignoring("POST /policy/set"), "replaced", "mesh keys=2 jobs=1; create; policy replace=/job; wait for=6s; publish count=2; consume"},
		{"unique", ignoring("POST /policy/set"), "duplicate", "mesh keys=2 jobs=1; create; policy unique=/job; wait for=6s; publish; wait for=1s; publish; consume"},
		{"ticks under unique", ignoring("POST /policy/change"), "lost", "mesh; schedule entries=a:3s+b:2s:off unique=yes; wait"},
		{"schedule", ignoring("POST /policy/change"), "lost", "mesh; schedule schedule=3s; wait"},
		{"entries", ignoring("POST /policy/change"), "lost", "mesh; schedule entries=a:3s+b:2s:off replace=yes; wait"},
		{"RDY", exceedReady, "limit", "mesh; create; publish count=3; consume; wait for=1s"},
		{"timestamps", restamp, "timestamp", requeueOne},
		{"setting the clock hastens nothing", seeded.DeferByWall, "early",
			"mesh durability=memory; create; consume; publish defer=20s; clock ahead=15s; publish; wait for=9s"},
	},
	"Keys and duplicates": {
		{"an acknowledged reschedule or cancel", ignoring("POST /cancel"), "replaced",
			"mesh keys=2 jobs=1; policy durability=disk replace=/job; create; wait for=6s; publish; wait; cancel; stop how=kill; start; consume"},
		{"is left out only if", seeded.SkipForFinished, "lost",
			"mesh keys=2 jobs=1; policy unique=/job; create; create channel=audit; wait for=6s; consume; publish; wait for=3s; publish; wait for=1s"},
		{"changes of storage", seeded.ReplaceHome, "key-.*",
			"mesh nodes=2; policy key=topic home=node1; create; wait for=7s; publish count=5; policy key=topic home=node2; wait; publish; consume node=2 work=1s"},
		{"across all consumers and nodes", seeded.StoreLocally, "key-.*", "keys-keep-their-order-through-takeovers"},
		{"The order survives requeues", seeded.DeliverUnwritten, "key-.*", "keys-keep-their-order-through-takeovers"},
		{"a publish that is repeated", seeded.RememberUnstored, "unsafe", "repeat-of-a-failed-write-is-stored"},
		{"is stored once", ignoring("POST /policy/set"), "duplicate", "mesh keys=2; create; policy dedupe=/id; wait for=6s; consume; publish; repeat; wait for=1s"},
		{"the topic refuses publishes", ignoreNoSpace, "unsafe",
			"mesh nodes=2; policy key=topic durability=fsync home=node1; create; wait for=7s; stop; publish node=2"},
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

func TestSeededFaultsAreFoundByTheSweepOfCrashes(t *testing.T) {
	long(t)
	seeded.Choose(seeded.ObeyAnyEnd)
	defer seeded.Choose("")
	r := endSweep.crashInTurn(t, 1, 0)
	if t.Log(r.how); !regexp.MustCompile(missing).MatchString(r.promise) {
		t.Errorf("no crash at the end of a journal has lost a message; the last trace is in %s", r.save(t))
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
	for range 100 { // runs differ a little, and some faults show only in one of five
		f := try(t, script)
		t.Log(f.how)
		if regexp.MustCompile("^(" + c.promise + ")$").MatchString(f.promise) {
			return
		}
	}
	t.Errorf("no run with the fault %q broke the promise %s", c.fault, c.promise)
}
