package api

// Disk is the answer of /disk: what fills the data directory of a node. All figures are bytes on the disk, as du counts them. The topics
// and the rest add up to Total.
type Disk struct {
	Total int64 `json:"total"`

	// Free is the free space on the file system, or -1 if that is unknown.
	Free int64 `json:"free"`

	// Topics lists the topics that take any space, the largest first.
	Topics []TopicDisk `json:"topics"`

	Rest DiskRest `json:"rest"`
}

// TopicDisk is the disk space of one topic.
type TopicDisk struct {
	Topic string `json:"topic"`

	// Waiting counts the bytes of the unfinished messages that this node delivers. A memory topic
	// stores them once for each channel.
	Waiting int64 `json:"waiting"`

	// Retained counts the bytes of the finished messages that this node keeps for replay.
	Retained int64 `json:"retained"`

	// Copies counts the bytes of unfinished and retained messages in journals that another node leads.
	Copies int64 `json:"copies"`

	// RetainedMessages is the number of messages in Retained.
	RetainedMessages int64 `json:"retained_messages"`

	// OldestRetained is the approximate publish time of the first retained message, in Unix
	// nanoseconds. It is 0 if unknown.
	OldestRetained int64 `json:"oldest_retained"`
}

// Bytes returns the total disk space of the topic.
func (t TopicDisk) Bytes() int64 { return t.Waiting + t.Retained + t.Copies }

// Add adds the disk use of the same topic on another node.
func (t *TopicDisk) Add(u TopicDisk) {
	t.Waiting += u.Waiting
	t.Retained += u.Retained
	t.Copies += u.Copies
	t.RetainedMessages += u.RetainedMessages
	if t.OldestRetained == 0 || (u.OldestRetained != 0 && u.OldestRetained < t.OldestRetained) {
		t.OldestRetained = u.OldestRetained
	}
}

// DiskRest is the space that belongs to no topic.
type DiskRest struct {
	// Journals counts the bytes of the journals' logs, of the space that they reserve, and of
	// finished messages that they have not freed yet.
	Journals int64 `json:"journals"`

	// Delivered counts the bytes of disk queues that were read already. A file is removed only when
	// all of it has been read.
	Delivered int64 `json:"delivered"`

	// Other counts the bytes of metadata, the history of the graphs, the catalog, and files that are
	// not the node's.
	Other int64 `json:"other"`
}

// Bytes returns the sum.
func (r DiskRest) Bytes() int64 { return r.Journals + r.Delivered + r.Other }
