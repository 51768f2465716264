package room

import "github.com/nsqmesh/nsqmesh/node/journal"

// Copies describes the disks of the other copies of a replicated journal.
type Copies interface {
	// Cramped reports whether most copies are on short disks.
	Cramped() bool

	// RoomElsewhere reports whether another copy may have room.
	RoomElsewhere() bool
}

// ForJournal returns the keeper as one journal sees it. copies is nil if only this node has that.
func (k *Keeper) ForJournal(copies Copies) journal.Space {
	k.journals.Store(true)
	return &journalSpace{k, copies}
}

type journalSpace struct {
	*Keeper
	copies Copies
}

func (s *journalSpace) Free() int64 {
	free, _ := s.Space()
	return free
}

func (s *journalSpace) Admit(topic string) error {
	cramped := s.copies != nil && s.copies.Cramped()
	if !cramped && s.HasRoom() {
		return nil
	}
	free, reserve := s.Space()
	if cramped && free >= reserve { // the others do not say how short they are
		free = reserve * 3 / 4
	}
	return s.admit(topic, free, reserve)
}

func (s *journalSpace) Lacking() int64 {
	if s.copies != nil && s.copies.RoomElsewhere() { // history goes on all copies
		return 0
	}
	return s.Shortage()
}

// Expendable names the topics that are refused. If the history of others could go, a growing backlog would eat it bit by bit.
func (s *journalSpace) Expendable() func(topic string) bool {
	use, limit := s.ledger.recent(), s.refusedFrom(s.Space())
	return func(topic string) bool { return use.OnDisk[topic] >= limit }
}

func (s *journalSpace) Shed(remove func() map[string]int64) {
	if !s.history.takeTurn(s) {
		return
	}
	for topic, messages := range remove() {
		s.log.Warn("retained messages removed early, because the disk is nearly full", "topic", topic, "messages", messages, "lacking_bytes", s.Shortage())
		s.history.add(topic, messages)
	}
}
