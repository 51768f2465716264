package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
)

// Plan draws a script from a seed. Each seed has one kind of storage, a few features and a few kinds of faults, so that those meet often. It
// begins calm and busy, when the model can judge most sharply. Then faults strike again and again while calls are under way. Zones, delay,
// clocks that differ and slow consumers are not faults: a seed has them from start to end, or not at all.
func Plan(seed uint64) Script {
	p := &planner{Rand: rand.New(rand.NewPCG(seed, 0))}
	p.nodes = pick(p, 1, 1, 1, 1, 1, 1, 1, 2, 2, 2, 2, 3, 3, 3, 3, 3, 3, 3, 3, pick(p, 4, 4, 4, 5, 5, 7, maxNodes, maxNodes))
	if seed%40 == 39 {
		p.nodes, p.nonVoters = 5, 2
	}
	p.topics = []string{"orders", "refunds"}[:pick(p, 1, 1, 1, 1, 2)]
	p.channels = []string{"billing", "audit"}[:pick(p, 1, 1, 2)]
	if seed%20 == 11 {
		p.fillDisks()
		return p.script
	}
	p.storage = p.drawStorage()
	chosen := some(p, features, 1+p.IntN(2))
	if p.IntN(5) == 0 {
		chosen = append(chosen, pick(p, lossyFeatures...))
	}
	for _, f := range chosen {
		p.settings += " " + f.settings
		p.moves = append(p.moves, f.moves...)
	}
	p.otherSettings = pick(p, slices.Concat(features, lossyFeatures)...).settings
	p.setUp(seed%3 == 0, jobSettings[seed%18], seed%12 <= 1)
	if p.nonVoters > 0 { // five nodes are slow, and only the ways of a delete tell these from others
		p.resetBesideABadDisk()
		p.reuseAndRestart()
		return p.script
	}
	if seed%7 == 0 {
		p.addSchedule()
	}

	if p.IntN(8) > 0 {
		p.workCalmly()
	}
	if p.nodes > 1 && p.nodes <= 5 && p.IntN(2) == 0 {
		p.relayCalmly()
	}
	if p.IntN(4) == 0 {
		p.employWorkers()
	}
	if p.IntN(4) == 0 {
		p.employPollers()
	}
	if p.nodes <= 5 && p.IntN(6) == 0 {
		p.listen()
	}
	if p.nodes <= 5 && p.IntN(20) == 0 {
		p.abandonTwice()
	}
	if p.nodes <= 5 && p.IntN(10) == 0 {
		pick(p, p.releaseLastAttempts, p.failUnderWildcard)()
	}
	if p.nodes <= 5 && seed%36 == 0 { // these plans have keys and policies for channels
		p.serveByWeight()
	}
	p.take(pick(p, publishing...))
	if p.keying != "" && p.IntN(3) > 0 {
		p.keepKeysBusy()
	} else if p.keying != "" && p.IntN(2) == 0 {
		p.overtakeBackup()
	}
	p.passSidecars()
	if p.nodes <= 5 && seed%13 == 5 {
		p.endPods()
	}
	for _, m := range some(p, p.moves, len(p.moves)) {
		p.take(m)
	}
	if p.IntN(2) == 0 {
		p.add(consumeLine + "ready={1,5,5} work={10ms,100ms}")
	}
	if p.nodes <= 5 && p.IntN(2) == 0 {
		p.take(pick(p, p.plannedChanges()...))
	}
	if p.nodes <= 5 && p.storage != inMemory && seed%7 == 3 {
		p.keepLongJobs()
	}
	p.add("{look,wait for=2s,wait for=2s,wait for=7s}")

	if p.replicated() && !p.weakened && p.IntN(2) == 0 { // first, while each node still leads a journal
		p.crashAmongSlowDisks()
	}
	quick, rounds := some(p, p.quickFaults(), 2), 2+p.IntN(6)
	long, backup := pick(p, p.IntN(rounds), rounds-1, rounds), p.IntN(rounds*4) // the rounds that have those, if any
	for round := range rounds {
		if round == backup {
			p.add("backup pace={0s,30ms,300ms} {,page=600}")
		}
		if p.IntN(2) == 0 {
			p.take(pick(p, p.moves...))
		}
		if round == long {
			p.take(pick(p, publishing...))
			p.take(pick(p, p.longFaults()...))
		} else {
			p.take(pick(p, quick...))
		}
	}
	if p.nodes <= 5 && p.IntN(25) == 0 {
		p.letExpire()
	}
	if p.replicated() && p.nodes <= 5 && seed%5 == 2 {
		p.throttleOneDisk()
	}
	if p.replicated() && p.nodes <= 5 && seed%5 == 3 { // last, because no node keeps its number
		p.renewDisks()
		return p.script
	}
	if p.hasGroup() && p.nodes <= 5 && p.IntN(2) == 0 {
		pick(p, p.resetBesideABadDisk, p.outliveGroup)()
		return p.script
	}
	p.wearOutDisk()
	if p.suitsSmallDisks() && p.IntN(5) == 0 {
		p.outgrowDisks()
	}
	return p.script
}

// letExpire leaves messages without a consumer until their message-ttl has passed.
func (p *planner) letExpire() {
	p.add("restore")
	p.add("policy node=NODE topic=offers %s message-ttl=10s", p.storage)
	p.add("create topic=offers")
	p.add("publish node=NODE topic=offers count=5")
	p.add("wait for=35s")
	p.add("look")
}

// abandonTwice lets a consumer crash with messages that have one attempt left, which makes them
// suspects. The next consumer finishes the first of them, and crashes with a group of the others.
// They get a topic of their own, because the model can judge only a sole consumer.
func (p *planner) abandonTwice() {
	requeues := pick(p, true, false)
	p.add("policy node=NODE topic=uploads %s max-attempts=2 requeue-on-disconnect=%t", p.storage, requeues)
	p.add("create topic=uploads channel=billing")
	p.add("wait for=6s")
	p.add("publish node=NODE topic=uploads count={4,8} by=tcp-batch")
	p.add("consume id=6 node=NODE topic=uploads ready=8 answer=ignore")
	p.add("wait for=2s")
	p.add("close id=6 how=abruptly")
	if !requeues {
		p.add("wait for=%v", msgTimeout)
	}
	p.add("wait for=2s")
	p.add("consume id=6 node=NODE topic=uploads ready={2,8} work=2s")
	p.add("wait for=2500ms")
	p.add("close id=6 how=abruptly")
	p.add("wait for=%v", msgTimeout) // a fault would excuse a node that gives them up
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
	deferring = one("publish node=NODE TOPIC count={1,5} defer={1s,1s,8s,8s,20s,80s} by={tcp,http}")
	failing   = one(consumeLine + "ready={1,5} answer={requeue,requeue,ignore} every={1,3} work=300ms {,,,delay=1s,delay=4s,delay=65s}")
	following = one("follow id={1,2,3} TOPIC CHANNEL ready={1,2,50} work={10ms,300ms,12s} {,fail-every=3}")
	closing   = one("close id={1,2,3} how={politely,abruptly,by-operator}")
	replaying = one("replay node=NODE TOPIC {CHANNEL,CHANNEL,channel=late} from={start,start,start,end,5s,1h,1h}")
	creating  = one("create node=NODE TOPIC {CHANNEL,channel=late} {,port=lookupd,scope=local}")
	deleting  = one("delete node=NODE TOPIC {,CHANNEL} {,port=lookupd,scope=local}")
	looking   = one("{look node=NODE,probe}")
)

var features = []feature{
	{"{,,max-defer=2s}", []move{deferring, looking}},
	{"", []move{one("traffic node=NODE TOPIC count={10,30} every={1ms,100ms,700ms} {,size=600} by={tcp,http,client}"), following}},
	{"{,relay=false}", []move{one(consumeLine + "ready={1,5} work={3s,8s} {,answer=touch}"), following}},
	{"", []move{failing, following, closing}},
	{"requeue-on-disconnect=true {,,max-attempts=2}", []move{one(consumeLine + "ready=5 work={3s,8s}"), closing, looking}},
	{"max-attempts={1,2} dead-letter-topic=dead", []move{(*planner).killAndSendBack}},
	{"max-attempts={1,2} dead-letter-topic=dead", []move{(*planner).limitDeadTopic, (*planner).killAndSendBack, (*planner).pickOutJobs}},
	{"", []move{(*planner).limitDeadTopic, (*planner).pickOutJobs, (*planner).pickOutOfTopic}},
	{"max-depth=60 when-full={refuse,refuse,drop-oldest} {,max-bytes=100MB}", []move{(*planner).nearLimit}}, // no plan has that many bytes
	{"retain=24h {,new-channel-from=start,new-channel-from=10s}", []move{creating, replaying, (*planner).finishSome, (*planner).finishSome}},
	{"", []move{one("consume id={1,2,3} node=NODE TOPIC channel=peek#ephemeral"), closing}},
	{"", []move{one("{pause,pause,unpause} node=NODE TOPIC {,CHANNEL}"), (*planner).usePaused}},
	{"", []move{one("{requeue TOPIC CHANNEL,move TOPIC CHANNEL which=in-flight,move TOPIC CHANNEL,move TOPIC}"), failing}},
	{"", []move{(*planner).changePolicy}},
	{"", []move{(*planner).raiseSafety}},
	{"", []move{(*planner).addChannel, one("{empty TOPIC,look node=NODE}")}},
}

// lossyFeatures remove messages, of which the rest of a run then shows nothing. So fewer plans have one.
var lossyFeatures = []feature{
	{"max-attempts={1,2,3} {,dead-letter-topic=off,dead-letter-topic=dead}", []move{failing, one("policy node=NODE topic=dead durability={memory,disk,fsync}")}},
	{"max-depth={3,12} when-full={refuse,drop-oldest}", []move{onEveryNode("publish node=%d TOPIC"), deferring, looking}},
	{"message-ttl={5s,60s}", []move{deferring, failing, closing, looking}},
	{"channel-idle-delete={8s,30s}", []move{creating, closing, one("{pause,unpause} node=NODE TOPIC {,CHANNEL}"), one("wait for={6s,25s}")}},
	{"{idle-delete=3s,auto-create=false}", []move{creating, closing}},
	{"retain={4s,4s,20s}", []move{one("wait for={6s,25s}"), replaying, replaying, (*planner).finishSome}},
	{"retain-bytes={2kB,1GB}", []move{replaying, deferring}},
	{"", []move{deleting, deleting, creating, (*planner).deleteAndReuse}},
	{"", []move{one("{empty,drop} TOPIC {,CHANNEL,CHANNEL}"), deferring}},
}

// channelSettings are those of policies for channels. Filters and key-in-flight matter only in plans with keys.
var channelSettings = []string{"retry-delay={1s,1s..8s}", "max-in-flight={1,3}", "max-rate=20/s", "filter={/key=k0,/key!=k1}", "key-in-flight={1,2}"}

type planner struct {
	*rand.Rand
	script           Script
	nodes            int // that have ever been members
	nonVoters        int // the first nodes, which stay outside the catalog group
	gone             []int
	topics, channels []string
	storage          string // the settings of its policies that say how safe messages are
	keying           string // those that give the topics a home, if any
	settings         string // the others
	otherSettings    string // what a change of policy may bring instead
	moves            []move // of its features
	weakened         bool   // some messages may be less safe than storage says
	lazy             bool   // a home may have durability=disk, whatever storage says
	hasBurstTopic    bool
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
	line = strings.NewReplacer("DISK", pick(p, "short", "low", "full", "reads", "writes", "syncs", "flaky", "slow", "names"),
		"TOPIC", "topic="+pick(p, p.topics...), "CHANNEL", "channel="+pick(p, p.channels...)).Replace(line)
	if p.keying != "" { // a node refuses the two together
		line = strings.ReplaceAll(line, "relay=false", "")
	}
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

// members returns the nodes that the plan has not removed.
func (p *planner) members() (all []int) {
	for node := 1; node <= p.nodes; node++ {
		if !slices.Contains(p.gone, node) {
			all = append(all, node)
		}
	}
	return all
}

func (p *planner) node() int { return pick(p, p.members()...) }
func (p *planner) wait()     { p.add("wait for={1ms,30ms,30ms,300ms,300ms,1s,1s,2s,6s}") }

func (p *planner) setUp(keys bool, jobs string, channelPolicies bool) {
	homed := keys || jobs != ""
	group := ""
	upgraded := !homed && pastOf(p.nodes) != nil && p.IntN(10) == 0
	if p.nodes >= 3 && !upgraded {
		group = "{,,,raft-bootstrap-expect=3} {,,zones=2,zones=3} {,replica-grace=20s} {,stop-grace=20s}"
	}
	if p.storage != "" && p.IntN(3) == 0 { // for the topics without a policy, such as that of moved messages
		group += " " + inMemory
	}
	if p.nonVoters > 0 {
		group += fmt.Sprint(" raft-bootstrap-expect=3 non-voters=", p.nonVoters)
	}
	verbs := []string{"configure", "policy", "policy", "policy", "policy"}
	if keys {
		group += " " + p.addKeys()
	} else if jobs != "" {
		group += " " + p.addJobs(jobs)
	}
	p.add("mesh nodes=%d {,,mem-queue-size=0,mem-queue-size=3} {,disk-scale=16384} {,,,delay=5ms,delay=20ms} {,,,lag=2ms,lag=30ms} "+
		"{,sync=2ms,sync=20ms} {,batch=1,batch=2,batch=7} {,,,,,users=yes} {,finish=relayed} {,,,,memory-limit=30000,memory-limit=150000} "+
		"{,reconnect=at-once} seed=%d %s", p.nodes, p.IntN(1000), group)
	if upgraded { // the release had no config file
		p.add("upgrade")
		verbs = verbs[1:]
	}
	if !upgraded && p.IntN(3) == 0 {
		for _, node := range p.members() {
			p.setClock(node)
		}
	}
	for _, topic := range p.topics {
		verb, settings := pick(p, verbs...), p.choose(fmt.Sprintln("topic="+topic, p.storage, p.keying, p.settings))
		switch {
		case len(strings.Fields(settings)) == 1 && !upgraded: // it has no policy at all
		case verb == "configure" && homed: // order and job ids need the policy on every node
			p.add("configure node=0 %s", settings)
		case verb == "configure" && p.IntN(6) > 0:
			onEveryNode("configure node=%d " + settings)(p)
		case verb == "policy" && !upgraded && p.IntN(5) == 0: // later policies for the exact name add to it
			p.add("policy node=NODE topic={%s*,*%s} %s", topic[:4], topic[1:], settings)
		default:
			p.weakened = p.weakened || (verb == "configure" && p.nodes > 1)
			p.add("%s node=NODE %s", verb, settings)
		}
		for _, channel := range p.channels {
			if p.IntN(15) > 0 {
				p.add("create node=NODE topic=%s channel=%s {,,,port=lookupd,port=lookupd,scope=local}", topic, channel)
			}
			if channelPolicies {
				p.add("channel-policy node=NODE topic=%s channel=%s %s %s %s", topic, channel,
					pick(p, channelSettings...), pick(p, channelSettings...), p.drawTurns())
			}
		}
	}
	p.add("wait for=%s", pick(p, "5s", "5s", "5s", "{5s,5s,5s,5s,5s,5s,5s,1ms}"))
}

const inMemory = "durability=memory"

// drawStorage returns settings that say how safe messages are. Without any, they have the default.
func (p *planner) drawStorage() string {
	switch {
	case p.nodes >= maxNodes: // so many raft groups would take the time of dozens of plans
	case p.nodes >= 5 && p.IntN(4) == 0:
		return "replicas=5"
	case p.nodes >= 3 && p.IntN(4) > 0:
		return "replicas=3"
	}
	return pick(p, inMemory, "durability=disk", pick(p, "", "", "", "durability=fsync"))
}

// safest returns the safest storage that the plan's mesh can afford.
func (p *planner) safest() string {
	if n := len(p.members()); n >= 3 && n < maxNodes {
		return "replicas=3"
	}
	return "durability=fsync"
}

func (p *planner) changePolicy() {
	switch p.IntN(4) {
	case 0:
		p.weakened = true
		p.add("no-policy node=NODE TOPIC")
	case 1:
		p.add("policy node=NODE TOPIC {,by=change} %s %s %s", p.storage, p.keying, p.otherSettings)
	default:
		p.weakened = true
		p.add("policy node=NODE TOPIC {,by=change} %s {,%s} %s", p.drawStorage(), p.keying, p.settings)
	}
}

// overtakeBackup lets a consumer work off a backlog faster than a backup reads it.
func (p *planner) overtakeBackup() {
	topic := "topic=" + pick(p, p.topics...)
	p.add("publish node=NODE %s count=30 by=tcp-batch", topic)
	p.add("backup pace=100ms page=200")
	p.add("wait for={700ms,1500ms}")
	p.add("consume id=11 node=NODE %s CHANNEL ready=4 work={10ms,100ms}", topic)
}

// raiseSafety gives a topic the safest storage while messages wait, are in flight and are deferred.
func (p *planner) raiseSafety() {
	topic := "topic=" + pick(p, p.topics...)
	p.add("publish node=NODE %s count=12 by=tcp-batch", topic)
	p.add("consume id=4 node=NODE %s CHANNEL ready={1,3} answer={requeue,touch,touch} delay=15s", topic)
	p.add("wait for=300ms")
	p.add("policy node=NODE %s %s %s %s", topic, p.safest(), p.keying, p.settings)
	p.add("recover")
	p.add("look")
	p.add("close id=4")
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

// addChannel gives a topic that is in use a channel which gets no consumer before the end.
func (p *planner) addChannel() {
	topic := "topic=" + pick(p, p.topics...)
	onEveryNode("publish node=%d " + topic)(p)
	p.add("create node=NODE %s channel={late,later} port=lookupd", topic)
	onEveryNode("publish node=%d " + topic)(p)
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

// workCalmly has a sole consumer on the node of its messages, for which the model knows the place of each, also of one that comes back.
func (p *planner) workCalmly() {
	queue := fmt.Sprintf("node=%d topic=%s", p.node(), pick(p, p.topics...))
	p.add("publish %s count={12,30} by={tcp,tcp-batch,tcp-pipeline}", queue)
	p.add("consume id=6 %s CHANNEL ready={1,3,8} work=100ms answer={requeue,requeue,finish} every={3,7} {,delay=300ms}", queue)
	p.add("wait for={1s,3s}")
	p.add("close id=6 how=politely")
}

// relayCalmly has a sole consumer on another node than its messages. Some of its jobs outlast the timeout, by TOUCH.
func (p *planner) relayCalmly() {
	nodes, topic := some(p, p.members(), 2), "topic="+pick(p, p.topics...)
	p.add("wait for=2s") // the model allows more just after a consumer has left
	p.add("publish node=%d %s count={20,40} by={tcp-batch,tcp-burst}", nodes[0], topic)
	p.add("consume id=6 node=%d %s CHANNEL ready={8,20} work={100ms,2s} answer=touch every={3,7}", nodes[1], topic)
	p.add("wait for=16s")
	p.add("close id=6 how=politely")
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
	for _, node := range p.members() {
		p.add("publish node=%d TOPIC count={20,40} by=tcp-batch", node)
		p.add("consume id=%d node=%d TOPIC CHANNEL ready=4 work=8s", 10+node, node)
	}
}

func onEveryNode(line string) move {
	return func(p *planner) {
		for _, node := range p.members() {
			p.add(line, node)
		}
	}
}
