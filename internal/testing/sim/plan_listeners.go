package sim

// listen gives a topic only an ephemeral channel, which makes it a broadcast unless a policy names its durability. Its
// backlog must outlast a listener that does not finish it, a pause and a crash.
func (p *planner) listen() {
	const topic = "topic=news"
	storage, node := pick(p, "", "", inMemory, p.storage), p.node()
	if storage != "" {
		p.add("policy node=NODE %s %s", topic, storage)
		p.add("wait for=6s")
	}
	p.add("publish node=%d %s count=6 by={tcp,tcp-batch}", node, topic)
	if p.IntN(4) == 0 { // the node cannot remove what the listener finishes
		p.add("disk node=%d fault=writes", node)
	}
	p.add("consume id=7 node={%d,NODE} %s channel=live#ephemeral ready={1,5} work={10ms,300ms} answer={finish,finish,requeue delay=4s,ignore} every={1,3}",
		node, topic)
	p.wait()
	p.add("publish node=NODE %s count=3 {,,defer=1s} by={tcp,http,tcp-pipeline}", topic)
	p.add("heal")
	switch p.IntN(4) {
	case 0:
		p.add("pause node=NODE %s", topic)
		p.add("publish node=NODE %s count=3", topic)
		p.add("unpause node=NODE %s", topic)
	case 1:
		p.add("traffic node=NODE %s count=10 every=30ms", topic)
		p.add("wait for=100ms")
		p.add("create node=NODE %s {,port=lookupd}", topic)
	case 2:
		p.add("stop node=%d %s", node, p.blow())
		p.add("start node=%d", node)
	}
	p.wait()
	if p.IntN(4) > 0 { // otherwise it meets the later faults
		p.add("close id=7 how={politely,abruptly}")
	}
}
