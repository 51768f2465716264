package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
)

// lifecycle starts the parts of a node in order and stops them in reverse. The first part that fails stops the node.
type lifecycle struct {
	log *slog.Logger

	// stops holds the stop functions in the order of their registration. Only the goroutine of
	// Server.Run uses it.
	stops []namedStop

	// runs counts the goroutines that serve has started.
	runs sync.WaitGroup

	// failed has room for the error of the part that fails first. Errors that do not fit are dropped.
	failed chan error
}

type namedStop struct {
	name string
	stop func() error
}

func newLifecycle(log *slog.Logger) *lifecycle {
	return &lifecycle{log: log, failed: make(chan error, 1)}
}

// onStop registers the stop function of a part. Call it when the part is created.
func (l *lifecycle) onStop(name string, stop func()) {
	l.onStopErr(name, func() error {
		stop()
		return nil
	})
}

func (l *lifecycle) onStopErr(name string, stop func() error) {
	l.stops = append(l.stops, namedStop{name, stop})
}

// serve runs a component of the node in a goroutine. The caller must register how to stop it. The first error of any
// component stops the node.
func (l *lifecycle) serve(name string, run func() error) {
	l.runs.Go(func() {
		if err := run(); err != nil {
			select {
			case l.failed <- fmt.Errorf("%s: %w", name, err):
			default:
			}
		}
	})
}

// run runs a component of the node in a goroutine. When the node stops, it cancels the context and waits for the
// component.
func (l *lifecycle) run(name string, run func(context.Context) error) {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	l.serve(name, func() error {
		defer close(done)
		if err := run(ctx); !errors.Is(err, context.Canceled) {
			return err
		}
		return nil
	})
	l.onStop(name, func() {
		cancel()
		<-done
	})
}

// onSignal runs a component that calls f for each signal, until the node stops.
func (l *lifecycle) onSignal(name string, signal <-chan struct{}, f func()) {
	l.run(name, func(ctx context.Context) error {
		for sleep.Until(ctx, signal) {
			f()
		}
		return nil
	})
}

// wait blocks until the node should stop: ctx ends, a drain is complete, or a component fails, whose error it returns.
func (l *lifecycle) wait(ctx context.Context, drained <-chan struct{}) error {
	select {
	case <-ctx.Done():
		return nil
	case <-drained:
		return nil
	case err := <-l.failed:
		return err
	}
}

// stop ends all parts, the last one first, and waits for them. An error of one does not keep the others from being stopped.
func (l *lifecycle) stop() error {
	var all []error
	for _, s := range slices.Backward(l.stops) {
		l.log.Debug("stopping", "part", s.name)
		if err := s.stop(); err != nil {
			all = append(all, fmt.Errorf("stop %s: %w", s.name, err))
		}
	}
	l.stops = nil
	l.runs.Wait()
	return errors.Join(all...)
}
