package journal

// frontTime caches the publish time of the first message of a cursor or a topic, so that statistics need not wait for the disk.
type frontTime struct {
	// number is the sequence number of the message whose time is cached, or 0.
	number uint64

	// published is the cached timestamp of the first message in the queue, in Unix nanoseconds. It is
	// an estimate if the message could not be read.
	published int64

	// reading is set while a goroutine reads the time of a newer front, so that no second one starts.
	reading bool
}

// OldestTime returns when the next message to deliver was published, in Unix nanoseconds, or 0 if there is none. It never waits for the
// disk. If the message is only there, it starts to read it for later calls, and returns the time of the last message of its run, or 0 if
// that is unknown too.
func (c *Cursor) OldestTime() int64 {
	c.topic.mu.Lock()
	defer c.topic.mu.Unlock()
	if first := c.aside.firstDue(1, c.topic.clock().Now()); len(first) > 0 {
		return c.topic.publishTime(first[0], &c.frontTime)
	}
	// Messages on their way to the channel still count, or it might deliver a newer one from another store first.
	if c.inTransit.Load() > 0 {
		return c.inTransitTime
	}
	p, where := c.peek(false)
	if where == nowhere {
		return 0
	}
	return c.topic.publishTime(p.number, &c.frontTime)
}

// OldestTime returns when the first message that waits in the topic was published, in Unix nanoseconds, or 0 if there is
// none. It never waits for the disk, so the time may be an estimate.
func (t *Topic) OldestTime() int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	first, _ := t.nextUndropped(t.released + 1)
	if first > t.last {
		return 0
	}
	return t.publishTime(first, &t.frontTime)
}

// publishTime returns when a message was published, without waiting for the disk. If that is not in memory, it returns
// the newest time of the message's run, and reads the exact one into front for later calls. t.mu is held, and guards
// front.
func (t *Topic) publishTime(number uint64, front *frontTime) int64 {
	found := t.runTable.find(number)
	switch {
	case found == nil:
		return 0
	case front.number == number:
		return front.published
	case number == found.first && found.oldest != 0:
		return found.oldest
	}
	if m := found.cached.Load().find(number); m != nil {
		return m.Timestamp
	}
	if !front.reading {
		front.reading = true
		go t.readFrontTime(frontTime{number: number, published: found.newest}, front)
	}
	return found.newest
}

// readFrontTime reads when the message at the front of a queue was published, and caches that in into. After an error
// it caches the estimate, and leaves the report to the delivery.
func (t *Topic) readFrontTime(estimate frontTime, into *frontTime) {
	if _, batch, _ := t.readSome(estimate.number, 1); len(batch) > 0 {
		estimate.published = batch[0].Timestamp
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	*into = estimate
}
