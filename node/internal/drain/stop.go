package drain

import (
	"context"
	"time"
)

// MoveAtStop moves the messages of a stopping node away at once, and returns when none is left or ctx is done. The node
// has refused publishes and ended its deliveries by then. Jobs in flight that cannot move with their log wait for
// their answers until giveUp. No message moves after the end of ctx, also in a later drain.
func (d *Drainer) MoveAtStop(ctx context.Context, giveUp time.Time) {
	context.AfterFunc(ctx, d.stop)
	for isOwn := false; !isOwn && !d.hasLeft(); {
		var done <-chan struct{}
		done, isOwn = d.hurryOrStart(giveUp)
		select {
		case <-done:
		case <-ctx.Done():
			return
		}
	}
}

// hurryOrStart ends the waits of the drain that is under way, because a new one would copy its log from the start.
// Without one, it begins to move the messages. done is closed when either has ended.
func (d *Drainer) hurryOrStart(giveUp time.Time) (done <-chan struct{}, started bool) {
	d.commands.Lock()
	defer d.commands.Unlock()
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.cancel != nil {
		d.options.Wait, d.options.Timeout = 0, min(d.options.Timeout, giveUp.Sub(d.status.Started))
		return d.done, false
	}
	d.options = Options{Timeout: time.Until(giveUp), Stay: true}
	d.start(func(ctx context.Context) {
		err := d.moveRest(ctx)
		d.mu.Lock()
		defer d.mu.Unlock()
		d.cancel = nil
		if ctx.Err() == nil {
			d.status.Err = err
		}
	})
	return d.done, true
}
