package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/gossip"
)

// The registry lags behind the other nodes by a moment. These calls are for the few steps that must not act on old knowledge.
const (
	callChannels = "channels"      // request: a topic; response: one channel name per line
	callRegister = "register"      // request: a topic, whose registration the node brings up to date
	callAdopt    = "adopt-channel" // request: a topic and a new channel of it, with a space between them
	callObey     = "obey-intents"  // request: a topic, for which the caller has a new intent
)

// The other nodes may be down, so nobody waits long for them.
const (
	channelsTimeout = 250 * time.Millisecond // for the first message of a topic on this node
	changeTimeout   = time.Second            // for a create, a delete or a pause
)

// answerNeighbours answers the calls of neighbours on other nodes.
func (s *Server) answerNeighbours() {
	if s.mesh == nil {
		return
	}
	s.mesh.Handle(callChannels, func(_ context.Context, _ string, topic []byte) ([]byte, error) {
		return []byte(strings.Join(s.node.KnownChannels(string(topic)), "\n")), nil
	})
	s.mesh.Handle(callRegister, func(_ context.Context, _ string, topic []byte) ([]byte, error) {
		s.node.Register(string(topic))
		return nil, nil
	})
	s.handleNews(callAdopt, func(ctx context.Context, names string) error {
		topic, channel, _ := strings.Cut(names, " ")
		s.node.Adopt(ctx, topic, channel)
		return nil
	})
	s.handleNews(callObey, s.node.Obey)
}

// handleNews answers a call of neighbours.announce: it fetches what is new in the caller's registry, and then acts on it.
func (s *Server) handleNews(call string, act func(ctx context.Context, request string) error) {
	s.mesh.Handle(call, func(ctx context.Context, from string, request []byte) ([]byte, error) {
		if err := s.mesh.CatchUp(ctx, from); err != nil {
			return nil, err
		}
		return nil, act(ctx, string(request))
	})
}

// neighbours implements node.Neighbours.
type neighbours struct {
	*Server
	unanswered sync.Map // by id: when a node was asked that then did not answer within changeTimeout
}

func (n *neighbours) Channels(topic string) (all []string) {
	var mu sync.Mutex
	err := n.askAll(channelsTimeout, func(ctx context.Context, id string) error {
		answer, err := n.mesh.Call(ctx, id, callChannels, []byte(topic))
		mu.Lock()
		defer mu.Unlock()
		all = append(all, strings.Fields(string(answer))...)
		return err
	})
	if err != nil {
		n.log.Debug("failed to query node for channels", "topic", topic, "err", err)
	}
	return all
}

func (n *neighbours) CatchUp(topic string) error {
	return n.askAll(changeTimeout, func(ctx context.Context, id string) error {
		_, err := n.mesh.Call(ctx, id, callRegister, []byte(topic))
		if err != nil && !errors.Is(err, gossip.ErrNoHandler) { // an earlier release registers a topic a moment after it has created it
			return err
		}
		return n.mesh.CatchUp(ctx, id)
	})
}

func (n *neighbours) Spread(topic, channel string) { n.announce(callAdopt, topic+" "+channel) }

func (n *neighbours) Tell(topic string) { n.announce(callObey, topic) }

// announce makes the other live nodes act on a change in this node's registry now. Gossip brings it to those that do not answer.
func (n *neighbours) announce(call, request string) {
	err := n.askAll(changeTimeout, func(ctx context.Context, id string) error {
		_, err := n.mesh.Call(ctx, id, call, []byte(request))
		return err
	})
	if err != nil {
		n.log.Debug("failed to announce a change to a node", "call", call, "request", request, "err", err)
	}
}

// askAll calls ask for all other live nodes at the same time, and returns one of its errors.
func (n *neighbours) askAll(timeout time.Duration, ask func(ctx context.Context, id string) error) error {
	if n.mesh == nil {
		return nil
	}
	began := time.Now()
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	members := n.mesh.Members()
	errs := make([]error, len(members))
	var asked sync.WaitGroup
	for i, m := range members {
		switch {
		case m.Self:
		case m.Status == gossip.Alive && !n.hangs(m.ID):
			asked.Go(func() {
				err := ask(ctx, m.ID)
				if err == nil {
					return
				}
				errs[i] = fmt.Errorf("node %s did not answer (%w)", m.Name, err)
				if time.Since(began) >= changeTimeout {
					n.unanswered.Store(m.ID, began)
				}
			})
		case m.Status.Alive():
			errs[i] = fmt.Errorf("node %s is silent", m.Name)
		}
	}
	asked.Wait()
	return cmp.Or(errs...)
}

// hangs reports whether a node has used up its time for an earlier call, and has sent nothing since. It counts as alive for some seconds
// more, in which each step of each change would wait for it again.
func (n *neighbours) hangs(id string) bool {
	asked, found := n.unanswered.Load(id)
	return found && n.mesh.SilentSince(id, asked.(time.Time))
}
