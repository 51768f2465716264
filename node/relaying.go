package node

import (
	"cmp"
	"context"
	"net"
	"slices"

	"github.com/nsqmesh/nsqmesh/gossip"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/node/internal/dirty"
	"github.com/nsqmesh/nsqmesh/node/internal/relay"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

// RelayOptions says where a node that relays is, so that near nodes come first.
type RelayOptions struct{ Region, Zone string }

// relaying joins package relay to a node's registry, policies and mesh.
type relaying struct {
	RelayOptions
	registry *registry.Registry
	relay    *relay.Relay

	// changed wakes the relay, which then calls changes. Signals may coalesce.
	changed chan struct{}

	// policies collects the topics whose policies have changed since the last call of changes.
	policies *dirty.Topics

	// revision is that of the registry's view at the last call of changes, which alone uses it.
	revision uint64
}

func (n *Node) newRelaying() *relaying {
	o := &n.o
	rl := &relaying{RelayOptions: *o.Relay, registry: o.Registry, changed: make(chan struct{}, 1), policies: n.policies.Watch()}
	rl.relay = relay.New(relay.Options{
		Node: o.Registry.ID(), Board: relayBoard{o.Registry},
		Broker: n.broker, Owners: rl.otherNodesWith, Peers: rl.distances, Changed: rl.changed, Changes: rl.changes,
		Forgotten: func(node string) bool { return !o.Registry.HasDocument(node) },
		Channel:   n.RelayedChannel,
		Allowed:   func(topic string) bool { return !n.policies.For(topic).NoRelay },
		Dial: func(ctx context.Context, node string) (net.Conn, error) {
			return o.Mesh.DialStream(ctx, node, relay.Purpose)
		},
		Listen: o.Mesh.StreamListener(relay.Purpose), Peer: func(c net.Conn) string { return c.(*gossip.Stream).Peer },
		MaxMsgSize: o.MaxMsgSize, Log: o.Log,
	})
	return rl
}

// RunRelay relays waiting messages between this node and others, in both directions, until ctx is done.
func (n *Node) RunRelay(ctx context.Context) error {
	if n.relaying == nil {
		return nil
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go n.relaying.signalChanges(ctx)
	return n.relaying.relay.Run(ctx)
}

// signalChanges wakes the relay after each change of the registry or the policies, until ctx is done.
func (rl *relaying) signalChanges(ctx context.Context) {
	for {
		view := rl.registry.Lookups.View()
		sleep.Signal(rl.changed) // after taking the view, so that no change between the two is missed
		select {
		case <-ctx.Done():
			return
		case <-view.Changed():
		case <-rl.policies.C():
		}
	}
}

// changes tells the relay which topics, policies and nodes have changed since the last call.
func (rl *relaying) changes() relay.Changes {
	c := rl.registry.Lookups.Since(rl.revision)
	rl.revision = c.View.Revision()
	return relay.Changes{Topics: c.Topics, Policies: rl.policies.Take(), Peers: c.Nodes, All: c.All}
}

// otherNodesWith returns the ids of the other live nodes that have a topic and are not tombstoned
// for it.
func (rl *relaying) otherNodesWith(topic string) []string {
	t := rl.registry.Lookups.View().Topic(topic)
	if t == nil {
		return nil
	}
	return slices.DeleteFunc(t.Nodes(), func(id string) bool { return id == rl.registry.ID() })
}

// distances returns the distance of each live node that relays: 0 in this zone, 1 in this region, 2 elsewhere.
func (rl *relaying) distances() map[string]int {
	all := map[string]int{}
	for _, d := range rl.registry.Documents() {
		switch {
		case !d.Alive || !d.Node.Relays:
		case rl.Region != d.Node.Region:
			all[d.Owner] = 2
		case rl.Zone != d.Node.Zone:
			all[d.Owner] = 1
		default:
			all[d.Owner] = 0
		}
	}
	return all
}

// addCounters adds to the statistics of each channel how many messages the relay has received from
// and sent to each other node.
func (rl *relaying) addCounters(all []api.Topic) {
	relayed := rl.relay.Stats()
	if len(relayed) == 0 {
		return
	}
	names := map[string]string{}
	for _, d := range rl.registry.Documents() {
		names[d.Owner] = d.Node.Name
	}
	type key struct{ topic, channel string }
	byChannel := map[key][]api.Relayed{}
	for _, t := range relayed {
		k := key{t.Topic, t.Channel}
		byChannel[k] = append(byChannel[k], api.Relayed{Node: cmp.Or(names[t.Node], t.Node), Received: int64(t.Received), Sent: int64(t.Sent)})
	}
	for i := range all {
		for j := range all[i].Channels {
			all[i].Channels[j].Relayed = byChannel[key{all[i].Name, all[i].Channels[j].Name}]
		}
	}
}

// relayBoard keeps the notes of relays in the nodes' documents.
type relayBoard struct{ registry *registry.Registry }

func (b relayBoard) Announce(text string) { b.registry.SetNote(registry.RelayNote, []byte(text)) }
func (b relayBoard) Version() uint64      { return b.registry.NoteVersion(registry.RelayNote) }

// Notes returns what each node announces about its channels for the relay, by node id.
func (b relayBoard) Notes() map[string]relay.Note {
	all := map[string]relay.Note{}
	for _, n := range b.registry.Notes(registry.RelayNote) {
		all[n.Owner] = relay.Note{Text: n.Text, Region: n.Node.Region, Zone: n.Node.Zone}
	}
	return all
}
