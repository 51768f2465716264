package peers

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"
)

// Why a member is missing from an answer. Each continues a sentence that begins with its name.
var (
	ErrDown   = errors.New("is down")
	ErrSilent = errors.New("does not answer")
)

// Answer is what one member has answered.
type Answer[A any] struct {
	From  Member
	Value A
}

// Absence is a member that gave no answer. Why is or wraps ErrDown or ErrSilent.
type Absence struct {
	Member
	Why error
}

// Missing lists the members that an answer about the mesh lacks.
type Missing []Absence

// Names returns the sorted names.
func (all Missing) Names() (names []string) {
	for _, m := range all {
		names = append(names, m.Name)
	}
	slices.Sort(names)
	return names
}

// Err returns an error that names one of the members, or nil if none is missing.
func (all Missing) Err() error {
	if len(all) == 0 {
		return nil
	}
	return fmt.Errorf("node %s %w", all[0].Name, all[0].Why)
}

// CallOptions says which members are worth asking, and how long to wait for them.
type CallOptions struct {
	// Timeout limits the wait for all members together.
	Timeout time.Duration

	// SkipSuspects leaves out the members that gossip suspects. It is for calls that a client waits for.
	SkipSuspects bool
}

// reasonToSkip returns why a member is not asked at all, or nil if it is.
func (o CallOptions) reasonToSkip(m Member) error {
	switch {
	case m.Self:
		return nil
	case !m.Alive:
		return ErrDown
	case m.hangs, m.suspect && o.SkipSuspects:
		return ErrSilent
	}
	return nil
}

// Gather calls ask for all members at the same time, except those that are down or known to hang. Each member ends up
// in either answers or missing, in the order of the list. For a single question, use Call.AskAll.
func Gather[A any](ctx context.Context, p *Peers, members Members, o CallOptions, ask func(context.Context, Member) (A, error)) (answers []Answer[A], missing Missing) {
	began := time.Now()
	values, errs := Each(ctx, o.Timeout, members, func(timed context.Context, m Member) (a A, err error) {
		if err := o.reasonToSkip(m); err != nil {
			return a, err
		}
		a, err = ask(timed, m)
		if err == nil {
			return a, nil
		}
		if ctx.Err() == nil { // otherwise the caller has lost interest
			p.Unanswered(m.ID, began)
		}
		return a, fmt.Errorf("%w (%w)", ErrSilent, err)
	})
	for i, m := range members {
		if errs[i] != nil {
			missing = append(missing, Absence{m, errs[i]})
		} else {
			answers = append(answers, Answer[A]{m, values[i]})
		}
	}
	return answers, missing
}

// Visit is like Gather for an exchange without a result.
func (p *Peers) Visit(ctx context.Context, members Members, o CallOptions, visit func(context.Context, Member) error) Missing {
	_, missing := Gather(ctx, p, members, o, func(ctx context.Context, m Member) (None, error) { return None{}, visit(ctx, m) })
	return missing
}

// Each calls ask for all nodes at the same time, and returns the results by their index. Unlike Gather it skips no
// node, so it can find out which ones answer, as before a failover.
func Each[N, A any](ctx context.Context, timeout time.Duration, nodes []N, ask func(context.Context, N) (A, error)) ([]A, []error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	answers, errs := make([]A, len(nodes)), make([]error, len(nodes))
	var asked sync.WaitGroup
	for i := range nodes {
		asked.Go(func() { answers[i], errs[i] = ask(ctx, nodes[i]) })
	}
	asked.Wait()
	return answers, errs
}
