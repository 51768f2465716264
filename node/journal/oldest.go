package journal

// frontTime caches the publish time of the first message of a cursor or a topic, so that statistics need not wait for the disk.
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
	return t.publishTime(u.number, &c.front)
}

// OldestTime is Cursor.OldestTime for the messages that wait in the topic.
func (t *Topic) OldestTime() int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.publishTime(t.undropped(t.released+1), &t.waitingFront)
}

// undropped returns the first number from one on whose message was not dropped. t.mu is held.
func (t *Topic) undropped(number uint64) uint64 {
	for _, s := range t.dropped {
		if s.from <= number && number <= s.to {
			number = s.to + 1
		}
	}
	return number
}

// publishTime returns the time of a message as OldestTime describes it. t.mu is held, and guards front.
func (t *Topic) publishTime(number uint64, front *frontTime) int64 {
	at := t.chunkOf(number)
	switch {
	case at == nil:
		return 0
	case at.messages != nil:
		return at.messages[number-at.first].Timestamp
	case front.number == number:
		return front.published
	}
	if decoded := at.decoded.Value(); decoded != nil {
		return (*decoded)[number-at.first].Timestamp
	}
	if !front.reading {
		front.reading = true
		go t.readFrontTime(*at, number, front)
	}
	return at.newest
}

// readFrontTime reads the publish time of a message from its data file. It leaves errors to the delivery, which reports them.
func (t *Topic) readFrontTime(at chunk, number uint64, into *frontTime) {
	front := frontTime{number: number, published: at.newest}
	if messages, err := at.load(); err == nil {
		front.published = messages[number-at.first].Timestamp
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	*into = front
}
