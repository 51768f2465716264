package backup

import (
	"io"
	"time"
)

// Summary describes a backup.
type Summary struct {
	Head
	Catalog

	// Contents counts the messages of each topic. A topic without any has no entry.
	Contents map[string]*Contents `json:"contents"`

	Messages int64 `json:"messages"`

	// Bytes is the total size of the bodies.
	Bytes int64 `json:"bytes"`

	// voids counts the empty batches of each topic. A restore skips all of its batches up to the last
	// of them.
	voids map[string]int

	// members holds the ids of all nodes. Only Take sets it.
	members []string

	// addresses holds the HTTP addresses of the nodes that Take has read, for Confirm.
	addresses []string
}

// Contents counts the messages of a topic.
type Contents struct {
	Messages int64 `json:"messages"`

	// Bytes is the total size of the bodies.
	Bytes int64 `json:"bytes"`

	// Waiting counts the messages in the topic queue.
	Waiting int64 `json:"waiting"`

	// Unfinished counts the messages that each channel has yet to finish.
	Unfinished map[string]int64 `json:"unfinished"`

	// Deferred counts the messages that are not due yet, in the topic queue or in some channel.
	Deferred int64 `json:"deferred"`

	// Retained counts the messages that all channels have finished.
	Retained int64 `json:"retained"`

	// Letters counts the dead letters whose origin is known.
	Letters int64 `json:"letters"`
}

// Verify reads a whole backup and describes it.
func Verify(in io.Reader) (*Summary, error) {
	s := &Summary{}
	var err error
	if s.Head, s.Catalog, err = Read(in, func(b Batch) error { s.count(b); return nil }); err != nil {
		return nil, err
	}
	s.addUp()
	return s, nil
}

// count adds a batch to the statistics of its topic. An empty batch resets them, because the backup started over there.
func (s *Summary) count(b Batch) {
	now := time.Now()
	if s.Contents == nil {
		s.Contents, s.voids = map[string]*Contents{}, map[string]int{}
	}
	if b.Voids() {
		delete(s.Contents, b.Topic)
		s.voids[b.Topic]++
		return
	}
	c := s.Contents[b.Topic]
	if c == nil {
		c = &Contents{Unfinished: map[string]int64{}}
		s.Contents[b.Topic] = c
	}
	for i := range b.Records {
		r := &b.Records[i]
		c.Messages++
		c.Bytes += int64(len(r.Body))
		due := int64(0)
		for _, p := range r.Channels {
			c.Unfinished[p.Channel]++
			due = max(due, p.Due)
		}
		if r.Waiting {
			c.Waiting++
			due = r.Due
		} else if len(r.Channels) == 0 {
			c.Retained++
		}
		if due > now.UnixNano() {
			c.Deferred++
		}
		if r.Letter != nil {
			c.Letters++
		}
	}
}

// addUp computes the totals of s.Topics. It drops the Contents of other topics, such as those that were deleted during
// the backup.
func (s *Summary) addUp() {
	s.Messages, s.Bytes = 0, 0
	kept := map[string]*Contents{}
	for _, t := range s.Topics {
		if c := s.Contents[t.Name]; c != nil {
			kept[t.Name] = c
			s.Messages += c.Messages
			s.Bytes += c.Bytes
		}
	}
	s.Contents = kept
}
