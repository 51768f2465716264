package sim

import (
	"fmt"
	"slices"
)

// These moves make planned changes as operators and test suites do: in quick succession, at the same
// time, and while a node is away. Each has a topic of its own, whose name LIKE can ask for, so that its
// deletes excuse no other messages of the plan.

// plannedChanges returns those that suit the plan's mesh.
func (p *planner) plannedChanges() []move {
	all := []move{(*planner).resetQueues, (*planner).overlapCalls, (*planner).crashAfterUnpause}
	if p.nodes > 1 {
		all = append(all, (*planner).resetQueues, (*planner).resetWhileAway, (*planner).resetWhileCutOff,
			(*planner).changeDuringDrain, (*planner).deleteNodeByNode, (*planner).reconnectQuickly,
			(*planner).passOnUnevenly, (*planner).passOnUnevenly, (*planner).resetBesideABadDisk,
			(*planner).crashAfterUnsavedChanges, one("change-settings node=NODE every={0s,0s,1ms,5ms,30ms}"))
	}
	if p.nodes > 2 {
		all = append(all, (*planner).reuseAndRestart, (*planner).reuseAndRestart)
	}
	if p.nodes > 2 && p.hasGroup() {
		all = append(all, (*planner).missResetWithABadDisk)
	}
	return all
}

// beginTopic creates a topic with the channels billing and audit, and returns the argument that names it.
func (p *planner) beginTopic(name, settings string) string {
	topic := "topic=" + name
	p.add("policy node=NODE %s %s", topic, settings)
	p.add("create node=NODE %s channel=billing {,port=lookupd}", topic)
	p.add("create node=NODE %s channel=audit {,port=lookupd}", topic)
	p.add("wait for=6s")
	return topic
}

// anyOrder gives half of the topics a home.
const anyOrder = " {,key=topic}"

// reset deletes a topic or its channel billing through one node, and uses both there at once.
func (p *planner) reset(node int, topic string) {
	p.add("delete node=%d %s {,channel=billing,channel=billing} {,port=lookupd}", node, topic)
	p.add("{consume id=9 until=subscribed,consume id=9 until=subscribed,create port=lookupd,create} node=%d %s channel=billing", node, topic)
	p.add("publish node=%d %s count=2 by={tcp,tcp-batch,http}", node, topic)
}

// resetQueues does what a test suite does between its tests.
func (p *planner) resetQueues() {
	for _, name := range []string{"reset", "reset-too"} {
		topic, node := p.beginTopic(name, p.storage+anyOrder), p.node()
		p.add("publish node=NODE %s", topic)
		p.add("create node=NODE %s channel=old port=lookupd", topic)
		p.add("{publish,traffic} node=NODE %s", topic)
		p.add("wait for={0s,1ms,10ms,40ms,1s}")
		p.add("delete node=%d %s channel=old", node, topic)
		p.reset(node, topic)
	}
}

// resetWhileAway lets a node miss a delete. Mostly the others then stop too, and the node that has
// made the delete returns last.
func (p *planner) resetWhileAway() {
	topic := p.beginTopic("missed", p.storage+anyOrder)
	publish := onEveryNode("publish node=%d count=2 " + topic)
	nodes := some(p, p.members(), len(p.members()))
	absent, deleter := nodes[0], nodes[len(nodes)-1]
	publish(p)
	p.wait()
	p.add("stop node=%d %s", absent, p.blow())
	p.add("wait for={1ms,6s}")
	p.reset(deleter, topic)
	p.add("wait for=6s")
	if p.IntN(4) > 0 {
		for _, node := range nodes[1:] {
			p.add("stop node=%d %s", node, p.blow())
		}
	}
	for _, node := range some(p, nodes[:len(nodes)-1], len(nodes)-1) {
		p.add("start node=%d", node)
	}
	p.add("wait for={1ms,7s,7s}")
	p.add("{create,create port=lookupd,consume id=9,publish} node=NODE %s", topic)
	publish(p)
	p.add("start node=%d", deleter)
	p.add("wait for=6s")
	publish(p)
}

// reuseAndRestart deletes a queue while all nodes are up, or one is stopped or drained. The name is
// used again before the mesh restarts, or while only some nodes are back.
func (p *planner) reuseAndRestart() {
	nodes := p.startOrder()
	absent, deleter := nodes[0], nodes[len(nodes)-1]
	topic := p.beginTopic("reused", fmt.Sprintf("%s {,key=topic home=node%d}", p.storage, absent))
	publish := onEveryNode("publish node=%d count=2 " + topic)
	publish(p)
	p.add("wait for=2s")
	p.add("{look,stop,drain then=return} node=%d", absent)
	p.add("wait for=6s")
	if p.IntN(2) == 0 {
		p.reset(deleter, topic)
	} else {
		p.add("delete node=%d %s {,channel=billing,channel=billing}", deleter, topic)
	}
	p.add("wait for=6s")
	for range pick(p, 1, 1, 2) {
		early := pick(p, 1, 2, 2, len(nodes)-1)
		for _, node := range some(p, nodes, len(nodes)) {
			p.add("stop node=%d", node)
		}
		for _, node := range some(p, nodes[:early], early) {
			p.add("start node=%d", node)
		}
		p.add("wait for={7s,20s}")
		user := pick(p, nodes[:early]...)
		if p.IntN(3) > 0 { // gossip then holds the next change back for a moment, and other calls overtake it
			p.add("create node=%d %s channel=other scope=local", user, topic)
		}
		p.add("{create,create port=lookupd,consume id=9,consume id=9,consume id=9,publish} node=%d %s", user, topic)
		p.add("wait for=6s")
		p.add("close id=9")
		publish(p)
		nodes = p.startOrder()
	}
	for _, node := range nodes {
		p.add("start node=%d", node)
	}
	p.add("wait for=6s")
	publish(p)
}

// startOrder returns the members in any order, and mostly those without a vote first.
func (p *planner) startOrder() []int {
	nodes := some(p, p.members(), len(p.members()))
	if p.nonVoters > 0 && p.IntN(4) > 0 {
		slices.Sort(nodes)
	}
	return nodes
}

// passOnUnevenly makes a node pass messages on, while it has a channel that others lack. Those may lack the topic too.
func (p *planner) passOnUnevenly() {
	const topic = "topic=uneven"
	node := p.node()
	p.add("policy node=NODE %s %s {,,relay=false}", topic, pick(p, "", inMemory, "durability=disk", p.storage))
	p.add("create node=NODE %s channel=audit {,,scope=local}", topic)
	for _, holder := range []int{node, pick(p, node, p.node())} {
		p.add("create node=%d %s channel=billing scope=local", holder, topic)
	}
	p.add("{pause,unpause,unpause} node=NODE %s", topic)
	p.add("wait for=6s")
	p.add("publish node=%d %s count={0,5}", node, topic)
	p.add("traffic node=%d %s count=12 every={100ms,700ms} by={tcp,http} {,,defer=8s} {,size=5000}", node, topic)
	if p.IntN(4) == 0 {
		p.restartSlowly(node)
		return
	}
	p.add("{drain then=go-on,drain then=go-on,disk fault=full,disk fault=DISK} node=%d", node)
	p.add("wait for=8s")
	p.add("heal")
	p.add("await-drain")
	p.add("unpause node=NODE %s", topic) // now, because the ending would first create the channels everywhere
}

// resetWhileCutOff lets a node, which may be the topic's home, return just when publishes wait for it.
func (p *planner) resetWhileCutOff() {
	topic, nodes := p.beginTopic("cut-off", p.storage+" {,key=topic,key=topic}"), some(p, p.members(), 2)
	onEveryNode("publish node=%d " + topic)(p)
	p.add("wait for={1ms,2s,2s}") // a delete must remove only the queues that were announced before the cut
	p.add("cut node=%d", nodes[0])
	p.add("delete node=%d %s {,channel=billing}", nodes[1], topic)
	p.add("create node=%d %s channel=billing port=lookupd", nodes[1], topic)
	p.add("traffic node=%d %s count=12 every={1ms,100ms}", nodes[1], topic)
	p.add("wait for={1ms,300ms}")
	p.add("heal")
	p.add("wait for=6s")
}

// deleteNodeByNode deletes a queue with scope=local on some nodes or on all, and uses it again.
func (p *planner) deleteNodeByNode() {
	topic := p.beginTopic("local", p.storage+anyOrder)
	publish := onEveryNode("publish node=%d " + topic)
	publish(p)
	p.add("consume id=9 node=NODE %s channel={billing,audit}", topic)
	p.wait()
	channel := pick(p, "", "channel=billing", "channel=billing", "channel=billing")
	for _, node := range some(p, p.members(), pick(p, 1, len(p.members()))) {
		p.add("delete node=%d %s %s scope=local", node, topic, channel)
	}
	publish(p)
	p.add("consume id=9 node=NODE %s until=subscribed", topic)
	publish(p)
}

// overlapping ends the line of a step that the next one does not wait for.
const overlapping = " overlap={0s,1ms,5ms,30ms}"

// callAtOnce adds some calls about a topic that overlap with each other, and with the next step.
func (p *planner) callAtOnce(topic string, calls int) {
	for range calls {
		p.add("%s node=NODE %s"+overlapping, pick(p,
			"delete channel=billing {,port=lookupd,scope=local}", "delete channel=billing", "delete {,channel=billing,channel=late}",
			"create channel={billing,late} {,port=lookupd}", "{pause,unpause} {,channel=billing}",
			"{empty,requeue} channel=billing", "publish count=3", "policy "+p.safest()), topic)
	}
}

// overlapCalls has several operators change one topic at the same time.
func (p *planner) overlapCalls() {
	topic := p.beginTopic("contested", p.storage+anyOrder)
	p.add("consume id=9 node=NODE %s channel={billing,audit}", topic)
	for range 2 {
		p.callAtOnce(topic, 2+p.IntN(3))
		p.wait()
		onEveryNode("publish node=%d " + topic)(p)
	}
}

// changeDuringDrain changes a topic while its backlog moves, and sometimes cancels and repeats the drain meanwhile.
func (p *planner) changeDuringDrain() {
	topic, node := p.beginTopic("drained", pick(p, "", inMemory, inMemory, "durability=disk", p.storage+anyOrder)), p.node()
	p.add("publish node=%d %s count=40 by=tcp-batch", node, topic)
	p.add("drain node=%d then=go-on", node)
	p.add("wait for={0s,970ms,990ms,1s,1s}") // a drain moves nothing but homes in its first second
	if p.IntN(2) == 0 {
		p.add("delete node=NODE %s channel=audit"+overlapping, topic)
	}
	p.callAtOnce(topic, p.IntN(3))
	for range pick(p, 0, 0, 3) {
		p.add("cancel-drain" + overlapping)
		p.add("drain-again" + overlapping)
	}
	p.add("await-drain")
	p.add("wait for=6s")
	p.add("look")
}

// reconnectQuickly replaces a channel's only consumer while another node's messages are on their way to it.
func (p *planner) reconnectQuickly() {
	topic, nodes := p.beginTopic("reconnected", p.storage), some(p, p.members(), 2)
	for range 4 {
		p.add("traffic node=%d %s count=8 every={1ms,3ms}", nodes[0], topic)
		p.add("wait for={0s,1ms,5ms,10ms}")
		p.add("close id=9")
		p.add("wait for={0s,1ms,5ms,20ms}")
		p.add("consume id=9 node=%d %s ready={1,5} work=1ms", nodes[1], topic)
		p.add("wait for=300ms")
		p.add("publish node=%d %s", nodes[0], topic)
		p.add("await-served")
	}
}

// crashAfterUnpause ends a node that has just copied an old backlog to its channels.
func (p *planner) crashAfterUnpause() {
	topic, node := p.beginTopic("backlog", ""), p.node()
	p.add("pause node=%d %s", node, topic)
	p.add("publish node=%d %s count={3,40} by=tcp-batch", node, topic)
	p.add("stop node=%d", node) // which puts the backlog on disk
	p.add("start node=%d", node)
	p.add("wait for=12s")
	p.add("unpause node=%d %s", node, topic)
	p.add("wait for={0s,10ms,1s}")
	p.add("stop node=%d how={kill,power-cut,power-cut}", node)
	p.add("start node=%d", node)
	p.add("wait for=6s")
}

// crashAfterUnsavedChanges makes changes that a node's full disk cannot save. Then all nodes crash, or that node
// does so just after its disk has taken messages again.
func (p *planner) crashAfterUnsavedChanges() {
	topic, nodes := p.beginTopic("unsaved", ""), some(p, p.members(), len(p.members()))
	full := nodes[0]
	p.add("publish node=%d %s", full, topic)
	p.add("wait for=6s")
	p.add("disk node=%d fault=full", full)
	if p.IntN(2) == 0 {
		p.reset(pick(p, nodes...), topic)
		p.add("wait for={300ms,1500ms}")
		p.add("heal")
		p.add("publish node=%d %s count=8 by=tcp-batch", full, topic)
		nodes = nodes[:1]
	} else {
		p.add("create node=%d %s channel=late port=lookupd", full, topic)
		p.add("wait for=6s")
	}
	for _, node := range nodes {
		p.add("stop node=%d how=kill", node)
	}
	p.add("heal")
	for _, node := range slices.Backward(nodes) {
		p.add("start node=%d", node)
	}
	p.add("wait for=6s")
	p.add("publish node=%d %s count=2", full, topic)
}
