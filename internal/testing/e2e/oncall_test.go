package e2e

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// onCall is a mesh with users and traffic, and an operator who has only the command line and one forwarded port.
type onCall struct {
	t            *testing.T
	nodes        []*process // anna, bert and carl
	users, token string
	laptop       *laptop
	address      string // on the laptop

	fixed    atomic.Bool  // the consumer no longer fails on the poisoned order
	poisoned atomic.Int64 // how often it has finished that one
	finished atomic.Int64
}

const poisonedOrder = `{"order":"poisoned"}`

func TestOperatorDoesEveryJobByCommand(t *testing.T) {
	long(t)
	o := &onCall{t: t, users: filepath.Join(t.TempDir(), "users")}
	_, token, _ := nsqmesh("", "user", "create", "--file="+o.users, "--token", "root", "admin")
	o.token = strings.TrimSpace(token)
	flags := []string{"--auth-file=" + o.users, "--auth-clients"}
	for _, name := range []string{"anna", "bert", "carl"} {
		o.nodes = append(o.nodes, startNode(t, t.TempDir(), append(flags, "--node-name="+name)...))
		flags = append(flags, "--gossip-seed="+o.nodes[0].addr.Gossip)
	}
	o.laptop = newLaptop(t)
	o.address = o.laptop.forward(o.nodes[0].addr.AdminHTTP)
	o.await(exitOK, "mesh --check --expect=3", "3 alive")
	for _, job := range []func(){
		o.setPolicies, o.startTraffic, o.findTheStuckChannel, o.findAMessage, o.sendDeadLettersBack, o.replay, o.seeWhetherATopicIsSafe,
		o.seeWhereTheDiskGoes, o.giveAccessToSomeTopics, o.letATeamDoTheSame, o.drain, o.seeWhatIsAtRisk,
	} {
		job()
	}
}

// run runs a command as the operator, and returns all that it printed.
func (o *onCall) run(command string) (status int, text string) {
	args := append(strings.Fields(command), "--address="+o.address)
	if o.token != "" {
		args = append(args, "--token="+o.token)
	}
	var out, errOut string
	o.laptop.do(func() { status, out, errOut = nsqmesh("", args...) })
	return status, strings.Join(strings.Fields(out+errOut), " ")
}

// must runs a command once. It has to succeed and to print the words, in which one space stands for any white space.
func (o *onCall) must(command string, words ...string) {
	o.t.Helper()
	status, text := o.run(command)
	if status != exitOK {
		o.t.Fatalf("%s ended with %d: %s", command, status, text)
	}
	wantWords(o.t, text, words...)
}

// await repeats a command that changes nothing until it ends with a status and prints the words.
func (o *onCall) await(want int, command string, words ...string) {
	o.t.Helper()
	var status int
	var text string
	asWanted := func() bool {
		status, text = o.run(command)
		return status == want && !slices.ContainsFunc(words, func(w string) bool { return !strings.Contains(text, w) })
	}
	if !testkit.Poll(patience, 100*time.Millisecond, asWanted) {
		o.t.Fatalf("%s ended with %d, want %d and %q: %s", command, status, want, words, text)
	}
}

func (o *onCall) setPolicies() {
	o.must("policy change orders replicas=3 retain=7d max-attempts=2 dead-letter-topic=failed", "after:", "replicas=3")
	o.must("policy change payments replicas=3")
	o.must("policy change clicks durability=memory")
	o.must("policy list", "failed inherited replicas=3 (it gets the dead letters of orders)")
	o.await(exitOK, "journal status", "anna", "bert", "carl")
}

// startTraffic keeps orders flowing, and leaves a known number of messages of each durability on bert.
func (o *onCall) startTraffic() {
	o.await(exitOK, "mesh --check") // bert has the policies
	_, _, withoutToken := runTool(o.t, o.nodes[0], "", "mesh", "--check", "--wait=30s")
	wantWords(o.t, withoutToken, "not checked: replicated journals")
	for topic, messages := range map[string]int{"payments": 20, "invoices": 50, "clicks": 30} {
		lines := strings.Repeat(strings.Repeat("x", 1000)+"\n", messages)
		if status, _, errOut := nsqmesh(lines, "pub", topic, "--token="+o.token, "--nsqd-tcp-address="+o.nodes[1].addr.TCP); status != exitOK {
			o.t.Fatal(errOut)
		}
	}
	o.await(exitOK, "topic list payments", "payments 0 20")
	o.must("channel create payments ledger")

	config := nsq.NewConfig()
	config.AuthSecret, config.MaxAttempts, config.MaxInFlight, config.LookupdPollInterval = o.token, 0, 30, 200*time.Millisecond
	config.Logger = nil
	consumer, err := nsq.NewConsumer("orders", "billing", config)
	if err != nil {
		o.t.Fatal(err)
	}
	consumer.AddHandler(nsq.HandlerFunc(func(m *nsq.Message) error {
		switch {
		case string(m.Body) != poisonedOrder:
			o.finished.Add(1)
		case o.fixed.Load():
			o.poisoned.Add(1)
		default:
			m.RequeueWithoutBackoff(0)
		}
		return nil
	}))
	o.t.Cleanup(consumer.Stop)
	if err := consumer.ConnectToNSQLookupd(o.nodes[0].addr.LookupHTTP); err != nil {
		o.t.Fatal(err)
	}
	var orders strings.Builder
	for i := range 3000 { // they fit into a pipe, and last longer than the test
		fmt.Fprintf(&orders, `{"order":%d}`+"\n", i)
	}
	publisher := startTool(o.t, o.nodes[0], "pub", "orders", "--rate=10", "--token="+o.token)
	if _, err := io.WriteString(publisher.in, orders.String()); err != nil {
		o.t.Fatal(err)
	}
	testkit.Wait(o.t, "orders that flow", func() bool { return o.finished.Load() >= 10 })
	o.must("pub orders --message=" + poisonedOrder)
}

func (o *onCall) findTheStuckChannel() {
	o.await(exitOK, "channel lag", "payments ledger 20", "20 messages waiting and no consumer")
}

func (o *onCall) findAMessage() {
	o.await(exitOK, `message find orders "order":7}`, `{ "order": 7 }`, "retained on")
}

func (o *onCall) sendDeadLettersBack() {
	o.await(exitOK, "dead-letter list", "poisoned", "billing")
	o.fixed.Store(true)
	o.must("dead-letter send-back orders --all", "1 ")
	testkit.Wait(o.t, "the letter at its consumer", func() bool { return o.poisoned.Load() > 0 })
}

func (o *onCall) replay() {
	o.must("channel replay orders --channel=biling --from=10m --preview", "channel biling of topic orders is new (the topic has billing)")
	before := o.poisoned.Load()
	o.must("channel replay orders --channel=billing --from=10m", "will be redelivered")
	testkit.Wait(o.t, "a finished order that comes again", func() bool { return o.poisoned.Load() > before })
}

func (o *onCall) seeWhetherATopicIsSafe() {
	o.await(exitOK, "topic list", "memory", "fsync", "replicated 3 of 3 7d")
	o.await(exitOK, "topic info orders", "replicas 3 of 3", "retention 7d", "retained ", "billing", "CONSUMER", "max-attempts 2 orders mesh")
	for command, heads := range map[string]string{ // scripts find columns by them
		"topic list": "DURABILITY REPLICAS", "node disk": "WAITING RETAINED REPLICAS", "journal status": "LEADER REPLICAS",
		"topic info orders": "CHANNEL DEPTH",
	} {
		o.await(exitOK, command, heads)
	}
	o.await(exitOK, "topic info invoices", "durability fsync", "50 messages, the oldest from")
	o.await(exitOK, "topic info failed", "replicas 3 orders inherited")
	var info admin.TopicDetail
	runToolJSON(o.t, o.nodes[0], "", &info, "topic", "info", "payments", "--token="+o.token)
	if info.Safety.Replicas != 3 || info.Depth != 20 || info.OldestMs <= 0 {
		o.t.Errorf("got %+v, want 20 replicated messages with an age", info)
	}
}

func (o *onCall) seeWhereTheDiskGoes() {
	o.await(exitOK, "node disk", "invoices", "orders", "(journals)")
	du := func() int64 {
		out, _ := exec.Command("du", "-sk", o.nodes[1].dir).Output() // it complains of files that go meanwhile
		size, _, _ := strings.Cut(string(out), "\t")
		kb, _ := strconv.ParseInt(size, 10, 64)
		return kb << 10
	}
	var d admin.Disk
	testkit.Wait(o.t, "a total that du confirms", func() bool { // the traffic changes it now and then
		runToolJSON(o.t, o.nodes[0], "", &d, "node", "disk", "bert", "--token="+o.token)
		return max(du()-d.Total, d.Total-du()) < 64<<10
	})
	i := slices.IndexFunc(d.Topics, func(t api.TopicDisk) bool { return t.Topic == "invoices" })
	if i < 0 || d.Topics[i].Waiting < 50_000 || d.Topics[i].Waiting > 60_000 || d.Sum().Bytes()+d.Rest.Bytes() != d.Total {
		o.t.Errorf("got %+v, want about 50 kB of invoices, and shares that add up", d)
	}
}

// team returns the user of a team, who has another port of the same node.
func (o *onCall) team(name string, grants ...string) *onCall {
	_, token, _ := nsqmesh("", append([]string{"user", "create", "--file=" + o.users, "--token", name}, grants...)...)
	return &onCall{t: o.t, nodes: o.nodes, token: strings.TrimSpace(token), laptop: o.laptop, address: o.laptop.forward(o.nodes[0].addr.HTTP)}
}

// letATeamDoTheSame repeats the jobs with the rights to some topics. Those that concern the whole mesh are refused, with the reason.
func (o *onCall) letATeamDoTheSame() {
	tom := o.team("tom", "--manage=orders*", "--manage=payments", "--manage=failed")
	for _, node := range o.nodes { // each reads the file by itself
		testkit.Wait(o.t, "the new user", func() bool {
			status, _, _ := runTool(o.t, node, "", "topic", "list", "--names", "--token="+tom.token)
			return status == exitOK
		})
	}
	tom.findTheStuckChannel()
	tom.findAMessage()
	tom.await(exitFault, "message find in* xxx", "only the topics that you may consume")
	o.fixed.Store(false)
	tom.must("pub orders --message=" + poisonedOrder)
	tom.await(exitOK, "dead-letter list orders", "poisoned")
	o.fixed.Store(true)
	tom.must("dead-letter send-back orders --all")
	tom.must("channel replay orders --channel=billing --from=10m", "will be redelivered")
	tom.await(exitOK, "topic list", "replicated 3 of 3 7d", "only the topics that you may see")
	tom.await(exitOK, "topic info orders", "replicas 3 of 3")
	tom.await(exitOK, "node disk", "orders")
	tom.await(exitOK, "node risk bert", "payments 20 0 0")
	tom.await(exitOK, "mesh events replay", "tom")
	for _, command := range []string{
		"node drain carl", "policy change orders retain=1h", "journal status", "topic info invoices", "channel list invoices", "channel lag invoices", "consumer list invoices",
	} {
		tom.await(exitFault, command, "tom lacks the right")
	}
}

func (o *onCall) giveAccessToSomeTopics() {
	vera := o.team("vera", "--manage=invoices*")
	vera.await(exitOK, "topic info invoices", "durability fsync", "50 messages")
	for _, command := range []string{"topic list", "node disk", "node risk bert"} {
		vera.await(exitOK, command, "invoices")
		if _, text := vera.run(command); strings.Contains(text, "orders") || strings.Contains(text, "payments") {
			o.t.Errorf("%s shows her the topics of others: %s", command, text)
		}
	}
	vera.await(exitFault, "topic info orders")
}

func (o *onCall) drain() {
	o.must("node drain carl --detach --stay --wait=0", "warning: only 2 of 3 replicas of", "orders", "one more failure stops them")
	o.must("node drain carl --cancel")
	o.await(exitOK, "journal status")
}

func (o *onCall) seeWhatIsAtRisk() {
	const onBert = "clicks 0 0 30 invoices 0 50 0"
	o.await(exitOK, "node risk bert", onBert, "payments 20 0 0")
	testkit.Wait(o.t, "a neighbour that knows the same", func() bool {
		req, _ := http.NewRequest(http.MethodGet, o.nodes[2].nsqd("/remembered?node="+o.nodes[1].addr.HTTP), nil)
		req.Header.Set("Authorization", "Bearer "+o.token)
		resp, err := httpClient.Do(req)
		if err != nil {
			return false
		}
		defer resp.Body.Close()
		var s api.Stats
		_ = json.NewDecoder(resp.Body).Decode(&s)
		has := func(name string) bool {
			return slices.ContainsFunc(s.Topics, func(t api.Topic) bool { return t.Name == name })
		}
		return has("clicks") && has("invoices") && has("payments")
	})
	o.nodes[1].Kill()
	o.await(exitFault, "node risk", "bert has been dead", onBert, "payments 20 0 0", "50 waiting on its disk, 30 lost from memory",
		"One more failure stops", "Start bert again")
	o.await(exitFault, "topic info payments", "replicas 2 of 3", "depth 20 messages", "bert (down)")
	for _, command := range []string{"topic list", "channel list payments", "node list", "channel lag", "node disk"} {
		o.await(exitFault, command, "node bert", "has been dead")
	}
	for command, onBertAlone := range map[string]string{"topic list": "invoices 0 50", "channel lag": "invoices 50", "topic info invoices": "50 messages"} {
		o.await(exitFault, command, onBertAlone)
	}
	flowing := o.finished.Load()
	testkit.Wait(o.t, "orders that still flow", func() bool { return o.finished.Load() > flowing })
}
