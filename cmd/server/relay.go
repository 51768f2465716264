package server

import (
	"cmp"
	"context"
	"net"
	"slices"

	"github.com/nsqmesh/nsqmesh/gossip"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/queue"
	"github.com/nsqmesh/nsqmesh/node/registry"
	"github.com/nsqmesh/nsqmesh/node/relay"
)

// startRelay starts relaying waiting messages between this node and others, in both directions.
func (s *Server) startRelay() error {
	if s.mesh == nil || !s.opts.Relay {
		return nil
	}
	changed := make(chan struct{}, 1)
	r := relay.New(relay.Options{
		Node: s.id, Board: relayBoard{s.registry},
		Broker: s.broker.Broker, Owners: s.ownersOf, Peers: s.relayDistances, Changed: changed,
		Channel: s.node.RelayedChannel,
		Allowed: func(topic string) bool { return !s.node.Policies().For(topic).NoRelay },
		Harms:   s.node.DropsFor,
		Dial: func(ctx context.Context, node string) (net.Conn, error) {
			return s.mesh.DialStream(ctx, node, relay.Purpose)
		},
		Listen: s.mesh.StreamListener(relay.Purpose), Peer: func(c net.Conn) string { return c.(*gossip.Stream).Peer },
		MaxMsgSize: s.opts.MaxMsgSize, Log: s.log,
	})
	s.relay.Store(r)
	s.life.run("relay", r.Run)
	policies := s.node.PolicyChanges()
	s.life.run("relay changes", func(ctx context.Context) error {
		for {
			view := s.registry.View()
			notify(changed) // for this view; the next one may be there already
			select {
			case <-ctx.Done():
				return nil
			case <-view.Changed():
			case <-policies:
			}
		}
	})
	return nil
}

// ownersOf returns the other nodes that have a topic.
func (s *Server) ownersOf(topic string) []string {
	t := s.registry.View().Topic(topic)
	if t == nil {
		return nil
	}
	return slices.DeleteFunc(t.Nodes(), func(id string) bool { return id == s.id })
}

// relayDistances returns the distance of each live node that relays: 0 in this zone, 1 in this region, 2 elsewhere.
func (s *Server) relayDistances() map[string]int {
	all := map[string]int{}
	for _, d := range s.registry.Documents() {
		switch o := s.opts; {
		case !d.Alive || !d.Node.Relays:
		case o.TopologyRegion != d.Node.Region:
			all[d.Owner] = 2
		case o.TopologyZone != d.Node.Zone:
			all[d.Owner] = 1
		default:
			all[d.Owner] = 0
		}
	}
	return all
}

// relayBoard keeps the notes of relays in the nodes' documents.
type relayBoard struct{ registry *registry.Registry }

func (b relayBoard) Announce(text string) { b.registry.SetNote(registry.RelayNote, []byte(text)) }
func (b relayBoard) Version() uint64      { return b.registry.Hash() }

func (b relayBoard) Notes() map[string]relay.Note {
	all := map[string]relay.Note{}
	for _, n := range b.registry.Notes(registry.RelayNote) {
		all[n.Owner] = relay.Note{Text: n.Text, Region: n.Node.Region, Zone: n.Node.Zone}
	}
	return all
}

// relayedQueues wraps the broker to add relay counters to its statistics.
type relayedQueues struct {
	*queue.Broker
	server *Server
}

// Stats returns the broker's statistics with Relayed set for each channel.
func (q relayedQueues) Stats(topic, channel string) []api.Topic {
	all := q.Broker.Stats(topic, channel)
	r := q.server.relay.Load()
	if r == nil {
		return all
	}
	relayed := r.Stats()
	if len(relayed) == 0 {
		return all
	}
	names := map[string]string{}
	for _, d := range q.server.registry.Documents() {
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
	return all
}
