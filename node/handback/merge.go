package handback

import (
	"iter"

	"github.com/nsqmesh/nsqmesh/node/message"
)

// merge joins sequences by the time of publishing, and keeps the order within each. A message that several have at their
// front comes once. So merging the result with the same later parts again changes nothing.
func merge(parts []messages) messages {
	return func(yield func(message.Message, error) bool) {
		err := eachMerged(parts, func(_ int, m message.Message) bool { return yield(m, nil) })
		if err != nil {
			yield(message.Message{}, err)
		}
	}
}

// addsToFirst reports whether the merge of the parts has more than the first part.
func addsToFirst(parts []messages) (adds bool, err error) {
	for _, part := range parts[1:] { // most queues have nothing to add, and their own messages need not be read
		for _, err := range part {
			if adds = true; err != nil {
				return false, err
			}
			break
		}
	}
	if adds {
		adds = false
		err = eachMerged(parts, func(part int, _ message.Message) bool {
			adds = part > 0
			return !adds
		})
	}
	return adds, err
}

// front is the next message of a part.
type front struct {
	message.Message
	exists bool
	next   func() (message.Message, error, bool)
}

func (f *front) advance() (err error) {
	f.Message, err, f.exists = f.next()
	return err
}

func (f *front) is(m message.Message) bool {
	return f.exists && f.ID == m.ID && f.Timestamp == m.Timestamp && f.Body == m.Body
}

// eachMerged calls yield with each message of the merge and the first part that has it, until yield returns false.
func eachMerged(parts []messages, yield func(part int, m message.Message) bool) error {
	fronts := make([]front, len(parts))
	for i, part := range parts {
		next, stop := iter.Pull2(part)
		defer stop()
		fronts[i].next = next
		if err := fronts[i].advance(); err != nil {
			return err
		}
	}
	for {
		oldest := -1
		for i := range fronts {
			if fronts[i].exists && (oldest < 0 || fronts[i].Timestamp < fronts[oldest].Timestamp) {
				oldest = i
			}
		}
		if oldest < 0 || !yield(oldest, fronts[oldest].Message) {
			return nil
		}
		m := fronts[oldest].Message
		for i := range fronts {
			if fronts[i].is(m) {
				if err := fronts[i].advance(); err != nil {
					return err
				}
			}
		}
	}
}
