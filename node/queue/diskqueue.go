package queue

import (
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/spool"
)

// diskQueue is the Store for the messages that memory does not hold. An ephemeral queue has a nil one, which is always empty.
type diskQueue struct{ *spool.Queue }

func (d *diskQueue) Available() int64 {
	if d == nil {
		return 0
	}
	return d.Depth()
}

// Count counts deferred messages as waiting, because the disk queue finds their due times only when it reads them.
func (d *diskQueue) Count() Counts { return Counts{Waiting: d.Depth()} }

// Answer is never called: a message that has left the disk queue belongs to the channel.
func (d *diskQueue) Answer([]Answer) {}

func (d *diskQueue) InDoubt() bool      { return false }
func (d *diskQueue) Standing() Standing { return Standing{} }
func (d *diskQueue) Scan() Scanner      { return d.Queue.Scan() }

func (d *diskQueue) Take(n int) ([]message.Message, error) { return d.Queue.Take(nil, n) }

func (d *diskQueue) Oldest() (Front, error) {
	if d.Depth() == 0 { // looking would open its files
		return Front{}, nil
	}
	batch, remove, err := d.Peek(MoveMessages, MoveBytes)
	return Front{batch, func(keep []message.Message) error {
		if len(keep) > 0 {
			if err := d.Put(keep); err != nil {
				return err
			}
		}
		return remove()
	}}, err
}
