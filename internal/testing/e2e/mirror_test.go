package e2e

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

func TestMirror(t *testing.T) {
	long(t)
	here, there := startNode(t, t.TempDir()), startMesh(t, 2)
	start := func(t *testing.T, args ...string) *toolProcess {
		t.Helper()
		return startTool(t, here, slices.Concat([]string{"mirror", "--channel=m"}, fastConsumerFlags, args)...)
	}
	// Without the channel, messages would wait in the topic, where left does not count them.
	createChannel := func(t *testing.T, topic string) {
		post(t, here.nsqd("/topic/create?topic="+topic), "")
		post(t, here.nsqd("/channel/create?channel=m&topic="+topic), "")
	}
	left := func(topic string) int {
		c := here.topic(topic).channel("m")
		return c.Depth + c.InFlight + c.Deferred
	}
	t.Run("to another mesh, every message", func(t *testing.T) {
		const total = 3000
		postNumbers(t, here, "copied", total)
		p := start(t, "--topic=copied", "--destination-lookupd-http-address="+there[1].addr.LookupHTTP, "--output=json", "--status-every=0")
		testkit.Wait(t, "all to be copied", func() bool {
			return there[0].topic("copied").MessageCount+there[1].topic("copied").MessageCount == total
		})
		p.interrupt()
		testkit.Wait(t, "the node to read the last FINs", func() bool { return left("copied") == 0 })
		for _, n := range there {
			if c := n.topic("copied").MessageCount; c < total/3 {
				t.Errorf("one node got %d messages, want at least %d", c, total/3)
			}
		}
		if !strings.Contains(p.out.String(), `"delivered":`+strconv.Itoa(total)+`,"dropped":0,"requeued":0`) {
			t.Errorf("unexpected stdout: %s", p.out.String())
		}
		got := map[string]bool{}
		for _, line := range takeAll(t, there[0], "copied", total) {
			got[line] = true
		}
		if len(got) != total {
			t.Errorf("got %d distinct messages, want %d", len(got), total)
		}
	})
	t.Run("what passes a filter, to another topic of the same node", func(t *testing.T) {
		createChannel(t, "raw")
		post(t, here.nsqd("/mpub?topic=raw"), `{"id":1,"r":"eu","secret":2}`+"\n"+`{"id":2,"r":"us"}`+"\nno JSON")
		p := start(t, "--topic=raw", "--destination-topic=cooked", "--destination-nsqd-tcp-address="+here.addr.TCP,
			"--require-json-field=r", "--require-json-value=eu", "--whitelist-json-field=id", "--output=json")
		testkit.Wait(t, "all to be handled", func() bool { return here.topic("raw").channel("m").Clients == 1 && left("raw") == 0 })
		p.interrupt()
		if got, want := takeAll(t, here, "cooked", 1), []string{`{"id":1}`}; !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
		if !strings.Contains(p.out.String(), `"delivered":1,"dropped":2`) {
			t.Errorf("unexpected stdout: %s", p.out.String())
		}
	})
	t.Run("dedupe leaves out copies, but no dead letters", func(t *testing.T) {
		setPolicy(t, there, "once", `{"dedupe":"body","max-attempts":1,"dead-letter-topic":"letters"}`)
		post(t, there[0].nsqd("/mpub?topic=once"), "a\nb")
		mirror := func(topic, to string) string {
			createChannel(t, topic)
			post(t, here.nsqd("/mpub?topic="+topic), "a\nb")
			p := start(t, "--topic="+topic, "--destination-topic=once", to)
			testkit.Wait(t, "all to be handled", func() bool { return here.topic(topic).channel("m").Clients == 1 && left(topic) == 0 })
			p.interrupt()
			return p.err.String()
		}
		for _, n := range there {
			mirror("letters", "--destination-nsqd-tcp-address="+n.addr.TCP)
			testkit.Wait(t, "its end", func() bool { return here.topic("letters").channel("m").Clients == 0 })
		}
		wantWords(t, mirror("copies", "--destination-lookupd-http-address="+there[0].addr.LookupHTTP), "once has dedupe", "left out 2 duplicates")
		if n := there[0].topic("once").Depth + there[1].topic("once").Depth; n != 6 {
			t.Errorf("got %d messages, want 2 and 4 letters", n)
		}
	})
	t.Run("into itself is refused", func(t *testing.T) {
		for _, to := range []string{"--destination-nsqd-tcp-address=" + here.addr.TCP, "--destination-lookupd-http-address=" + here.addr.LookupHTTP} {
			if status, _, errOut := runTool(t, here, "", "mirror", "--topic=copied", to); status != exitUsage ||
				!strings.Contains(errOut, "copied into itself") {
				t.Errorf("got exit status %d, stderr: %s", status, errOut)
			}
		}
	})
	t.Run("a destination that is down gets all when it is back", func(t *testing.T) {
		port := there[0].addr.TCP
		there[0].Kill()
		createChannel(t, "patient")
		for i := range 20 {
			post(t, here.nsqd("/pub?topic=patient"), fmt.Sprint(i))
		}
		p := start(t, "--topic=patient", "--destination-nsqd-tcp-address="+port, "--mode=epsilon-greedy")
		testkit.Wait(t, "a failure", func() bool { return strings.Contains(p.err.String(), port+": ") })
		if n := left("patient"); n != 20 {
			t.Errorf("got %d remaining messages, want 20", n)
		}
		there[0].start("--tcp-address=" + port)
		testkit.Wait(t, "all to be copied", func() bool { return left("patient") == 0 && there[0].topic("patient").MessageCount >= 20 })
		p.interrupt()
	})
}

func TestMirrorBetweenTwoNodesCopiesEachMessageOnce(t *testing.T) {
	t.Parallel()
	nodes := startMesh(t, 2)
	edge, centre := nodes[0], nodes[1]
	post(t, centre.nsqd("/topic/create?topic=t"), "")
	post(t, centre.nsqd("/channel/create?topic=t&channel=m"), "")
	p := startTool(t, edge, "mirror", "--topic=t", "--channel=m", "--nsqd-tcp-address="+edge.addr.TCP, "--destination-nsqd-tcp-address="+centre.addr.TCP)
	for round := 1; round <= 5; round++ {
		postNumbers(t, edge, "t", 10)
		testkit.Wait(t, "copies that stay", func() bool { return centre.topic("t").channel("m").Depth == 10*round })
	}
	p.interrupt()
	if n := centre.topic("t").MessageCount; n != 50 {
		t.Errorf("50 messages became %d copies", n)
	}
}

func TestMirrorKeepsTheNewestVersionOfEachJob(t *testing.T) {
	t.Parallel()
	t.Run("by HTTP", func(t *testing.T) {
		n := startMesh(t, 1)[0]
		wantNewestVersions(t, n, "--destination-address="+n.addr.HTTP)
	})
	t.Run("by TCP", func(t *testing.T) {
		n := startMesh(t, 1)[0]
		wantNewestVersions(t, n, "--destination-nsqd-tcp-address="+n.addr.TCP)
	})
}

func wantNewestVersions(t *testing.T, n *process, destination string) {
	t.Helper()
	const jobs, versions = 50, 4
	runTool(t, n, "", "policy", "change", "jobs", "replace=/id")
	succeed(t, n, "channel", "create", "saved/m")
	var lines []string
	for i := range jobs * versions {
		lines = append(lines, fmt.Sprintf(`{"id":%d,"version":%d}`, 1+i/versions, 1+i%versions))
	}
	post(t, n.nsqd("/mpub?topic=saved"), strings.Join(lines, "\n"))
	p := startTool(t, n, "mirror", "saved/m", "--destination-topic=jobs", destination)
	testkit.Wait(t, "all copies", func() bool { c := n.topic("saved").channel("m"); return c.Depth+c.InFlight == 0 })
	p.interrupt()
	got := succeed(t, n, "message", "list", "jobs", "-n", "0", "--raw")
	if newest := strings.Count(got, fmt.Sprintf(`"version":%d`, versions)); newest != jobs {
		t.Errorf("%d of %d jobs wait in their newest version:\n%s", newest, jobs, got)
	}
}

func TestMirrorWarnsWhereTheOrderMatters(t *testing.T) {
	t.Parallel()
	n := startMesh(t, 1)[0]
	runTool(t, n, "", "policy", "change", "jobs", "replace=/id")
	runTool(t, n, "", "policy", "change", "ordered", "key=/id")
	for _, tc := range []struct {
		from, to, inFlight string
		warns              bool
	}{{"a", "ordered", "200", true}, {"ordered", "copy", "200", true}, {"b", "ordered", "1", false}, {"c", "jobs", "200", false}} {
		post(t, n.nsqd("/pub?topic="+tc.from), `{"id":1}`)
		before := n.topic(tc.to).MessageCount
		p := startTool(t, n, "mirror", "--topic="+tc.from, "--destination-topic="+tc.to, "--max-in-flight="+tc.inFlight, "--destination-address="+n.addr.HTTP)
		testkit.Wait(t, "a copy", func() bool { return n.topic(tc.to).MessageCount > before })
		p.interrupt()
		if strings.Contains(p.err.String(), "add --max-in-flight=1") != tc.warns {
			t.Errorf("%+v: it said %q", tc, p.err.String())
		}
	}
}
