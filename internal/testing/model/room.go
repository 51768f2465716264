package model

// recordBytes is the most that a journal stores with a message, besides its body.
const recordBytes = 100

// MostStored returns how many bytes all journals together may hold for their messages once they are idle. A message is
// stored once in each replica, however many channels it has, and a file stays while half of it is needed. consumed says
// that all channels are empty, so that only history is left.
func (m *Model) MostStored(consumed bool) (bytes int64) {
	for _, t := range m.topics {
		if consumed && !t.everHadPolicy(func(p policy) bool { return p.retains }) {
			continue
		}
		for _, msg := range t.messages {
			bytes += msg.size() * int64(msg.copies()*t.mostReplicas())
		}
		for _, msg := range t.movedIn { // as safe as they were, and one from each channel
			bytes += msg.size() * int64(msg.copies()*max(t.mostReplicas(), msg.topic.mostReplicas()))
		}
	}
	return 2 * bytes
}

func (msg *message) size() int64 { return int64(len(msg.body) + recordBytes) }

// copies returns how often a message may be stored, apart from replicas.
func (msg *message) copies() int {
	if msg.refused {
		return 0
	}
	n, channels := 1, len(msg.topic.channels)
	if msg.mayHaveLeftTopic { // a letter that is sent back is a new message of its channel
		n += channels
	}
	if msg.survives <= Stop { // in memory each channel has its own, and a durable policy stores those
		n += channels
	}
	if msg.mayBeDuplicated {
		n++
	}
	return n
}

// mostReplicas returns the highest number of replicas that a topic has had, or 0 if it was never durable.
func (t *topic) mostReplicas() (n int) {
	for _, p := range t.allPolicies {
		if p.survives > Stop {
			n = max(n, p.replicas)
		}
	}
	return n
}

// SmallDisks says that all disks have only a little room above their reserve from now on, until Disk ends that fault.
func (m *Model) SmallDisks() {
	settled := m.Settled()
	for node := range m.up {
		m.Disk(node, true, true)
	}
	if settled {
		m.smallDisksSince = m.now()
	}
}

// onlyHistoryFills reports whether small disks are the only fault, all that they have taken since is history of the
// batch's topic, and the nodes have had their time to remove that.
func (m *Model) onlyHistoryFills(b *batch) bool {
	if m.smallDisksSince == 0 || m.within(Recovery, m.smallDisksSince) {
		return false
	}
	for _, msg := range m.messages {
		if msg.began < m.smallDisksSince || msg.batch == b || !msg.surelyStored() {
			continue
		}
		for channel, d := range msg.debts {
			isHistory := (d.state == finished && !m.within(Recovery, d.since)) || (channel == anyChannel && msg.paid)
			if !isHistory || msg.topic != b.topic {
				return false
			}
		}
	}
	return true
}
