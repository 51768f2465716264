package sim

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

// sweep is an operation that is run again and again, with a power cut at each write, sync and change of a directory in turn.
type sweep struct {
	before    string // the steps that prepare it
	operation string // a step that takes crash, how and skip
	after     string
	logs      string // what a node logs when the operation has succeeded
	repeats   int    // how often it logs that again
	check     func(*world)
}

// stride returns the distance from one crash to the next. With -short a sweep is a sample. Replicated journals have
// twice the moments at three times the cost, so one run takes every third, and make sim-sweeps takes all.
func (s sweep) stride() int {
	if testing.Short() {
		return 11
	}
	if strings.Contains(s.before, "replicas=") {
		return 3
	}
	return 1
}

// run cuts the power of node 1, which gives, and of node 2, which takes or has a replica. It goes on until the operation
// has succeeded, and the node begins a snapshot or has nothing left to write. Snapshots would double the runs.
func (s sweep) run(t *testing.T) {
	for victim := 1; victim <= 2; victim++ {
		t.Run(nodeName(victim), func(t *testing.T) { s.runOn(t, victim) })
	}
}

func (s sweep) runOn(t *testing.T, victim int) {
	for run := range *runs {
		if r := s.crashInTurn(t, victim, run%s.stride()); r.promise != "" {
			t.Fatalf("%s; the trace is in %s\n%v", r.how, r.save(t), r.script)
		}
	}
}

// crashInTurn returns the first run that breaks a promise, or else the last one.
func (s sweep) crashInTurn(t *testing.T, victim, first int) result {
	const most = 400 // a node that never stops writing must not keep the test going
	for skip := first; skip < most; skip += s.stride() {
		script, err := Parse(fmt.Sprintf("%s\n%s crash=%d how=power-cut skip=%d\n%s", s.before, s.operation, victim, skip, s.after))
		if err != nil {
			t.Fatal(err)
		}
		r := tryAndCheck(t, script, s.check)
		if r.promise != "" {
			return r
		}
		_, trace, _ := strings.Cut(r.trace.String(), "> "+s.operation)
		untilCrash, rest, _ := strings.Cut(trace, nodeName(victim)+" crashes ")
		moment, _, _ := strings.Cut(rest, "\n")
		succeeded := strings.Count(untilCrash, s.logs) > s.repeats
		tidiesUp := succeeded && strings.Contains(moment, "/snapshots/")
		if moment == untrapped || tidiesUp {
			if skip == first || !succeeded {
				t.Fatalf("%d moments have not covered the operation, which logs %q; the last trace is in %s", skip, s.logs, r.save(t))
			}
			t.Logf("the operation has at most %d moments", skip)
			return r
		}
	}
	t.Fatalf("node %d still writes after %d moments", victim, most)
	return result{}
}

// A crash at any moment of a move leaves each message once: in each channel, and in the history.
func TestLogMovesOnceThroughACrashAtEachWrite(t *testing.T) {
	const count = 12
	before := func(nodes int) string {
		return fmt.Sprintf(`mesh nodes=%d delay=2ms sync=5ms
policy node=1 topic=orders retain=24h durability=fsync
create topic=orders channel=billing
create topic=orders channel=audit
wait for=6s
publish node=1 topic=orders count=%d by=tcp-batch`, nodes, count)
	}
	eachOnce := func(w *world) { // the model allows duplicates after a crash
		for _, when := range []string{"move", "replay"} {
			if depth, lessSafe := w.depthAndLessSafe(); depth != 2*count || lessSafe > 0 {
				w.broken("depth", "after the %s the channels have %d messages, want %d; %d are less safe", when, depth, 2*count, lessSafe)
			}
			if a := w.call(2, nsqdPort, "POST /channel/replay", "", "topic", "orders", "channel", "billing", "from", "start"); !a.into(new(api.Replay)) {
				w.broken("progress", "replay: %s", a.text)
			}
		}
	}
	t.Run("drain", sweep{
		before: before(2), operation: "drain node=1", after: "recover\ndrain node=1 then=cancel", logs: "log moved", check: eachOnce,
	}.run)
	t.Run("raise", func(t *testing.T) {
		long(t)
		sweep{
			before:    before(3) + "\npolicy node=1 topic=other replicas=3\nwait for=6s", // so that the journals exist
			operation: "policy node=1 topic=orders retain=24h replicas=3", after: "recover\nwait for=10s", logs: "log moved", check: eachOnce,
		}.run(t)
	})
}

// depthAndLessSafe counts the messages that wait in all channels, and those that are less safe than their policy says.
func (w *world) depthAndLessSafe() (depth, lessSafe int64) {
	for _, n := range w.running() {
		stats, _ := w.stats(n.number)
		for _, topic := range stats.Topics {
			lessSafe += topic.LessSafe
			for _, c := range topic.Channels {
				depth += c.Depth
			}
		}
	}
	return depth, lessSafe
}

// The channels differ, so the copy needs their cursors: one has finished some messages, and has others in flight or deferred.
// A publisher goes on meanwhile.
func TestHandoverSurvivesACrashAtEachWrite(t *testing.T) {
	handover := func(nodes int, storage string) sweep {
		policy := "policy node=1 topic=orders key=/key dedupe=/id " + storage
		return sweep{
			before: fmt.Sprintf(`mesh nodes=%d keys=3 retries=2 delay=2ms sync=5ms
%s home=node1
create topic=orders channel=billing
create topic=orders channel=audit
wait for=6s
publish topic=orders count=6 by=tcp-batch
consume id=1 node=1 topic=orders channel=billing ready=2
wait for=6s
consume id=1 node=1 topic=orders channel=billing ready=2 work=4s
publish topic=orders defer=8s
publish topic=orders count=3 by=tcp-batch
wait for=500ms
traffic node=2 topic=orders count=3 every=50ms`, nodes, policy),
			operation: policy + " home=node2 down=2s", after: "recover\nrepeat node=2", logs: "home handed over",
			check: func(w *world) {
				if home := w.homesOn(2)["orders"]; home.Handover != "" {
					w.broken("progress", "the handover does not end: %+v", home)
				}
			},
		}
	}
	t.Run("fsync", handover(2, "durability=fsync").run)
	t.Run("replicas", func(t *testing.T) {
		long(t)
		handover(3, "replicas=3").run(t)
	})
}

// endSweep lets three empty journals end, of which node 1 leads one and follows two. While it is down, the policy
// returns. The first publishes then go to any journal that has outlived the crash, and the later ones to new journals.
var endSweep = sweep{
	before: `mesh nodes=3 delay=2ms sync=5ms
policy replicas=3
create
wait for=6s
probe
consume
wait for=2s
close
no-policy
wait for=8s`,
	operation: "await-crash within=20s",
	after: `wait for=4s
policy node=3 replicas=3
probe
wait
probe
start node=1`,
	logs: `node1: level=INFO msg="replica of a journal removed"`, repeats: 2, check: func(*world) {},
}

func TestEndOfAJournalSurvivesACrashAtEachWrite(t *testing.T) {
	long(t)
	t.Run("replicas", func(t *testing.T) { endSweep.runOn(t, 1) })
}
