package journal

// frontTime caches the publish time of the next message of a cursor, so that statistics need not wait for the disk.
type frontTime struct {
	number    uint64
	published int64
	reading   bool // a goroutine reads the time of a later front
}

// OldestTime returns when the next message to deliver was published, in Unix nanoseconds, or 0 if there is none. It never waits for the
// disk. If the message is only in a data file, it starts to read it for later calls, and returns the time of the last message of its
// chunk, or 0 if that is unknown too.
func (c *Cursor) OldestTime() int64 {
	t := c.topic
	t.mu.Lock()
	defer t.mu.Unlock()
	u, ok := c.peek()
	if !ok || c.ended {
		return 0
	}
	at := t.chunkOf(u.number)
	switch {
	case at == nil:
		return 0
	case at.messages != nil:
		return at.messages[u.number-at.first].Timestamp
	case c.front.number == u.number:
		return c.front.published
	}
	if decoded := at.decoded.Value(); decoded != nil {
		return (*decoded)[u.number-at.first].Timestamp
	}
	if !c.front.reading {
		c.front.reading = true
		go c.readFrontTime(*at, u.number)
	}
	return at.newest
}

// readFrontTime reads the publish time of a message from its data file. It leaves errors to the delivery, which reports them.
func (c *Cursor) readFrontTime(at chunk, number uint64) {
	front := frontTime{number: number, published: at.newest}
	if messages, err := at.load(); err == nil {
		front.published = messages[number-at.first].Timestamp
	}
	c.topic.mu.Lock()
	defer c.topic.mu.Unlock()
	c.front = front
}
