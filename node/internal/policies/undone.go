package policies

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

// No lock spans a split, so each side may store a version of one policy, and the later replaces the earlier. The node that
// has made the earlier then repeats those of its settings that the later one has neither built on nor changed since. That
// is an ordinary change, so it is checked, and nodes of release 1.2 follow it.

// repeatPause is the time between two tries to repeat a change.
const repeatPause = 5 * time.Second

// history says which changes a version of a policy has built on. It is the text of a registry.Edit.
type history struct {
	// Since is the logical time of a delete or of a version without a history. All earlier changes
	// count as replaced.
	Since uint64 `json:"since,omitempty"`

	// Changes has the last change of each setting from then on.
	Changes map[string]settingChange `json:"changes,omitempty"`
}

// settingChange holds a logical time, and the value that a setting got then, which is empty if it was unset.
type settingChange struct {
	At    uint64 `json:"at"`
	Value string `json:"value,omitempty"`
}

func historyOf(e registry.Edit) history {
	var h history
	if json.Unmarshal([]byte(e.Text), &h) != nil {
		return history{Since: e.Stamp.Counter}
	}
	return h
}

// encodeWith returns the text of the history that follows from a change at a logical time.
func (h history) encodeWith(c policy.Change, report api.PolicyChange, now uint64) string {
	next := history{Since: h.Since, Changes: map[string]settingChange{}}
	if c.Verb == policy.Delete {
		next.Since = now
	} else {
		maps.Copy(next.Changes, h.Changes)
	}
	named := slices.AppendSeq(slices.Clone(c.Unset), maps.Keys(c.Set))
	for _, settings := range []policy.Policy{report.Before, report.After} {
		for name := range settings {
			if report.Before[name] != report.After[name] {
				named = append(named, name)
			}
		}
	}
	for _, name := range named {
		next.Changes[name] = settingChange{now, report.After[name]}
	}
	text, _ := json.Marshal(next) // strings and numbers cannot fail
	return string(text)
}

// undone returns a change with those of this node's settings that the latest version of a policy has undone without knowing
// of them. If there are none, it drops this node's edit, unless that may still be needed. pc.mu is held.
func (pc *Changer) undone(pattern string) (c policy.Change, found bool) {
	own, latest := pc.o.Registry.Policies.Edits(pattern)
	if own.Text != "" && own.Stamp == latest.Stamp {
		pc.dropEditOfRemoval(pattern)
	}
	if own.Text == "" || latest.Text == "" || !own.Stamp.Less(latest.Stamp) {
		return c, false
	}
	pc.policies.Apply()
	c = policy.Change{Verb: policy.Merge, Pattern: pattern, Set: policy.Policy{}}
	theirs, inForce := historyOf(latest), pc.policies.now.Load().Of(pattern)
	for name, mine := range historyOf(own).Changes {
		switch {
		case mine.At <= max(theirs.Since, theirs.Changes[name].At), mine.Value == inForce[name]:
		case mine.Value == "":
			c.Unset = append(c.Unset, name)
		default:
			c.Set[name] = mine.Value
		}
	}
	if found = len(c.Set)+len(c.Unset) > 0; !found {
		pc.o.Registry.Policies.DropEdit(pattern)
	}
	return c, found
}

// dropEditOfRemoval drops this node's edit of a removed policy once all members have the removal, or such edits would pile up.
func (pc *Changer) dropEditOfRemoval(pattern string) {
	var members []string
	for _, m := range pc.peers.Members() {
		members = append(members, m.ID)
	}
	if pc.o.Registry.Policies.IsRemovedOn(pattern, members) {
		pc.o.Registry.Policies.DropEdit(pattern)
	}
}

// storeUndone stores the undone settings of a pattern again, or gives them up if they conflict with the later ones. pc.mu and
// the pattern's lock are held.
func (pc *Changer) storeUndone(ctx context.Context, pattern string) error {
	c, found := pc.undone(pattern)
	if !found {
		return nil
	}
	_, base := pc.o.Registry.Policies.Edits(pattern)
	report, err := pc.judge(ctx, c, repeating)
	if err == nil {
		err = pc.store(ctx, c, base, report)
	}
	if errors.Is(err, policy.ErrInvalid) {
		pc.o.Log.Warn("policy change was undone by a conflicting one from across a split", "pattern", pattern, "change", string(c.Body()), "err", err)
		pc.o.Registry.Policies.DropEdit(pattern)
		return nil
	}
	return err
}

// Run repeats the changes of this node that others have undone without knowing of them, until ctx is done.
func (pc *Changer) Run(ctx context.Context) {
	if !pc.o.Broker.SyncedBefore(ctx.Done()) {
		return
	}
	var failed []string
	for {
		patterns := append(failed, pc.o.Registry.Policies.OvertakenEdits()...)
		failed = slices.DeleteFunc(patterns, func(pattern string) bool { return pc.repeat(ctx, pattern) == nil })
		if len(failed) > 0 && sleep.For(ctx, repeatPause) {
			continue
		}
		if !sleep.Until(ctx, pc.o.Registry.Policies.Overtakes()) {
			return
		}
	}
}

// repeat is storeUndone with its locks.
func (pc *Changer) repeat(ctx context.Context, pattern string) error {
	if err := pc.mu.LockContext(ctx); err != nil {
		return err
	}
	defer pc.mu.Unlock()
	if _, found := pc.undone(pattern); !found {
		return nil
	}
	unlock, err := pc.locks.lock(ctx, pattern)
	if err != nil {
		return err
	}
	defer unlock()
	return pc.storeUndone(ctx, pattern)
}
