package message

// EarlierJob is an earlier message with the id of one that is being published under unique.
type EarlierJob interface {
	// Awaited is journal.Topic.Awaited for this message. It does not block.
	Awaited(channel string) (state Message, awaited bool)

	// Read returns the message as it was published, or nil if it is finished or cannot be read. It may
	// wait for the disk.
	Read() *Message
}
