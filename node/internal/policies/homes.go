package policies

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/node/internal/peers"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/replicas"
)

// resolveHome validates the home setting of a change, and replaces a node's name in it by the id of that node or, with
// replicas, of its journal. The node creates that journal if necessary. A preview must create none, so it keeps the
// name then.
func (pc *Changer) resolveHome(ctx context.Context, rules policy.Rules, c policy.Change, why purpose) (policy.Change, error) {
	if c.Verb == policy.Delete {
		return c, nil
	}
	requested, replicas := rules.OpenWish(c) // the value of home after the change
	switch requested {
	case "":
		return c.WithHome(""), nil
	case policy.AutoHome:
		if pc.leavesHomeToFiles(rules, c) {
			requested = ""
		}
		return c.WithHome(requested), nil
	case policy.NoHome:
		return c, nil
	}
	if home := policy.ParseHome(requested); !home.IsZero() { // an id already, and not a node's name
		isNamed := slices.Contains(rules.Homes(), home) || slices.Contains(pc.policies.Rules().Homes(), home)
		if home.Replicas != replicas || (!isNamed && why != repeating) {
			return c, fmt.Errorf("%w: %s: this mesh has no home %s with replicas=%d; write home=auto, or the name of a node",
				policy.ErrInvalid, c.Pattern, requested, replicas)
		}
		return c.WithHome(requested), nil
	}
	candidates := pc.peers.Members().Where(func(m peers.Member) bool { return m.Alive && !m.Remembered && !m.Draining })
	i := slices.IndexFunc(candidates, func(m peers.Member) bool { return m.Name == requested })
	if i < 0 {
		return c, fmt.Errorf("%w: %s: home: %q must be auto, or the name of a node that is up and not draining", policy.ErrInvalid, c.Pattern, requested)
	}
	if candidates[i].Sidecar {
		return c, fmt.Errorf("%w: %s: home: %s is a sidecar; name a permanent node, or write home=auto",
			policy.ErrInvalid, c.Pattern, requested)
	}
	home := policy.Home{Replicas: replicas, ID: candidates[i].ID}
	if replicas > 1 {
		if why == previewing {
			return c.WithHome(requested), nil
		}
		err := retryWhileForming(ctx, func() (err error) {
			home.ID, err = pc.o.OwnJournal(ctx, candidates[i].ID, replicas)
			return err
		})
		if err != nil {
			return c, fmt.Errorf("%w: node %s cannot found the home: %w", peers.ErrNoQuorum, candidates[i].Name, err)
		}
	}
	return c.WithHome(home.String()), nil
}

// leavesHomeToFiles reports whether home=auto need not be stored, because the node that config files name is up. A stored
// setting would hide that name, and also every later edit of it.
func (pc *Changer) leavesHomeToFiles(rules policy.Rules, c policy.Change) bool {
	node := rules.NodeInFiles(c)
	if node == "" || rules.Of(c.Pattern)[policy.HomeSetting] == policy.AutoHome {
		return false
	}
	return slices.ContainsFunc(pc.peers.Members(), func(m peers.Member) bool { return m.Name == node && m.Alive && !m.Remembered })
}

// retryWhileForming repeats a call for up to 5 seconds while it fails because a new journal does not have its voters
// yet.
func retryWhileForming(ctx context.Context, call func() error) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	for {
		if err := call(); !errors.Is(err, replicas.ErrForming) || !sleep.For(ctx, 50*time.Millisecond) {
			return err
		}
	}
}

// givesUpHomes reports whether a change asks for new homes in the place of those that are down.
func givesUpHomes(c policy.Change) bool { return c.Set[policy.HomeSetting] == policy.AutoHome }

// explainHomes adds to a report what a change does to homes that are down: it gives them up, or their handover has to
// wait.
func (pc *Changer) explainHomes(c policy.Change, changed policy.Rules, report *api.PolicyChange) {
	if givesUpHomes(c) {
		report.Ends = append(report.Ends, givenUpWarnings(pc.homes.Down(c.Pattern), changed)...)
		if node := changed.NodeInFiles(c); node != "" && changed.Of(c.Pattern)[policy.HomeSetting] != "" {
			report.Notes = append(report.Notes, fmt.Sprintf("this overrides home=%s of the config files, also after you edit them; "+
				"to end that, unset home in this policy", node))
		}
		return
	}
	now, next := pc.policies.now.Load().ForPattern(c.Pattern), changed.ForPattern(c.Pattern)
	if !now.Homed() || !next.Homed() || (next.Home == now.Home && next.Safety() == now.Safety()) {
		return
	}
	if down := pc.homes.Down(c.Pattern); len(down) > 0 {
		report.Notes = append(report.Notes, SomeOf(down)+": the home is down, and is handed over when it returns; if it is gone for good, set home=auto")
	}
}

// givenUpWarnings says what some topics lose with their homes. That depends on the policy of each, and not on the
// change's own, whose pattern may be a wider one that needs no home.
func givenUpWarnings(down []string, rules policy.Rules) (all []string) {
	topicsByLoss := map[string][]string{}
	for _, topic := range down {
		l := rules.For(topic)
		if !l.Homed() {
			continue
		}
		lost := "new messages may overtake the stored ones of their key, and dedupe may forget the ids that it has seen"
		if !l.Replace.IsZero() {
			lost = "its stored jobs cannot be rescheduled or cancelled until they are back, and may then run beside their replacements"
		}
		if !l.Unique.IsZero() {
			lost = "its stored jobs cannot be cancelled until they are back, and may then run beside new ones with their ids"
			if !l.Key.IsZero() {
				lost += "; new messages may overtake the stored ones of their key"
			}
		}
		if l.Schedule != "" {
			lost += "; the latest tick may come again"
		}
		topicsByLoss[lost] = append(topicsByLoss[lost], topic)
	}
	for lost, topics := range topicsByLoss {
		all = append(all, fmt.Sprintf("%s: the home is down and is given up, so %s", SomeOf(topics), lost))
	}
	slices.Sort(all)
	return all
}

// giveUpHomes gives new homes to the matching topics whose homes are down, if a change sets home=auto.
func (pc *Changer) giveUpHomes(ctx context.Context, c policy.Change) error {
	if !givesUpHomes(c) {
		return nil
	}
	for _, topic := range pc.homes.Down(c.Pattern) {
		if err := retryWhileForming(ctx, func() error { return pc.homes.GiveUp(ctx, topic) }); err != nil {
			return fmt.Errorf("%w: topic %s has no new home: %w", peers.ErrNoQuorum, topic, err)
		}
	}
	return nil
}
