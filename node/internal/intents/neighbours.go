package intents

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/node/internal/peers"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

// neighbours asks other nodes directly. The registry lags behind them by a moment, and a few steps must not act on old knowledge. Nobody
// waits long for a silent node: gossip reaches it later.
type neighbours struct {
	peers    *peers.Peers
	registry *registry.Registry
	log      *slog.Logger
}

var (
	// channelsCall asks for the channels of a topic, one name per line. The topic's first message on this node waits for it.
	channelsCall = peers.Call[string, string]{
		Name: "channels", Question: peers.Text, Answer: peers.Text, CallOptions: peers.CallOptions{Timeout: 250 * time.Millisecond, SkipSuspects: true},
	}
	// registerCall makes a node bring the registration of a topic up to date.
	registerCall = peers.Call[string, peers.None]{Name: "register", Question: peers.Text, Answer: peers.Nothing}
	// notifyCall is answered with nothing once the node has acted, or with a request for Registry.Answer.
	notifyCall = peers.Call[notification, string]{Name: "tell", Question: peers.Body(notification.encode, decodeNotification), Answer: peers.Text}
)

// changedQueue names a topic that has a new channel or, if channel is empty, a new delete or pause. Without a topic it is a change that
// needs no action.
type changedQueue struct{ topic, channel string }

// notification carries a changedQueue with the change behind it. Each field travels after its length; a later release may add more.
type notification struct {
	changedQueue

	// digest lists the versions of the registry's documents that the node needs before it acts.
	digest string

	// chunk is a part of those documents, for Registry.Merge. It may be empty.
	chunk string
}

func (t notification) encode() (b []byte) {
	for _, field := range []string{t.topic, t.channel, t.digest, t.chunk} {
		b = message.AppendText(b, field)
	}
	return b
}

func decodeNotification(b []byte) (notification, error) {
	r := message.Reader{Rest: b}
	about := changedQueue{topic: strings.Clone(r.Text()), channel: strings.Clone(r.Text())} // the names may outlive the call
	t := notification{changedQueue: about, digest: r.Text(), chunk: r.Text()}
	if r.Bad {
		return notification{}, errors.New("malformed notification")
	}
	return t, nil
}

// answerNeighbours registers the handlers by which other nodes ask for a topic's channels, have its registry entries
// refreshed, and announce a change. A change is applied only once this node has the registry data behind it.
func (in *Intents) answerNeighbours() {
	channelsCall.Handle(in.peers, func(_ context.Context, topic string) (string, error) {
		mustNotSpread := func(channel string) bool {
			return in.registry.Intents.IsProvisional(topic, channel) && !in.registry.Lookups.Known(topic, channel)
		}
		return strings.Join(slices.DeleteFunc(in.o.KnownChannels(topic), mustNotSpread), "\n"), nil
	})
	registerCall.Handle(in.peers, func(_ context.Context, topic string) (peers.None, error) {
		in.Local.Refresh(topic)
		return peers.None{}, nil
	})
	notifyCall.Handle(in.peers, func(ctx context.Context, t notification) (string, error) {
		if t.chunk != "" {
			if _, err := in.registry.Merge([]byte(t.chunk)); err != nil {
				return "", err
			}
		}
		if want := in.registry.Missing([]byte(t.digest)); want != nil {
			return string(want), nil
		}
		return "", in.applyNotified(ctx, t.changedQueue)
	})
}

// channels returns the channels of a topic that the linked nodes know at this moment, and the nodes that have answered.
func (nb neighbours) channels(topic string) (all []string, answered peers.Members) {
	answers, missing := channelsCall.AskAll(context.Background(), nb.peers, nb.peers.Near(), topic)
	if missing != nil {
		nb.log.Debug("failed to query node for channels", "topic", topic, "err", missing.Err())
	}
	for _, a := range answers {
		all = append(all, strings.Fields(a.Value)...)
		answered = append(answered, a.From)
	}
	return all, answered
}

// catchUp makes members register the current state of a topic, if one is named, and then pulls their registries. It
// returns those that did not answer.
func (nb neighbours) catchUp(members peers.Members, topic string) peers.Missing {
	return nb.peers.Visit(context.Background(), members, peers.ChangeOptions, func(ctx context.Context, m peers.Member) error {
		if _, err := registerCall.Ask(ctx, nb.peers, m.ID, topic); err != nil {
			return err
		}
		return nb.peers.CatchUp(ctx, m.ID)
	})
}

// notify gives some members a change of this node's registry, and returns when they have acted on it. It returns the
// members that did not answer.
func (nb neighbours) notify(members peers.Members, about changedQueue) peers.Missing {
	digest, latest := nb.registry.News(about.topic, about.channel)
	t := notification{about, string(digest), string(latest)}
	missing := nb.peers.Visit(context.Background(), members, peers.ChangeOptions, func(ctx context.Context, m peers.Member) error {
		return nb.notifyOne(ctx, m.ID, t)
	})
	if missing != nil {
		nb.log.Debug("failed to tell a node of a change", "topic", about.topic, "channel", about.channel, "err", missing.Err())
	}
	return missing
}

// notifyOne announces a change to one node. While the node answers that it lacks registry data, it sends that too.
func (nb neighbours) notifyOne(ctx context.Context, id string, t notification) error {
	var chunks [][]byte
	for {
		want, err := notifyCall.Ask(ctx, nb.peers, id, t)
		if err != nil || want == "" {
			return err
		}
		if len(chunks) == 0 {
			chunks = nb.registry.Answer([]byte(want))
		}
		if len(chunks) == 0 {
			return errors.New("it asks for a document that is gone")
		}
		t.chunk, chunks = string(chunks[0]), chunks[1:]
	}
}
