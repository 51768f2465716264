package sim

// These moves do what an operator does about jobs that hang or fail.

// actByID drops, moves or releases some messages of a channel in one state.
func (p *planner) actByID(queue, state string) {
	verbs := "{drop-by-id,move-by-id,release-by-id}"
	if state == "waiting" {
		verbs = "{drop-by-id,move-by-id}"
	}
	p.add("%s %s which=%s ids={1,3}", verbs, queue, state)
}

// pickOutJobs acts on single messages while some wait, some are deferred and a worker hangs with others.
func (p *planner) pickOutJobs() {
	topic := "topic=" + pick(p, p.topics...)
	queue := topic + " channel=" + pick(p, p.channels...)
	p.add("publish node=NODE %s count=8 by=tcp-batch", topic)
	p.add("publish node=NODE %s count=3 defer={8s,80s}", topic)
	if p.IntN(3) > 0 {
		p.add("consume id=4 node=NODE %s ready=3 {answer=ignore,work=3s,answer=requeue delay=15s}", queue)
		p.add("wait for={30ms,1500ms}")
		p.actByID(queue, "in-flight")
	}
	p.actByID(queue, "deferred")
	p.actByID(queue, "waiting")
	p.add("close id=4")
}

// pickOutOfTopic acts on single messages that a pause keeps from their channels.
func (p *planner) pickOutOfTopic() {
	topic := "topic=" + pick(p, p.topics...)
	p.add("pause node=NODE %s", topic)
	p.add("publish node=NODE %s count=6 by=tcp-batch", topic)
	p.actByID(topic, "waiting")
	p.add("unpause node=NODE %s", topic)
}

// limitDeadTopic makes the topic for dead letters and moved messages smaller than their batches.
func (p *planner) limitDeadTopic() {
	p.add("policy node=NODE topic=dead %s max-depth={2,5}", p.storage)
}

// releaseLastAttempts takes jobs from a worker that hangs in their last attempt, where any other end would drop them.
func (p *planner) releaseLastAttempts() {
	attempts := pick(p, 1, 1, 2)
	p.add("policy node=NODE topic=hung %s max-attempts=%d"+anyOrder, p.storage, attempts)
	p.add("create topic=hung")
	p.add("wait for=6s")
	p.add("publish node=NODE topic=hung count=3")
	p.add("consume id=6 node=NODE topic=hung ready=3 answer=ignore")
	for range attempts {
		p.add("wait for=1500ms")
		p.add("{release-by-id which=in-flight ids=2,release-by-id which=in-flight,requeue} topic=hung channel=billing")
	}
	p.add("close id=6")
}

// failUnderWildcard lets jobs fail under a pattern that also matches their dead-letter topic, where its limits must
// drop nothing. Mostly that topic has a limit of its own, so that letters and moves meet a full topic.
func (p *planner) failUnderWildcard() {
	p.add("policy node=NODE topic=ma* %s max-attempts=3 {message-ttl=20s,max-depth=8 when-full=drop-oldest}", p.storage)
	p.add("wait for=6s")
	p.add("policy node=NODE topic={mail,mail*} %s max-attempts=1 dead-letter-topic=mail_dead {,,message-ttl=off}", p.storage)
	if p.IntN(3) > 0 {
		p.add("policy node=NODE topic=mail_dead %s max-depth={1,3} when-full=refuse", p.storage)
	}
	p.add("create topic=mail")
	letters := "topic=mail_dead"
	if p.IntN(2) == 0 {
		letters += " channel=billing"
		p.add("create %s", letters)
	}
	p.add("wait for=6s")
	node := p.node()
	p.add("consume id=6 node=NODE topic=mail ready=8 answer=requeue")
	for range 2 {
		p.add("publish node=%d topic=mail count=6 by=tcp-batch", node)
		p.add("wait for=1s")
	}
	p.add("close id=6")
	p.add("publish node=%d topic=mail count=4 by=tcp-batch", node)
	p.add("move-by-id topic=mail channel=billing to=mail_dead ids=2 which={waiting,waiting,in-flight}")
	p.add("{return,drop-by-id,drop-by-id ids=3} %s", letters)
	p.add("wait for={1s,25s}")
}
