package api

// Disk is the answer of /disk: what fills the data directory of a node. All figures are bytes on the disk, as du counts them. The topics
// and the rest add up to Total.
type Disk struct {
	Total  int64       `json:"total"`
	Free   int64       `json:"free"`   // on the file system; -1 if unknown
	Topics []TopicDisk `json:"topics"` // that take any space, the largest first
	Rest   DiskRest    `json:"rest"`
}

// TopicDisk is the share of one topic.
type TopicDisk struct {
	Topic    string `json:"topic"`
	Waiting  int64  `json:"waiting"`  // unfinished messages that the node delivers; a memory topic stores them once for each channel
	Retained int64  `json:"retained"` // finished messages that it keeps for replay
	Copies   int64  `json:"copies"`   // messages of both kinds in journals that another node leads

	RetainedMessages int64 `json:"retained_messages"` // without copies
	OldestRetained   int64 `json:"oldest_retained"`   // approximate publish time of the first of them, in Unix nanoseconds; 0 if unknown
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
	Journals  int64 `json:"journals"`  // their logs, the space that they reserve, and finished messages that they have not freed yet
	Delivered int64 `json:"delivered"` // the parts of disk queues that were read; a file is removed when all of it is
	Other     int64 `json:"other"`     // metadata, the history of the graphs, the catalog, and files that are not the node's
}

// Bytes returns the sum.
func (r DiskRest) Bytes() int64 { return r.Journals + r.Delivered + r.Other }
