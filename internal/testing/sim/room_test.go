package sim

import (
	"strings"
	"testing"
)

// onAllDisks returns the steps that give three disks a fault.
func onAllDisks(fault string) string {
	return strings.ReplaceAll("disk node=1 fault=F\ndisk node=2 fault=F\ndisk node=3 fault=F\nwait for=6s\n", "F", fault)
}

func TestShortDisksRefuseTheLargeTopicAndTakeTheSmallOne(t *testing.T) {
	for _, storage := range []string{"durability=fsync", "replicas=3"} {
		script := "mesh nodes=3\npolicy topic=* " + storage + "\ncreate topic=orders\nwait for=6s\n" +
			"publish node=1 topic=orders size=20000\npublish node=2 topic=orders size=20000\npublish node=3 topic=orders size=20000\n"
		byHand(t, script+onAllDisks("short"), func(w *world, _ func(string)) {
			large, small := w.call(1, nsqdPort, "POST /pub", "x", "topic", "orders"), w.call(1, nsqdPort, "POST /pub", "x", "topic", "small")
			if !strings.Contains(large.text, "orders is among its largest users") || small.text != "OK" {
				t.Errorf("%s: the large topic gets %q, and the small one %q", storage, large.text, small.text)
			}
		})
	}
}

func TestNodeWithoutAJournalSaysThatTheLeadersDisksAreShort(t *testing.T) {
	const script = "mesh nodes=3\npolicy replicas=3\ncreate\nwait for=6s\npublish size=20000\ndisk node=1 fault=short\nwait for=6s\n"
	byHand(t, script+onAllDisks("short"), func(w *world, _ func(string)) {
		if got := w.call(1, nsqdPort, "POST /pub", "x", "topic", "orders").text; !strings.Contains(got, "cannot take it: disk is nearly full") {
			t.Errorf("got %q", got)
		}
	})
}

func TestFullNodesAreReadyAndRecordFinishes(t *testing.T) {
	const restart = "stop node=1 how=kill\nstop node=2 how=kill\nstop node=3 how=kill\n" +
		"start node=1 disk=full\nstart node=2 disk=full\nstart node=3 disk=full\nwait for=20s\n"
	for _, storage := range []string{"durability=fsync key=/key home=node1", "replicas=3"} {
		script := "mesh nodes=3\npolicy topic=orders " + storage + "\ncreate topic=orders channel=c\nwait for=6s\npublish topic=orders count=7\nwait for=40s\n"
		byHand(t, script+restart, func(w *world, take func(string)) {
			waiting := func() bool {
				stats := ""
				for node := 1; node <= 3; node++ {
					stats += w.call(node, nsqdPort, "GET /stats", "", "format", "json").text
				}
				return strings.Count(stats, `"depth":`) > strings.Count(stats, `"depth":0`)
			}
			if ready := w.call(1, nsqdPort, "GET /health/ready", "").text; !strings.Contains(ready, `"status":"ready"`) || !waiting() {
				t.Errorf("%s: got %s, want a ready node and waiting messages", storage, ready)
			}
			take("consume id=1 topic=orders channel=c ready=5\nwait for=10s\nclose id=1\n" + restart)
			if waiting() {
				t.Errorf("%s: the finished messages are back", storage)
			}
		})
	}
}

func TestMaxBytesLimitsTheTopicsOfAPatternTogether(t *testing.T) {
	for _, storage := range []string{"durability=memory", "durability=fsync", "replicas=3"} {
		byHand(t, "mesh nodes=3\npolicy topic=logs* max-bytes=25kB "+storage+"\nwait for=6s", func(w *world, take func(string)) {
			publish := func(topic string) string {
				return w.call(1, nsqdPort, "POST /pub", strings.Repeat("x", 10_000), "topic", topic).text
			}
			taken, refused := publish("logs.a")+publish("logs.b")+publish("other"), publish("logs.b")
			w.call(1, nsqdPort, "POST /topic/empty", "", "topic", "logs.a")
			take("wait for=3s")
			taken += publish("logs.b")
			if taken != "OKOKOKOK" || !strings.Contains(refused, "the topics of logs* may hold 25") {
				t.Errorf("%s: got %q within the limit, and %q beyond it", storage, taken, refused)
			}
		})
	}
}

func TestHomeLeavesAFullDiskUnlessAPolicyNamesIt(t *testing.T) {
	for home, moves := range map[string]bool{"auto": true, "node1": false} {
		const keyed = "policy topic=orders durability=fsync key=/key home="
		script := "mesh nodes=3\n" + keyed + "node1\ncreate topic=orders channel=c\nwait for=6s\npublish topic=orders count=7\n" + keyed + home +
			"\nwait for=40s\ndisk node=1 fault=full\ndisk node=2 fault=short\nwait for=15s\n"
		byHand(t, script, func(w *world, _ func(string)) {
			stats := w.call(3, nsqdPort, "GET /stats", "", "format", "json").text
			answer := w.call(1, nsqdPort, "POST /pub", "x", "topic", "orders").text
			if strings.Contains(stats, `"depth":7`) != moves || (answer == "OK") != moves {
				t.Errorf("home=%s: a publish gets %q, and the node with room has %s", home, answer, stats)
			}
		})
	}
}

func TestNewHomesAvoidAFullDisk(t *testing.T) {
	byHand(t, "mesh nodes=3\npolicy topic=* durability=fsync key=/key\nwait for=6s\ndisk node=1 fault=full\nwait for=2s\n", func(w *world, _ func(string)) {
		for topic := range strings.SplitSeq("abcdefghijkl", "") {
			if answer := w.call(2, nsqdPort, "POST /pub", "x", "topic", topic).text; answer != "OK" {
				t.Errorf("topic %s gets %q", topic, answer)
			}
		}
	})
}
