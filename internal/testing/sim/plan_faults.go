package sim

import (
	"cmp"
	"fmt"
	"strings"
)

// Each of these moves leaves all members running and no fault behind, so that the next one can take effect.

// quickFaults returns the faults that take a moment, so that a plan can have many.
func (p *planner) quickFaults() []move {
	all := []move{(*planner).restartOne, (*planner).restartOne, (*planner).restartAll, (*planner).pauseBriefly, (*planner).stepClock,
		(*planner).workOnABadDisk, (*planner).burstOnBadDisks}
	if p.durable() {
		all = append(all, briefly("disk node=%d fault=DISK"), (*planner).fillAllDisks)
	}
	if p.nodes > 1 {
		all = append(all, briefly("cut node=%d {,,also=NODE,from=NODE,way=out}"), (*planner).interruptDrain, (*planner).drainBesideAFault,
			(*planner).createWhileAway, (*planner).publishDuringStop)
	}
	if p.replicated() {
		all = append(all, (*planner).crashAmongSlowDisks)
	}
	if p.hasGroup() {
		all = append(all, (*planner).contradict)
	}
	if p.nodes > 1 && p.durable() {
		all = append(all, (*planner).restartDuringJobs)
	}
	if p.nodes > 5 {
		all = []move{(*planner).restartOne, (*planner).replaceNode, briefly("cut node=%d also=NODE")}
	}
	return all
}

// longFaults returns those that last while clients and operators go on, or that change the mesh.
func (p *planner) longFaults() []move {
	all := []move{(*planner).stayAway, (*planner).joinWithAPast, healed("disk node=NODE fault=DISK"), (*planner).raiseBesideAFault}
	if p.nodes > 1 {
		all = append(all, (*planner).stayAway, (*planner).replaceNode, (*planner).restartInTurn, (*planner).contradict,
			healed("cut node=NODE {,,also=NODE,from=NODE,way=out}"), healed("links {,delay=5ms,delay=40ms} {,loss=30} {,bytes-per-second=50000}"))
	}
	if p.hasGroup() {
		all = append(all, one("leader node=NODE"))
	}
	if p.replicated() {
		all = append(all, (*planner).damage, (*planner).damage, (*planner).damage, (*planner).damage, (*planner).wipe,
			(*planner).loseBesideABadDisk, (*planner).loseBesideABadDisk, (*planner).outageUnderLoad)
	}
	if p.replicated() && len(p.members()) == 4 {
		all = append(all, (*planner).missChangeOfMembers, (*planner).missChangeOfMembers, (*planner).missChangeOfMembers)
	}
	return all
}

func (p *planner) hasGroup() bool   { return p.script[0].number("raft-bootstrap-expect", 0) > 0 }
func (p *planner) replicated() bool { return strings.HasPrefix(p.storage, "replicas") }
func (p *planner) durable() bool    { return p.storage != inMemory || p.keying != "" }

// syncs reports whether a topic with some storage syncs each message before its OK.
func (p *planner) syncs(storage string) bool {
	storage = cmp.Or(storage, "durability="+p.script.durability())
	return storage != inMemory && storage != "durability=disk"
}

// blow returns a way to end a node: mostly one that the plan's messages have to survive.
func (p *planner) blow() string {
	switch {
	case p.weakened && p.IntN(6) > 0:
	case p.IntN(30) == 0 || (!p.lazy && p.syncs(p.storage)):
		return p.choose("how={cleanly,kill,kill,power-cut,power-cut}")
	case p.durable():
		return p.choose("how={cleanly,cleanly,kill,kill,kill,kill,kill,power-cut}")
	case p.script[0].text("mem-queue-size", "") == "0":
		return p.choose("how={cleanly,kill}")
	}
	return "how=cleanly"
}

// busyNode returns a node on which publishes are under way.
func (p *planner) busyNode() int {
	node := p.node()
	p.add("traffic node=%d TOPIC count={6,12} every={1ms,10ms,100ms} {,,size=600,size=5000} by={tcp,tcp,http}", node)
	p.add("wait for={1ms,5ms,30ms,150ms}")
	return node
}

const anyMoment = "{,at=sync,at=synced,at=message,at=write,at=name} {,,skip=1,skip=2,skip=5}"

func (p *planner) restartOne() {
	node := p.busyNode()
	p.add("stop node=%d %s %s {,kill-after=2s}", node, p.blow(), anyMoment)
	p.add("wait for={1ms,1ms,300ms,2s}")
	if p.IntN(3) == 0 {
		p.add("spoil node=%d file=%s", node, pick(p, dispensable...))
	}
	p.add("start node=%d", node)
}

// restartDuringJobs ends a node while a consumer on another one works on its messages, and touches, finishes or requeues them.
func (p *planner) restartDuringJobs() {
	nodes, topic := some(p, p.members(), 2), "topic="+pick(p, p.topics...)
	channel := "channel=" + pick(p, "jobs", pick(p, p.channels...))
	p.add("consume id=7 node=%d %s %s ready=50 {answer=touch work=18s,answer=touch work=18s,work=8s,work=8s answer=requeue delay=15s}", nodes[0], topic, channel)
	p.add("wait for=6500ms")
	p.add("publish node=%d %s count=6", nodes[1], topic)
	p.add("wait for={30ms,2s,2s}")
	p.add("stop node=%d %s", nodes[1], p.blow())
	p.add("wait for={1s,7s}")
	p.add("start node=%d", nodes[1])
	p.add("wait for=6s")
	p.add("close id=7")
}

// publishDuringStop publishes at a node while that waits for a running job.
func (p *planner) publishDuringStop() {
	node := p.node()
	p.add("traffic node=%d TOPIC count=12 every={100ms,400ms} by={tcp,http,client} {,,defer=1s}", node)
	p.restartSlowly(node)
}

// restartSlowly stops a node whose worker has just begun a job of some seconds.
func (p *planner) restartSlowly(node int) {
	p.add("consume id=8 node=%d topic=slow work=4s until=subscribed", node)
	p.add("publish node=%d topic=slow", node)
	p.add("wait for=100ms")
	p.add("stop node=%d {,,kill-after=2s}", node)
	p.add("close id=8")
	p.add("start node=%d", node)
}

// workOnABadDisk uses the features of the plan while a disk fails, which leads them down their error paths.
func (p *planner) workOnABadDisk() {
	node := p.busyNode()
	p.add("disk node=%d fault={reads,writes,syncs,names,full}", node)
	p.take(pick(p, p.moves...))
	p.add("{look node=NODE,consume id=8 node=%d TOPIC CHANNEL ready=5,consume id=8 node=NODE TOPIC channel=late}", node)
	p.add("wait for={300ms,2s}")
	p.add("heal")
}

// fillAllDisks leaves no node to hand over or forward to, while clients go on.
func (p *planner) fillAllDisks() {
	for _, node := range p.members() {
		p.add("disk node=%d fault={short,short,low,full}", node)
	}
	p.add("wait for={300ms,6s}")
	p.add("publish node=NODE TOPIC count=3")
	p.add("consume id=8 node=NODE TOPIC CHANNEL ready=5")
	p.add("wait for={2s,12s}")
	p.add("heal")
}

// restartAll ends all nodes at one moment, unless they stop cleanly.
func (p *planner) restartAll() {
	first, blow := p.busyNode(), p.blow()
	p.add("stop node=%d %s %s", first, blow, anyMoment)
	for _, node := range p.members() {
		if node != first {
			p.add("stop node=%d %s", node, blow)
		}
	}
	for _, node := range some(p, p.members(), len(p.members())) {
		p.add("start node=%d", node)
		p.add("wait for={1ms,1ms,1ms,1ms,1s,4s}")
	}
}

// restartInTurn is a rolling restart that does not always wait long enough.
func (p *planner) restartInTurn() {
	for _, node := range some(p, p.members(), len(p.members())) {
		p.add("stop node=%d", node)
		p.add("start node=%d", node)
		p.add("wait for={1ms,1s,6s}")
	}
}

// crashAmongSlowDisks stretches the steps of an election and of catching up, so that they overlap.
func (p *planner) crashAmongSlowDisks() {
	node := p.node()
	p.add("traffic node=%d TOPIC count=6 every={10ms,100ms}", node)
	p.add("stop node=%d how={kill,kill,power-cut} at={message,message,sync} {,skip=1}", node)
	onEveryNode("disk node=%d fault=" + pick(p, "slow", "stall", "stall"))(p)
	p.add("wait for={3s,6s,6s}")
	p.add("heal")
	p.add("start node=%d", node)
	p.add("wait for=3s")
}

func (p *planner) pauseBriefly() {
	p.busyNode()
	queue := p.choose("topic=" + pick(p, p.topics...) + " {,channel=" + pick(p, p.channels...) + "}")
	p.add("pause node=NODE %s", queue)
	p.wait()
	p.add("unpause node=NODE %s", queue)
}

// contradict has the parts of a split mesh pause and resume one channel.
func (p *planner) contradict() {
	node, queue := p.busyNode(), "topic="+pick(p, p.topics...)+" channel="+pick(p, p.channels...)
	p.add("cut node=%d", node)
	p.add("{pause,unpause} node=%d %s", node, queue)
	p.add("{pause,unpause} node=NODE %s", queue)
	p.add("heal")
	p.tryOut()
}

func briefly(fault string) move {
	return func(p *planner) {
		p.add(fault, p.busyNode())
		p.add("wait for={30ms,300ms,1500ms,3s}")
		p.add("heal")
	}
}

// interruptDrain crashes a node at one of its writes or syncs during a drain.
func (p *planner) interruptDrain() {
	node := p.busyNode()
	if blow := p.blow(); blow != "how=cleanly" {
		p.add("drain node=%d crash={%d,NODE} %s skip=%d", node, node, blow, p.IntN(24))
	} else {
		p.add("drain node=%d wait={0s,1s} then=cancel", node)
	}
}

// drainBesideAFault drains a node that has a backlog.
func (p *planner) drainBesideAFault() {
	node := p.node()
	p.add("publish node=%d TOPIC count=12 {,size=600,size=5000} by=tcp-batch", node)
	pick(p, p.besideAFault, p.leaveInDoubt)(node, fmt.Sprintf("drain node=%d then=go-on", node))
	p.add("await-drain")
}

// leaveInDoubt is like besideAFault, but the other nodes write what they get, and their syncs fail or their answers are lost.
func (p *planner) leaveInDoubt(node int, step string) {
	fault := pick(p, "syncs", "stall")
	for _, other := range p.members() {
		if other != node {
			p.add("disk node=%d fault=%s", other, fault)
		}
	}
	p.add("%s", step)
	p.add("wait for=1200ms")
	if fault == "stall" {
		p.add("cut node=%d", node)
	}
	p.add("wait for={1s,12s}")
	p.add("heal")
}

// raiseBesideAFault makes a backlog safer. It has a topic of its own, because those of the plan may be at their safest.
func (p *planner) raiseBesideAFault() {
	node, settings := p.node(), p.choose("{,,retain=24h,key=topic}")
	p.add("policy node=NODE topic=raised durability={memory,disk} %s", settings)
	p.add("create topic=raised channel=billing")
	p.add("create topic=raised channel=audit")
	p.add("wait for=5s")
	p.add("publish node=%d topic=raised count=12 {,size=5000} by=tcp-batch", node)
	p.add("consume id=4 node=NODE topic=raised ready=3 work=1s answer={finish,requeue,touch} every=3 delay=15s")
	pick(p, p.besideAFault, p.besideAFault, p.leaveInDoubt)(node, fmt.Sprintf("policy node=%d topic=raised %s %s", node, p.safest(), settings))
	p.add("recover")
	p.add("look")
	p.add("close id=4")
}

// besideAFault adds a step that moves the messages of a node, and lets disks fail or splits the mesh just before or after it.
func (p *planner) besideAFault(node int, step string) {
	faults := []move{one(fmt.Sprintf("disk node=%d fault=DISK", node)), onEveryNode("disk node=%d fault={syncs,writes,flaky,stall}")}
	if p.nodes > 1 {
		faults = append(faults, one(fmt.Sprintf("cut node=%d {,way=out}", node)), onEveryNode(fmt.Sprintf("cut node=%%d way=out from=%d", node)))
	}
	both := some(p, []move{one(step), pick(p, faults...)}, 2)
	both[0](p)
	p.add("wait for={0s,1ms,5ms,30ms}")
	both[1](p)
	p.add("wait for={1500ms,4s,12s}")
	p.add("heal")
}

// createWhileAway publishes to a node as it starts, which owes those messages to a channel that it has missed.
func (p *planner) createWhileAway() {
	nodes, topic := some(p, p.members(), 2), "topic="+pick(p, p.topics...)
	p.add("stop node=%d %s", nodes[0], p.blow())
	p.add("create node=%d %s channel={missed,missed-too} port=lookupd", nodes[1], topic)
	p.add("wait for=6s")
	p.add("start node=%d", nodes[0])
	p.add("publish node=%d %s count=3 by={tcp,tcp-burst,http}", nodes[0], topic)
}

// replaceNode drains a node and adds one, in either order.
func (p *planner) replaceNode() {
	node := p.busyNode()
	steps := []string{fmt.Sprintf("drain node=%d wait={0s,3s}", node), "join"}
	if len(p.members()) < maxNodes {
		steps = some(p, steps, 2)
	}
	for _, step := range steps {
		p.take(one(step))
	}
	p.nodes, p.gone = p.nodes+1, append(p.gone, node)
}

// missChangeOfMembers lets a node return with an outdated list of voters, just when elections need it.
func (p *planner) missChangeOfMembers() {
	nodes := some(p, p.members(), 3)
	p.add("stop node=%d %s", nodes[0], p.blow())
	p.add("drain node=%d timeout=50s then=return", nodes[1])
	p.add("publish node=%d TOPIC count=8", nodes[2])
	p.add("stop node=%d %s", nodes[2], p.blow())
	p.add("start node=%d", nodes[0])
	p.tryOut()
	p.add("restore")
}

// stayAway stops a node for a while, and sometimes for longer than any grace.
func (p *planner) stayAway() {
	node := p.busyNode()
	p.add("stop node=%d %s %s", node, p.blow(), anyMoment)
	if p.nodes > 1 {
		p.meanwhile()
		p.add("wait for={6s,6s,6s,25s}")
		p.add("look")
	}
	if p.nodes <= 4 && p.IntN(40) == 0 {
		p.add("wait for=11m")
	}
	p.add("start node=%d {,,,disk=full}", node)
	p.meanwhile()
	p.add("heal")
}

func (p *planner) damage() {
	node := p.node()
	topic := "topic=" + pick(p, p.topics...)
	p.add("create %s channel=late", topic) // so that the messages are needed until the end
	p.add("publish node=%d %s count=20 size=200 by={tcp,tcp-batch}", node, topic)
	if p.IntN(3) > 0 {
		p.add("hum node=%d every={30ms,100ms}", node)
	}
	if p.IntN(2) == 0 {
		p.add("rot node=%d damage={bit,zeros,unreadable}", node)
		return
	}
	p.add("lose node=%d how=damage damage={bit,zeros,unreadable} {,,,aim=any} for=1ms", node)
	p.add("start node=%d", node)
	p.add("recover")
}

func (p *planner) wipe() {
	node := p.node()
	p.add("lose node=%d how=wipe for=30s", node)
	p.meanwhile()
	p.add("restore")
	p.nodes, p.gone = p.nodes+1, append(p.gone, node)
}

// loseBesideABadDisk is two faults, unless the mesh tells of the first.
func (p *planner) loseBesideABadDisk() {
	p.add("disk node=NODE fault=DISK")
	p.add("lose node=NODE how={cleanly,kill,power-cut,wipe}")
	p.add("heal")
	p.add("restore")
}

// outageUnderLoad lets any node lead any journal, and has busy consumers keep the journals from their owners.
func (p *planner) outageUnderLoad() {
	p.keepBusy()
	pick(p, (*planner).restartAll, (*planner).cutAll)(p)
	p.add("recover")
	p.add("probe")
}

func (p *planner) cutAll() {
	onEveryNode("cut node=%d")(p)
	p.add("wait for={2s,3s,6s}")
	p.add("heal")
}

// healed returns a fault that lasts for some steps, and sometimes meets a second one.
func healed(fault string) move {
	return func(p *planner) {
		p.add("%s", fault)
		p.meanwhile()
		if p.IntN(3) == 0 {
			p.restartOne()
		}
		p.add("heal")
	}
}

// tryOut uses every node.
func (p *planner) tryOut() {
	p.add("wait for={300ms,3s,6s,12s}")
	p.add("{probe,probe,look node=NODE}")
}

// meanwhile adds what happens during a fault.
func (p *planner) meanwhile() {
	for range 1 + p.IntN(3) {
		pick(p, (*planner).wait, (*planner).tryOut, pick(p, publishing...), pick(p, p.moves...), pick(p, p.moves...))(p)
	}
}
