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

// homeward is a batch on its way to a home.
type homeward struct {
	transferBatch
	home      policy.Home
	sender    *sender
	mayRepeat bool
	storeHere func() error
}

// errNewHome ends the search for a home that the policy no longer names. The sender of the batch starts over.
var errNewHome = errors.New("the topic's home has changed")

// homeOf returns the home that a policy names. p may be nil.
func homeOf(p *policy.Limits) policy.Home {
	if p == nil {
		return policy.Home{}
	}
	return p.Home
}

// publishAtHome stores a client's batch in the topic's home, after this node has answered it with reason.
func (n *Node) publishAtHome(t *queue.Topic, p *policy.Limits, batch []message.Message, reason error) error {
	return n.storeAtHome(t, homeward{
		transferBatch: transferBatch{topic: t.Name(), messages: batch, safety: p.Safety()},
		home:          p.Home, sender: n.publisher, mayRepeat: !p.Dedupe.IsZero(), storeHere: func() error { return t.Put(batch) },
	}, reason)
}

// republishAtHome stores moved messages in the topic's home. They travel like those of a drain, which dedupe does not leave out.
func (n *Node) republishAtHome(t *queue.Topic, p *policy.Limits, a queue.Again) error {
	h := homeward{
		transferBatch: transferBatch{topic: a.Topic, channel: a.Channel, messages: a.Messages, safety: p.Safety()},
		home:          p.Home, sender: newSender(n.o.Streams, transferPurpose),
		storeHere: func() error {
			if t.Away() {
				return queue.ErrAway
			}
			return n.broker.Republish(a)
		},
	}
	defer h.sender.close()
	n.broker.Number(a.Messages)
	return n.storeAtHome(t, h, h.storeHere())
}

// final reports whether a result must go to whoever has sent the batch.
func (h *homeward) final(err error) bool {
	outcomeUnknown := errors.Is(err, queue.ErrNoQuorum)
	return err == nil || queue.Refused(err) || outcomeUnknown && !h.mayRepeat
}

// storeAtHome looks for the leader of a home, for up to publishTimeout. here is this node's last answer.
func (n *Node) storeAtHome(t *queue.Topic, h homeward, here error) error {
	deadline := time.Now().Add(publishTimeout)
	for pause := quorumPause; !h.final(here) && !errors.Is(here, queue.ErrExiting); pause = min(2*pause, maxQuorumPause) {
		if homeOf(t.Policy()) != h.home {
			return errNewHome
		}
		if n.isHome(h.home) {
			break
		}
		switch err := n.sendHome(&h); {
		case h.final(err):
			return err
		case time.Now().After(deadline):
			return n.homeError(h.home, err)
		}
		time.Sleep(pause)
		here = h.storeHere()
	}
	return here
}

// homeError tells a publisher why a home has not taken its messages. last is the most telling answer of another node.
func (n *Node) homeError(home policy.Home, last error) error {
	what := "journal " + home.ID
	if home.Replicas == 1 {
		what = "a node that has left the mesh"
		if m, known := n.peers.Members().Find(home.ID); known {
			what = "node " + m.Name
		}
	}
	if errors.Is(last, errNoOtherNode) || errors.Is(last, queue.ErrAway) {
		return fmt.Errorf("%w: its home, %s, is not available", queue.ErrNoQuorum, what)
	}
	return fmt.Errorf("%w: its home, %s, is not available (%w)", queue.ErrNoQuorum, what, last)
}

func (n *Node) isHome(h policy.Home) bool { return h.Replicas == 1 && h.ID == n.registry.ID() }

// leadsHome is like isHome, and also true for a journal that this node leads now.
func (n *Node) leadsHome(h policy.Home) bool {
	return n.isHome(h) || h.Replicas > 1 && n.o.Queues.Journals.Leads(h.ID)
}

// sendHome offers a batch to the node that has last led a home, and then to the others, until the result is final.
func (n *Node) sendHome(h *homeward) error {
	failed, home := errNoOtherNode, h.home
	if h.sender.streams == nil {
		return failed
	}
	encoded := h.encode()
	offer := func(owner string) bool {
		ctx, cancel := context.WithTimeout(context.Background(), targetTimeout)
		defer cancel()
		err := n.sendChannels(ctx, owner, h.topic)
		if err == nil {
			err = recognize(h.sender.sendOnce(ctx, owner, encoded))
		}
		if err == nil || queue.Refused(err) {
			n.leaders.Store(home, owner)
		} else {
			n.leaders.CompareAndDelete(home, owner)
		}
		if !errors.Is(err, queue.ErrAway) || errors.Is(failed, errNoOtherNode) { // it says less than any other error
			failed = err
		}
		return h.final(err)
	}
	last, known := n.leaders.Load(home)
	if known && offer(last.(string)) {
		return failed
	}
	for _, to := range n.publisher.answeringFirst(n.mayLead(home, h.transferBatch)) {
		if to.owner != last && offer(to.owner) {
			break
		}
	}
	return failed
}

// mayLead returns those targets of a batch that may lead a home.
func (n *Node) mayLead(home policy.Home, b transferBatch) []target {
	able := n.nodesWith(policy.HomeSetting)
	return slices.DeleteFunc(n.targets(b), func(to target) bool { return !able[to.owner] || home.Replicas == 1 && to.owner != home.ID })
}

// sendChannels makes another node create the lasting channels of a topic that it is not known to have, by an empty batch for each. An OK
// promises that the message is in every channel of the node that has answered.
func (n *Node) sendChannels(ctx context.Context, owner, topic string) error {
	var channels []string
	if t := n.broker.FindTopic(topic); t != nil {
		for _, c := range t.Channels() {
			if !c.Ephemeral() {
				channels = append(channels, c.Name())
			}
		}
	}
	for _, channel := range n.registry.Lacks(owner, topic, channels) {
		if err := n.publisher.send(ctx, owner, transferBatch{topic: topic, channel: channel}.encode()); err != nil {
			return fmt.Errorf("create channel %s: %w", channel, err)
		}
	}
	return nil
}

// withHome completes a change of a policy with the home that it needs. A preview founds no journal, and leaves a wish as it is.
func (n *Node) withHome(ctx context.Context, c policy.Change, preview bool) (policy.Change, error) {
	if c.Verb == policy.Delete {
		return c, nil
	}
	wish, replicas := n.Policies().HomeWish(c)
	if wish == policy.NoHome {
		return c, nil
	}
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
