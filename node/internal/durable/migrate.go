package durable

import "github.com/nsqmesh/nsqmesh/node/journal"

// This file deals with what earlier releases have left in journals.

// hasOldLimit reports whether an earlier release has set a limit of bytes. It was one for each journal then, and stays so, because an upgrade
// must remove no history. 0.2.0 has not recorded its value.
func (s *stream) hasOldLimit(bytes int64) bool {
	recorded := s.stored.Recorded()
	return s.stored.Retains() && !recorded.Shared && (recorded.Bytes == bytes || !recorded.Keeps())
}

// isLeftBehind reports whether a stream may have outlived its channel, which it must not bring back.
func isLeftBehind(t *journal.Topic) bool { return kindOf(t.Name()) != shared && t.Idle() }

// completeArchive does the second of the two steps that adding to an archive took, in case of a crash between them.
func (s *stream) completeArchive() { s.stored.Pass() }
