package handback

import (
	"iter"
	"slices"

	"github.com/nsqmesh/nsqmesh/node/message"
)

// messages is a sequence that may end with an error.
type messages = iter.Seq2[message.Message, error]

// parts holds the places that have messages of one queue. Their merge keeps the order within each, and has a message
// only once if several have it at their front. So it changes nothing if disk is itself the merge of the same parts.
type parts struct {
	disk messages

	// ahead goes first. It has the channel's own logs, to which a node moves the front of the disk queue.
	ahead []messages

	// beside is merged with disk by the time of publishing.
	beside []messages
}

func (p parts) merged(yield func(message.Message, error) bool) {
	if err := p.each(func(m message.Message, _ bool) bool { return yield(m, nil) }); err != nil {
		yield(message.Message{}, err)
	}
}

// addToDisk reports whether the merge has more than the disk queue.
func (p parts) addToDisk() (adds bool, err error) {
	if !slices.ContainsFunc(slices.Concat(p.ahead, p.beside), hasAny) { // so the disk queue need not be read
		return false, nil
	}
	err = p.each(func(_ message.Message, onDisk bool) bool {
		adds = !onDisk
		return onDisk
	})
	return adds, err
}

// hasAny reports whether a sequence has a message or an error.
func hasAny(part messages) (found bool) {
	part(func(message.Message, error) bool {
		found = true
		return false
	})
	return found
}

// each calls yield with each message of the merge, until that returns false.
func (p parts) each(yield func(m message.Message, onDisk bool) bool) error {
	var fronts []*front
	for _, part := range slices.Concat(p.ahead, []messages{p.disk}, p.beside) {
		next, stop := iter.Pull2(part)
		defer stop()
		f := &front{next: next}
		if err := f.advance(); err != nil {
			return err
		}
		fronts = append(fronts, f)
	}
	disk := len(p.ahead)
	for {
		var first *front
		for i, f := range fronts {
			if f.exists && (first == nil || f.precedes(first)) {
				if first = f; i < disk {
					break
				}
			}
		}
		if first == nil {
			return nil
		}
		m := first.Message
		if !yield(m, fronts[disk].is(m)) {
			return nil
		}
		for _, f := range fronts {
			if f.is(m) {
				if err := f.advance(); err != nil {
					return err
				}
			}
		}
	}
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

// precedes goes by the id within a batch, whose messages have the same time.
func (f *front) precedes(other *front) bool {
	return f.Timestamp < other.Timestamp || (f.Timestamp == other.Timestamp && f.ID < other.ID)
}
