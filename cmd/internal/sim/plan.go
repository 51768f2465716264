package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
)

// Plan draws a script from a seed. Each seed has one kind of storage, a few features and a few faults, so that those meet often. Zones, delay
// and slow consumers are not faults: a seed has them from start to end, or not at all.
func Plan(seed uint64) Script {
	p := &planner{Rand: rand.New(rand.NewPCG(seed, 0))}
	p.nodes = pick(p, 1, 1, 1, 2, 2, 2, 3, 3, 3, 3, 3, 3, 3, 3, 3, 3, 3, 4, 5, pick(p, 5, 7))
	p.topics = []string{"orders", "refunds"}[:pick(p, 1, 1, 1, 1, 2)]
	p.channels = []string{"billing", "audit"}[:pick(p, 1, 1, 2)]
	p.storage = p.drawStorage()
	for _, f := range some(p, features, 1+p.IntN(3)) {
		p.settings += " " + f.settings
		p.moves = append(p.moves, f.moves...)
	}
	p.otherSettings = pick(p, features...).settings
	fill := publishing
	if p.IntN(4) == 0 || strings.HasPrefix(p.storage, "replicas") && p.IntN(3) == 0 { // busy consumers keep journals from their owners
		fill = []move{(*planner).keepBusy}
	}
	keys := seed%3 == 0
	if p.setUp(keys, seed%6 <= 1); keys && p.IntN(3) > 0 {
		fill = []move{(*planner).keepKeysBusy}
	}
	if seed%5 < 2 {
		p.script[0].Args = append(p.script[0].Args, []string{"lag=2ms", "lag=30ms"}[seed%5])
	}
	for _, fault := range some(p, faults, 1+p.IntN(3)) { // each round builds up some state, strikes it, and often tries what is left
		p.take(pick(p, fill...))
		for _, m := range some(p, p.moves, len(p.moves)) {
			if p.IntN(4) > 0 {
				p.take(m)
			}
		}
		if p.IntN(3) == 0 {
			p.take(one(consumeLine + "ready={1,1,5}"))
		}
		if pace := []string{"0s", "300ms", "2s"}; seed%4 == 0 { // it draws nothing, so the rest of the plan is the same without it
			p.script = append(p.script, stepf("backup pace=%s", pace[len(p.script)%len(pace)]))
		}
		if p.take(fault); p.IntN(3) == 0 {
			p.tryOut()
		}
	}
	return p.script
}

// take makes a move, and half of the time lets some time pass.
func (p *planner) take(m move) {
	if m(p); p.IntN(2) == 0 {
		p.wait()
	}
}

// feature is something that clients and operators can do, and the settings of a policy that go with it.
type feature struct {
	settings string
	moves    []move
}

// move adds steps to a plan.
type move func(*planner)

// one returns a move of one step, in the notation of planner.add.
func one(line string) move { return func(p *planner) { p.add("%s", line) } }

const consumeLine = "consume id={1,2,3} node=NODE TOPIC CHANNEL "

var publishing = []move{
	one("publish node=NODE TOPIC count={1,3,8} {,,size=600} by={tcp,tcp-batch,http,http-lines,http-batch}"),
	onEveryNode("publish node=%d TOPIC count={1,8,8} by=tcp-batch"),
	onEveryNode("publish node=%d TOPIC count=8 by={tcp,http}"),
}

var (
	deferring = one("publish node=NODE TOPIC count={1,5} defer={1s,8s,50s,80s} by={tcp,http}")
	failing   = one(consumeLine + "ready={1,5} answer={requeue,requeue,ignore} every={1,3} work=300ms {,,delay=4s,delay=65s}")
	following = one("follow id={1,2,3} TOPIC CHANNEL ready={1,2,50} work={10ms,300ms,12s} {,fail-every=3}")
	closing   = one("close id={1,2,3} how={politely,abruptly,by-operator}")
	replaying = one("replay node=NODE TOPIC {CHANNEL,CHANNEL,channel=late} from={start,start,end,5s,1h}")
	creating  = one("create node=NODE TOPIC {CHANNEL,channel=late} {,port=lookupd}")
	deleting  = one("delete node=NODE TOPIC {,CHANNEL} {,port=lookupd}")
	looking   = one("{look,probe}")
)

var features = []feature{
	{"{,,max-defer=2s}", []move{deferring, looking}},
	{"", []move{one("traffic node=NODE TOPIC count={10,30} every={1ms,100ms,700ms} {,size=600} by={tcp,http,client}"), following}},
	{"{,relay=false}", []move{one(consumeLine + "ready={1,5} work={3s,8s} {,answer=touch}"), following}},
	{"", []move{failing, following, closing}},
	{"max-attempts={1,2,3} {,dead-letter-topic=dead}", []move{failing, one("policy node=NODE topic=dead durability={disk,fsync}")}},
	{"max-attempts={1,2} dead-letter-topic=dead", []move{(*planner).killAndSendBack}},
	{"max-depth={3,12} when-full={refuse,drop-oldest}", []move{onEveryNode("publish node=%d TOPIC"), deferring, looking}},
	{"max-depth=60 when-full={refuse,drop-oldest}", []move{(*planner).nearLimit}},
	{"message-ttl={5s,60s}", []move{deferring, failing}},
	{"{idle-delete=3s,auto-create=false}", []move{creating, closing}},
	{"retain={4s,4s,20s}", []move{one("wait for={6s,25s}"), replaying, replaying, (*planner).finishSome}},
	{"retain=24h {,new-channel-from=start,new-channel-from=10s}", []move{creating, replaying, (*planner).finishSome, (*planner).finishSome}},
	{"retain-bytes={2kB,1GB}", []move{replaying, deferring}},
	{"", []move{one("consume id={1,2,3} node=NODE TOPIC channel=peek#ephemeral"), closing}},
	{"", []move{deleting, deleting, creating, (*planner).deleteAndReuse}},
	{"", []move{one("{pause,pause,unpause} node=NODE TOPIC {,CHANNEL}"), (*planner).usePaused}},
	{"", []move{one("{empty,drop} TOPIC {,CHANNEL,CHANNEL}"), deferring}},
	{"", []move{one("{requeue TOPIC CHANNEL,move TOPIC CHANNEL which=in-flight,move TOPIC CHANNEL,move TOPIC}"), failing}},
	{"", []move{(*planner).changePolicy}},
}

// channelSettings are those of policies for channels. Filters and key-in-flight matter only in plans with keys.
var channelSettings = []string{"retry-delay={1s,1s..8s}", "max-in-flight={1,3}", "max-rate=20/s", "filter={/key=k0,/key!=k1}", "key-in-flight={1,2}"}

// faults are what happens to machines. Most are undone a little later, and some stay while other steps are taken.
var faults = []move{
	restart("stop node=%d"),
	restart("stop node=%d how=kill {,at-sync-within=1s}"),
	restart("stop node=%d how=power-cut {,at-sync-within=1s}"),
	(*planner).restartAll,
	(*planner).restartAll,
	(*planner).restartInTurn,
	(*planner).cutAll,
	(*planner).outagesUnderLoad,
	func(p *planner) {
		restart("lose node=%d how={cleanly,kill,power-cut,wipe,damage,damage}")(p)
		p.add("{heal,forget,join}")
	},
	func(p *planner) { // two faults, unless the mesh tells of the first
		p.add("disk node=NODE fault=DISK")
		restart("lose node=%d how={cleanly,kill,power-cut,wipe}")(p)
		p.add("heal")
	},
	one("drain node=NODE wait={0s,3s} then={leave,leave,cancel}"),
	one("drain node=NODE wait={0s,3s} then=leave"),
	func(p *planner) {
		p.add("{join,join,leader node=NODE}")
		p.nodes = min(p.nodes+1, maxNodes)
	},
	healed("cut node=NODE {,,also=NODE,from=NODE,way=out}"),
	healed("links {,delay=5ms,delay=40ms} {,loss=30} {,bytes-per-second=50000}"),
	healed("disk node=NODE fault=DISK"),
}

type planner struct {
	*rand.Rand
	script           Script
	nodes            int
	topics, channels []string
	storage          string // the settings of its policies that say how safe messages are
	keying           string // those that give the topics a home, if any
	settings         string // the others
	otherSettings    string // what a change of policy may bring instead
	moves            []move // of its features
	nearlyFull       bool
}

func pick[T any](p *planner, from ...T) T { return from[p.IntN(len(from))] }

// some returns n elements of a list.
func some[T any](p *planner, list []T, n int) []T {
	list = slices.Clone(list)
	p.Shuffle(len(list), func(i, j int) { list[i], list[j] = list[j], list[i] })
	return list[:n]
}

// add adds a step. In its text {a,b} stands for one of these alternatives, NODE for a node's number, DISK for a fault of a disk, and TOPIC
// and CHANNEL for those arguments. Of two arguments with one name the first stays.
func (p *planner) add(format string, args ...any) {
	line := p.choose(fmt.Sprintf(format, args...))
	for strings.Contains(line, "NODE") {
		line = strings.Replace(line, "NODE", fmt.Sprint(p.node()), 1)
	}
	line = strings.NewReplacer("DISK", pick(p, "low", "full", "reads", "writes", "syncs", "flaky"),
		"TOPIC", "topic="+pick(p, p.topics...), "CHANNEL", "channel="+pick(p, p.channels...)).Replace(line)
	step, named := stepf("%s", line), map[string]bool{}
	step.Args = slices.DeleteFunc(step.Args, func(arg string) bool {
		name, _, _ := strings.Cut(arg, "=")
		again := named[name]
		named[name] = true
		return again
	})
	p.script = append(p.script, step)
}

// choose replaces each {a,b} with one of these alternatives.
func (p *planner) choose(text string) string {
	for strings.Contains(text, "{") {
		before, rest, _ := strings.Cut(text, "{")
		choices, after, _ := strings.Cut(rest, "}")
		text = before + pick(p, strings.Split(choices, ",")...) + after
	}
	return text
}

func (p *planner) node() int { return 1 + p.IntN(p.nodes) }
func (p *planner) wait()     { p.add("wait for={1ms,30ms,300ms,1s,3s,6s,6s,6s,12s,35s}") }

func (p *planner) setUp(keys, channelPolicies bool) {
	group := ""
	if p.nodes >= 3 {
		group = "{,,,raft-bootstrap-expect=3} {,,zones=2,zones=3} {,replica-grace=20s}"
	}
	verbs := []string{"configure", "policy", "policy", "policy", "policy"}
	if keys { // a config file cannot give a home to a topic of a mesh
		group, verbs = group+" "+p.addKeys(), verbs[1:]
	}
	p.add("mesh nodes=%d {,,mem-queue-size=0,mem-queue-size=3} {,disk-scale=16384} {,,,delay=5ms,delay=20ms} %s", p.nodes, group)
	for _, topic := range p.topics {
		p.add("%s node=NODE topic=%s %s %s %s", pick(p, verbs...), topic, p.storage, p.keying, p.settings)
		for _, channel := range p.channels {
			if p.IntN(10) > 0 {
				p.add("create topic=%s channel=%s", topic, channel)
			}
			if channelPolicies {
				p.add("channel-policy node=NODE topic=%s channel=%s %s %s", topic, channel, pick(p, channelSettings...), pick(p, channelSettings...))
			}
		}
	}
	p.add("wait for={6s,6s,6s,6s,6s,6s,1ms}")
}

func (p *planner) drawStorage() string {
	switch {
	case p.nodes >= 5 && p.IntN(4) == 0:
		return "replicas=5"
	case p.nodes >= 3 && p.IntN(4) > 0:
		return "replicas=3"
	}
	return pick(p, "", "durability=disk", "durability=fsync")
}

func (p *planner) changePolicy() {
	switch p.IntN(4) {
	case 0:
		p.add("no-policy node=NODE TOPIC")
	case 1:
		p.add("policy node=NODE TOPIC {,by=change} %s %s %s", p.storage, p.keying, p.otherSettings)
	default:
		p.add("policy node=NODE TOPIC {,by=change} %s {,%s} %s", p.drawStorage(), p.keying, p.settings)
	}
}

// killAndSendBack lets messages fail until they are dead letters, and mostly sends them back.
func (p *planner) killAndSendBack() {
	p.add("consume id=4 node=NODE TOPIC CHANNEL ready=5 answer=requeue")
	p.add("wait for=3s")
	p.add("close id=4")
	p.add("{return topic=dead,return topic=dead,return topic=dead channel=billing,create topic=dead channel=billing}")
}

// deleteAndReuse publishes to a queue of the same name as soon as the delete has returned.
func (p *planner) deleteAndReuse() {
	topic, channel := pick(p, p.topics...), pick(p, p.channels...)
	p.add("delete node=NODE topic=%s {,channel=%s} {,port=lookupd}", topic, channel)
	p.add("{create topic=%s channel=%s,look}", topic, channel)
	onEveryNode("publish node=%d count=2 topic=" + topic)(p)
}

// usePaused publishes and consumes after a pause, at once or later, and often of a name for which none has a queue yet.
func (p *planner) usePaused() {
	topic, channel := p.choose("topic={"+pick(p, p.topics...)+",orders,late}"), p.choose("{CHANNEL,channel=late}")
	p.add("create node=NODE %s %s port=lookupd", topic, channel)
	p.add("pause node=NODE %s {,%s}", topic, channel)
	p.add("wait for=%s", []string{"1ms", "6s"}[len(p.script)%2])
	p.add("publish node=NODE %s count=3", topic)
	p.add("consume id={1,2,3} node=NODE %s %s ready=5", topic, channel)
}

// finishSome consumes every channel for a while, so that there is a history.
func (p *planner) finishSome() {
	for _, channel := range p.channels {
		p.add("consume id=5 node=NODE TOPIC channel=%s ready=50", channel)
		p.add("wait for=1s")
	}
	p.add("close id=5 how=politely")
}

// nearLimit brings every node near a max-depth of 60, and from then on publishes a little at a time. Mistakes in counting show there.
func (p *planner) nearLimit() {
	line := "publish node=%d TOPIC"
	if !p.nearlyFull {
		line += " count={30,35} by=tcp-batch"
	}
	onEveryNode(line)(p)
	p.nearlyFull = true
}

// keepBusy gives every node a backlog and a consumer that always has a message in hand.
func (p *planner) keepBusy() {
	for node := 1; node <= p.nodes; node++ {
		p.add("publish node=%d TOPIC count={40,80} by=tcp-batch", node)
		p.add("consume id=%d node=%d TOPIC CHANNEL ready=4 work=8s", 10+node, node)
	}
}

func onEveryNode(line string) move {
	return func(p *planner) {
		for node := 1; node <= p.nodes; node++ {
			p.add(line, node)
		}
	}
}

func restart(stop string) move {
	return func(p *planner) {
		node := p.node()
		p.add(stop, node)
		if p.meanwhile(); p.nodes <= 4 && p.IntN(30) == 0 { // longer than any grace, which takes seconds of real time
			p.add("wait for=11m")
		}
		if p.IntN(5) > 0 {
			p.add("start node=%d {,,,,,,,disk=full}", node)
		}
	}
}

func (p *planner) restartAll() {
	onEveryNode("stop node=%d how={cleanly,kill,kill,power-cut}")(p)
	for _, node := range p.Perm(p.nodes) {
		p.add("start node=%d", node+1)
		p.add("wait for={1ms,1ms,1ms,1ms,1s,4s}")
	}
}

// cutAll is a short failure of the whole network, after which any node may lead any journal.
func (p *planner) cutAll() {
	onEveryNode("cut node=%d")(p)
	p.add("wait for={2s,3s,6s}")
	p.add("heal")
}

// outagesUnderLoad strikes all nodes several times, because who leads after an outage is a matter of chance.
func (p *planner) outagesUnderLoad() {
	for range 3 {
		p.keepBusy()
		pick(p, (*planner).restartAll, (*planner).cutAll)(p)
		p.add("wait for=31s")
		p.add("probe")
	}
}

// restartInTurn is a rolling restart that does not always wait long enough.
func (p *planner) restartInTurn() {
	for _, node := range p.Perm(p.nodes) {
		p.add("stop node=%d", node+1)
		p.add("start node=%d", node+1)
		p.add("wait for={1ms,1s,6s}")
	}
}

func healed(fault string) move {
	return func(p *planner) {
		p.add("%s", fault)
		p.meanwhile()
		if p.IntN(3) > 0 {
			p.add("heal")
		}
	}
}

// tryOut uses every node, at once or when the mesh has had its time.
func (p *planner) tryOut() {
	p.add("wait for={300ms,3s,6s,31s}")
	p.add("{probe,probe,look}")
}

// meanwhile adds what happens during a fault.
func (p *planner) meanwhile() {
	for range 1 + p.IntN(3) {
		pick(p, (*planner).wait, (*planner).tryOut, pick(p, publishing...), pick(p, p.moves...), pick(p, p.moves...))(p)
	}
}
