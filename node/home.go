package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

// All publishes of a topic with a home go to the one node that leads it. The others refuse them, which is how it is found.
//
// A batch whose outcome is unknown is not sent again, because the first try might then be stored behind later publishes of its keys. The
// publisher gets the error. Only a topic with dedupe may repeat it, as the home leaves out the second copy.

// ErrIsHome refuses the drain of a node that is the home of some topics.
var ErrIsHome = errors.New("this node is the home of topics")

// publishAtHome stores a batch in the topic's home, after this node has answered it with reason. It waits for a leader up to publishTimeout.
func (n *Node) publishAtHome(t *queue.Topic, p *policy.Limits, batch []message.Message, reason error) error {
	deadline := time.Now().Add(publishTimeout)
	final := func(err error) bool {
		return err == nil || queue.Refused(err) || outcomeUnknown(err) && p.Dedupe.IsZero()
	}
	for pause := quorumPause; !final(reason); pause = min(2*pause, maxQuorumPause) {
		err := n.sendHome(transferBatch{topic: t.Name(), messages: batch, safety: p.Safety()}, p.Home, final)
		switch {
		case final(err):
			return err
		case time.Now().After(deadline) && !errors.Is(reason, queue.ErrAway) && n.isHome(p.Home):
			return reason
		case time.Now().After(deadline):
			return n.homeError(p.Home, err)
		}
		time.Sleep(pause)
		if reason = t.Put(batch); errors.Is(reason, queue.ErrExiting) {
			break
		}
	}
	return reason
}

// homeError tells a publisher why a home has not taken its messages. last is the most telling answer of another node.
func (n *Node) homeError(home policy.Home, last error) error {
	what := "journal " + home.ID
	if home.Replicas == 1 {
		what = "a node that has left the mesh"
		for _, d := range n.registry.Documents() {
			if d.Owner == home.ID {
				what = "node " + d.Node.Name
			}
		}
	}
	if errors.Is(last, errNoOtherNode) || errors.Is(last, queue.ErrAway) {
		return fmt.Errorf("%w: its home, %s, is not available", queue.ErrNoQuorum, what)
	}
	return fmt.Errorf("%w: its home, %s, is not available (%w)", queue.ErrNoQuorum, what, last)
}

// outcomeUnknown reports whether a batch may have been stored in spite of an error.
func outcomeUnknown(err error) bool { return errors.Is(err, queue.ErrNoQuorum) }

func (n *Node) isHome(h policy.Home) bool { return h.Replicas == 1 && h.ID == n.registry.ID() }

// sendHome offers a batch to the node that has last led a home, and then to the others, until the result is final.
func (n *Node) sendHome(b transferBatch, home policy.Home, final func(error) bool) error {
	failed := errNoOtherNode
	if n.publisher.streams == nil {
		return failed
	}
	encoded := b.encode()
	offer := func(owner string) bool {
		ctx, cancel := context.WithTimeout(context.Background(), targetTimeout)
		defer cancel()
		err := recognize(n.publisher.sendOnce(ctx, owner, encoded))
		if err == nil || queue.Refused(err) {
			n.leaders.Store(home, owner)
		} else {
			n.leaders.CompareAndDelete(home, owner)
		}
		if !errors.Is(err, queue.ErrAway) || errors.Is(failed, errNoOtherNode) { // it says less than any other error
			failed = err
		}
		return final(err)
	}
	last, known := n.leaders.Load(home)
	if known && offer(last.(string)) {
		return failed
	}
	able := n.nodesWith(policy.HomeSetting)
	for _, to := range n.publisher.answeringFirst(n.targets(b)) {
		if able[to.owner] && to.owner != last && (home.Replicas > 1 || to.owner == home.ID) && offer(to.owner) {
			break
		}
	}
	return failed
}

// withHome completes a change of a policy with the home that it needs. A preview founds no journal, and leaves a wish as it is.
func (n *Node) withHome(ctx context.Context, c policy.Change, preview bool) (policy.Change, error) {
	if c.Verb == policy.Delete {
		return c, nil
	}
	wish, replicas := n.Policies().HomeWish(c)
	if home := policy.ParseHome(wish); wish == "" || !home.IsZero() {
		if wish != "" && (home.Replicas != replicas || !slices.Contains(n.Policies().Homes(), home)) {
			return c, fmt.Errorf("%w: %s: this mesh has no home %s with replicas=%d; write home=auto, or the name of a node",
				policy.ErrInvalid, c.Pattern, wish, replicas)
		}
		return c.WithHome(wish), nil
	}
	docs := n.registry.Documents()
	i := slices.IndexFunc(docs, func(d registry.DocumentStatus) bool {
		return d.Alive && !d.Node.Draining && (d.Node.Name == wish || wish == policy.AutoHome && d.Owner == n.registry.ID())
	})
	if i < 0 && wish == policy.AutoHome {
		i = slices.IndexFunc(docs, func(d registry.DocumentStatus) bool { return d.Alive && !d.Node.Draining })
	}
	if i < 0 {
		return c, fmt.Errorf("%w: %s: home: %q must be auto, or the name of a node that is up and not draining", policy.ErrInvalid, c.Pattern, wish)
	}
	home := policy.Home{Replicas: replicas, ID: docs[i].Owner}
	if replicas > 1 {
		if preview {
			return c.WithHome(wish), nil
		}
		var err error
		if home.ID, err = n.o.OwnJournal(ctx, docs[i].Owner, replicas); err != nil {
			return c, fmt.Errorf("%w: node %s cannot found the home: %w", ErrNoQuorum, docs[i].Node.Name, err)
		}
	}
	return c.WithHome(home.String()), nil
}

// mayDrain refuses to drain a node that is a home: its messages would lose their order, and its topics every publish.
func (n *Node) mayDrain() error {
	var patterns []string
	for _, rule := range n.Policies() {
		if n.isHome(policy.ParseHome(rule.Policy[policy.HomeSetting])) {
			patterns = append(patterns, rule.Pattern)
		}
	}
	if patterns == nil {
		return nil
	}
	return fmt.Errorf("%w (%s): first give them replicas=3, or another node with home=NAME", ErrIsHome, strings.Join(patterns, ", "))
}
