package drain

import (
	"context"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
)

// longWait is the time after which a node that waits to leave sends its idle consumers elsewhere.
const longWait = 5 * time.Second

// awaitBorrowedJobs lets workers end the jobs that other nodes store, which would run again if this node
// left now. It waits for what remains of Options.Wait. Deliveries are suspended before and after.
func (d *Drainer) awaitBorrowedJobs(ctx context.Context) {
	broker, began, stays := d.node.Broker, time.Now(), d.Status().Stay
	if stays { // its consumers go on afterwards anyway, so only the jobs that have begun by now count
		broker.Suspend(false)
		defer broker.Suspend(true)
	}
	for ctx.Err() == nil && broker.BorrowedJobs(time.Since(began)) > 0 {
		if wait, timeout := d.timeLeft(); min(wait, timeout) <= 0 {
			return
		}
		if !stays && d.DismissIdle != nil && time.Since(began) >= longWait {
			d.DismissIdle()
		}
		sleep.For(ctx, Poll)
	}
}

// consumersHaveWork reports whether consumers may yet finish some of this node's messages.
func (d *Drainer) consumersHaveWork() bool {
	remaining := measure(d.node.Broker, d.node.Mover)
	if d.node.Sidecar {
		remaining.inFlight -= d.node.Broker.AbandonedJobs()
	}
	return remaining.consuming || remaining.inFlight > 0
}
