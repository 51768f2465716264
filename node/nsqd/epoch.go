package nsqd

import (
	"github.com/nsqmesh/nsqmesh/node/internal/fence"
)

// A client that sends "epochs" in IDENTIFY gets it back, and may then send "EPOCH producer number", which has no response.
// The publishes and cancels that follow belong to that epoch; package fence says what for.

// setEpoch handles EPOCH, which names the producer and epoch of the publishes and cancels that
// follow. The caller has executed all earlier commands, so those keep the old epoch.
func (c *conn) setEpoch(producer, number []byte) error {
	epoch, err := fence.ParseEpoch(string(producer), string(number))
	if err != nil {
		return fail(invalid, "EPOCH %v", err)
	}
	c.epoch = epoch
	return nil
}
