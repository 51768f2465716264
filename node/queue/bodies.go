package queue

import (
	"slices"

	"github.com/nsqmesh/nsqmesh/node/message"
)

// A channel with keys cannot give a waiting message back to its journal, because the message would lose its place. So it keeps those that
// wait behind their keys, or are deferred for long, without their bodies. Source is the size of the body meanwhile.

func dropBody(m *message.Message) { m.Body, m.Source = "", uint32(len(m.Body)) }

func lacksBody(m *message.Message) bool { return m.Body == "" && m.Source > 0 && m.Durable() }

// loadFrom reads the missing bodies of messages from their stores.
func loadFrom(stores []store, batch []message.Message) (map[copyID]string, error) {
	bodies := map[copyID]string{}
	for _, s := range stores {
		var ids []message.ID
		for i := range batch {
			if batch[i].Origin == s.origin && lacksBody(&batch[i]) {
				ids = append(ids, batch[i].ID)
			}
		}
		if len(ids) == 0 {
			continue
		}
		loaded, err := s.Store.(Lender).Load(ids)
		if err != nil {
			return nil, err
		}
		for _, m := range loaded {
			bodies[copyID{m.ID, s.origin}] = m.Body
		}
	}
	return bodies, nil
}

// withBodies returns a copy of a batch with all bodies. It leaves out the messages that their stores no longer have, or cannot read.
func withBodies(stores []store, batch []message.Message) (whole []message.Message, _ error) {
	bodies, err := loadFrom(stores, batch)
	if err != nil {
		return nil, err
	}
	for _, m := range batch {
		if lacksBody(&m) {
			if m.Body = bodies[idOf(&m)]; m.Body == "" {
				continue
			}
		}
		m.Source = 0
		whole = append(whole, m)
	}
	return whole, nil
}

// scanWithBodies returns a scanner for messages that may lack their bodies.
func scanWithBodies(stores []store, rest []message.Message, budget *readBudget) Scanner {
	return func() (batch []message.Message, err error) {
		for len(batch) == 0 && len(rest) > 0 && err == nil && *budget > 0 {
			batch = message.Front(rest, maxWanted, MoveBytes)
			rest = rest[len(batch):]
			if slices.ContainsFunc(batch, func(m message.Message) bool { return lacksBody(&m) }) {
				batch, err = withBodies(stores, batch)
				budget.spend(batch)
			}
		}
		return batch, err
	}
}
