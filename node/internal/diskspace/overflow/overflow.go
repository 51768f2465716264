// Package overflow describes the writes with which memory topics overflow to disk. Package queue asks about them, and
// package diskspace decides, so that neither needs the other's rules.
package overflow

// Room keeps the disk space that a node needs to save its memory at a stop.
type Room interface {
	// Claim changes the bytes that a stop would have to write. It never waits.
	Claim(delta int64)

	// CountClaimant changes the number of queues that claim any bytes. It never waits.
	CountClaimant(delta int64)

	// Begin returns an error if a write would leave too little space. Otherwise End must follow the write. Like
	// all methods below, it may wait for the disk.
	Begin(Write) error
	End(Write)

	// Check returns what Begin would, and records nothing.
	Check(Write) error

	// AdmitDurable returns an error if the backlog of a durable topic has reached that space.
	AdmitDurable(topic string) error

	// Health returns an error while a topic that Begin has refused would be refused again.
	Health() error

	// IsFull reports whether an error comes from a lack of space, foreseen or not.
	IsFull(error) bool

	// MayHaveRecovered reports whether a disk that was full has enough space to try it again.
	MayHaveRecovered() bool

	// FileSize returns the size that the files of disk queues should not exceed. A disk queue calls it
	// under a sync.Mutex, so it must take no sleep.Mutex.
	FileSize() int64

	// StopFileSize is FileSize during a stop. It never waits.
	StopFileSize() int64
}

// Write is a batch of which some goes to disk queues.
type Write struct {
	Topic string
	Kind  Kind

	// ToDisk is the bytes for all those queues together.
	ToDisk int64

	// ToMemory is the bytes that the topic's other queues are about to claim.
	ToMemory int64
}

// Kind says what a write does to its queues. Each kind must leave more space than the one before.
type Kind int

const (
	// Rescue brings the messages of a sidecar, whose disk is about to go. It only has to fit.
	Rescue Kind = iota

	// Passing goes to queues in which nothing waits on disk. It leaves the room for a stop.
	Passing

	// Replacing frees older messages in turn, as drop-oldest and the copies of a topic queue do. It also
	// leaves room for state files.
	Replacing

	// Growing makes a backlog longer. It leaves the whole margin, in which Replacing can go on until it has
	// freed a file.
	Growing
)
