package e2e

import (
	"encoding/json"
	"net/http"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/httpapi/follow"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
	"github.com/nsqmesh/nsqmesh/node/client/watch"
)

// byName returns a loopback address under the host name that these tests use as the external one.
func byName(address string) string { return strings.Replace(address, "127.0.0.1", "localhost", 1) }

// startWithSidecar starts the node anna with flags, and a sidecar with one message in the topic clicks.
func startWithSidecar(t *testing.T, flags ...string) (node, sidecar *process) {
	node = startNode(t, t.TempDir(), append(flags, "--node-name=anna")...)
	sidecar = startNode(t, t.TempDir(), "--node-name=pod", "--sidecar", "--gossip-seed="+node.addr.Gossip)
	waitForNodes(t, 2, node, sidecar)
	post(t, sidecar.nsqd("/pub?topic=clicks"), "a click")
	node.awaitProducers("clicks", node, sidecar)
	return node, sidecar
}

func TestGoNSQConsumesASidecarFromAnotherNetwork(t *testing.T) {
	long(t)
	if out, err := buildStock(); err != nil {
		t.Fatalf("build stock NSQ: %v\n%s", err, out)
	}
	l, tcp := newLaptop(t), freeAddress(t)
	node, _ := startWithSidecar(t, "--tcp-address="+tcp, "--external-address="+byName(l.forward(tcp)))
	o := &onCall{t: t, laptop: l, address: byName(l.forward(node.addr.LookupHTTP))}
	o.await(exitOK, "node list", "anna", "pod")
	o.await(exitUsage, "mirror --topic=clicks --create --destination-address="+o.address, "copied into itself")

	cmd := exec.Command(stockProgram("nsq_tail"), "--topic=clicks", "--channel=c", "--lookupd-http-address="+o.address)
	var tail *toolProcess
	l.do(func() { tail = startCommand(t, node, cmd) })
	testkit.Wait(t, "the sidecar's message", func() bool { return strings.Contains(tail.out.String(), "a click") })
}

func TestCommandsLogInAtAnExternalAddress(t *testing.T) {
	long(t)
	users := filepath.Join(t.TempDir(), "users")
	_, token, _ := nsqmesh("", "user", "create", "--file="+users, "--token", "root", "admin")
	l, tcp := newLaptop(t), freeAddress(t)
	node := startNode(t, t.TempDir(), "--auth-file="+users, "--auth-clients", "--tcp-address="+tcp,
		"--external-address="+byName(l.forward(tcp)), "--external-address="+freeAddress(t))
	o, port := &onCall{t: t, laptop: l, token: strings.TrimSpace(token)}, l.forward(node.addr.AdminHTTP)
	// The second external address leads nowhere, so commands fall back to the HTTP port.
	for topic, address := range map[string]string{"direct": byName(port), "tunnelled": port} {
		o.address = address
		o.must("pub --message=hello " + topic)
		o.must("tail -n 1 "+topic, "hello")
	}
}

func TestFollowWorksThroughAnExternalAddress(t *testing.T) {
	long(t)
	tcp := freeAddress(t)
	node, _ := startWithSidecar(t, "--tcp-address="+tcp, "--external-address="+byName(tcp))
	c, err := follow.NewConsumer("clicks", "c", clientConfig())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Stop()
	from := make(chan string, 1)
	c.AddHandler(nsq.HandlerFunc(func(m *nsq.Message) error {
		from <- m.NSQDAddress
		return nil
	}))
	if err := c.Follow(follow.Mesh{Lookups: []string{byName(node.addr.LookupHTTP)}}); err != nil {
		t.Fatal(err)
	}
	if got := receive(t, from); got != byName(tcp) {
		t.Errorf("the message came from %s", got)
	}
}

func TestAConsumerWithoutRelayIsSentToTheMessages(t *testing.T) {
	long(t)
	external := byName(freeAddress(t))
	node, sidecar := startWithSidecar(t, "--external-address="+external)
	for agent, want := range map[string]string{"worker": external, "copier no-relay": sidecar.addr.TCP} {
		reports := make(chan *watch.Report, 1)
		w, err := watch.New(watch.Mesh{Lookups: []string{byName(node.addr.LookupHTTP)}}, "clicks", func(r *watch.Report) {
			select {
			case reports <- r:
			default:
			}
		})
		if err != nil {
			t.Fatal(err)
		}
		config := clientConfig()
		config.UserAgent = agent
		w.Configure(config)
		t.Cleanup(w.Start())
		if got := receive(t, reports).Find("clicks").Producers; len(got) != 1 || got[0].Address() != want {
			t.Errorf("%s is sent to %v, want %s", agent, got, want)
		}
	}
}

func TestAWatchFollowsTheStandIn(t *testing.T) {
	long(t)
	node, sidecar := startWithSidecar(t)
	token := ""
	awaitListed := func(n int) {
		t.Helper()
		testkit.Wait(t, "a report of the topic", func() bool {
			var r watch.Report
			json.Unmarshal([]byte(get(t, sidecar.lookupd("/watch?topic=clicks&wait=0&since="+token))), &r)
			token = r.Token
			return len(r.Topics) == 1 && len(r.Topics[0].Producers) == n
		})
	}
	awaitListed(2)
	runTool(t, node, "", "policy", "set", "clicks", "relay=false")
	awaitListed(1)
	runTool(t, node, "", "policy", "set", "clicks", "relay=true")
	awaitListed(2)
	node.stop()
	awaitListed(1)
}

func TestStockNsqadminManagesASidecarsTopic(t *testing.T) {
	long(t)
	node, sidecar := startWithSidecar(t)
	address := freeAddress(t)
	c := &nsqCluster{t: t, nsqadmin: startDaemon(t, stockProgram("nsqadmin"), address, "--http-address="+address,
		"--lookupd-http-address="+node.addr.LookupHTTP, "--http-client-request-timeout="+patience.String())}
	wantWords(t, get(t, c.nsqadmin.nsqd("/api/topics/clicks")), `"depth":1`, `"message":""`)
	c.act("pause", "clicks")
	c.act("empty", "clicks")
	if s := sidecar.topic("clicks"); !s.Paused || s.Depth != 0 {
		t.Errorf("the topic is not paused and empty: %+v", s)
	}
	c.click(http.MethodPost, "topics", `{"topic":"clicks","channel":"c"}`)
	c.act("pause", "clicks/c")
	c.act("empty", "clicks/c")
	c.click(http.MethodDelete, "topics/clicks/c", "")
	c.click(http.MethodDelete, "topics/clicks", "")
	if sidecar.topic("clicks").Name != "" {
		t.Error("the sidecar still has the topic")
	}
}

func TestANodeWithoutItsMeshAnswersLookupsInTheEnd(t *testing.T) {
	long(t)
	node := startNode(t, t.TempDir(), "--gossip-seed="+freeAddress(t))
	if got := node.producers("/nodes"); len(got) != 1 { // it lists itself only once it has given up
		t.Errorf("the first answer lists %v", got)
	}
	_, answer := request(http.MethodGet, node.lookupd("/health/ready"), nil)
	wantWords(t, answer, `"reasons"`)
}
