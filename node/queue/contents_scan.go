package queue

import (
	"slices"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue/internal/memqueue"
)

// readBudget is how many more bytes the scanners that share it may read from disk. Each ends once
// that is spent.
type readBudget int

func (b *readBudget) spend(batch []message.Message) {
	*b -= readBudget(message.HeaderSize*len(batch) + bodyBytes(batch))
}

// scanWanted returns a scanner for the first n wanted messages of next. It ends early when the
// budget is spent.
func scanWanted(next Scanner, wants filter, n int, budget *readBudget) Scanner {
	return func() ([]message.Message, error) {
		for n > 0 && *budget > 0 {
			batch, err := next()
			if err != nil || len(batch) == 0 {
				return nil, err
			}
			budget.spend(batch)
			if wants != nil {
				batch, _ = memqueue.Split(batch, wants)
			}
			batch = batch[:min(n, len(batch))]
			n -= len(batch)
			if len(batch) > 0 {
				return batch, nil
			}
		}
		return nil, nil
	}
}

// scanInTurn returns a scanner that reads others one after the other. If one fails it goes on with
// the next, and reports that at the end.
func scanInTurn(parts []Scanner) Scanner {
	var failed error
	return func() ([]message.Message, error) {
		for ; len(parts) > 0; parts = parts[1:] {
			batch, err := parts[0]()
			if err != nil {
				failed = err
			} else if len(batch) > 0 {
				return batch, nil
			}
		}
		return nil, failed
	}
}

// readable yields the messages of a scanner until it ends or fails. It ignores the error, which a
// delivery will report.
func (next Scanner) readable(yield func(*message.Message) bool) {
	for batch, _ := next(); len(batch) > 0; batch, _ = next() {
		for i := range batch {
			if !yield(&batch[i]) {
				return
			}
		}
	}
}

// scanWithBodies returns a scanner over some loaded messages, which reads missing bodies from their
// journals.
func scanWithBodies(stores []store, rest []message.Message, budget *readBudget) Scanner {
	return func() (batch []message.Message, err error) {
		for len(batch) == 0 && len(rest) > 0 && err == nil && *budget > 0 {
			batch = message.Front(rest, maxWanted, MoveBytes)
			rest = rest[len(batch):]
			if slices.ContainsFunc(batch, func(m message.Message) bool { return m.LacksBody() }) {
				batch, err = withBodies(stores, batch)
				budget.spend(batch)
			}
		}
		return batch, err
	}
}

// withBodies returns a copy of a batch in which every message has its body. A channel with keys
// drops the bodies of waiting messages to save memory, so those are read from their journals again.
// Messages that are no longer there are left out.
func withBodies(stores []store, batch []message.Message) ([]message.Message, error) {
	batch = slices.Clone(batch)
	for _, s := range stores {
		isWanted := func(m *message.Message) bool { return m.Origin == s.origin && m.LacksBody() }
		wanted, _ := memqueue.Split(batch, isWanted)
		if len(wanted) == 0 {
			continue
		}
		loaded, err := s.journal.Load(message.IDs(wanted))
		if err != nil {
			return nil, err
		}
		bodies := make(map[message.ID]string, len(loaded))
		for _, m := range loaded {
			bodies[m.ID] = m.Body
		}
		for i := range batch {
			if body, found := bodies[batch[i].ID]; found && isWanted(&batch[i]) {
				batch[i].SetBody(body)
			}
		}
	}
	return slices.DeleteFunc(batch, func(m message.Message) bool { return m.LacksBody() }), nil
}
