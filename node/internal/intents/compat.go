package intents

// TombstoneProducer is Tombstone without its error.
func (l Lookup) TombstoneProducer(topic, node string) { _ = l.Tombstone(topic, node) }
