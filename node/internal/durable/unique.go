package durable

import (
	"github.com/nsqmesh/nsqmesh/node/internal/replace"
	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// A skip is an OK without a write, so nothing stops it at a node that has been replaced as the leader. That node still
// sees jobs which have ended since. So a skip counts only if the node is sure to lead after it has looked at them.

// publishNew is publishJobs under unique.
func (s *stream) publishNew(index *replace.Index, batch []message.Message, store replace.Store, assuredIDs int64, once *queue.Once) (err error) {
	storeIfLeading := func(rest []message.Message, r journal.Revoker) error {
		switch {
		case len(rest) == len(batch):
		case s.index.Load() != index: // the home or the leadership is moving, which does not wait for the lease to end
			return queue.ErrAway
		case s.journal.InDoubt():
			return queue.ErrNotLeader
		}
		return store(rest, r)
	}
	once.Stored, once.WithoutID, err = index.PublishNew(batch, s.topic.queue, storeIfLeading, assuredIDs)
	return err
}
