package drain

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/node/internal/policies"
)

// ErrIsHome means that a node cannot be drained, because no other one takes the topics whose home it is.
var ErrIsHome = errors.New("this node is the home of topics")

// leaveHomes waits until other nodes have taken this node's homes, and fails when only reserve is left of the timeout.
// It does not wait if no node could take them, unless a handover still hides messages from this node's queues.
func (d *Drainer) leaveHomes(ctx context.Context, reserve time.Duration) error {
	homes := d.node.Homes
	for ctx.Err() == nil {
		here := homes.Here()
		if len(here) == 0 {
			d.showProblem(nil)
			break
		}
		problem := fmt.Errorf("%w (%s)", ErrIsHome, policies.SomeOf(here))
		if why := homes.Status(here[0])[here[0]].Handover; why != "" {
			problem = fmt.Errorf("%w: %s", problem, why)
		}
		if _, timeout := d.timeLeft(); timeout <= reserve {
			return fmt.Errorf("%w: %w", problem, ErrDrainTimeout)
		}
		if !homes.HasSuccessor() && !homes.Hides() {
			break
		}
		d.showProblem(problem)
		sleep.For(ctx, Poll)
	}
	return ctx.Err()
}
