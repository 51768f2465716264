package transfer

import (
	"context"
	"net"
	"testing"
	"testing/synctest"

	"github.com/nsqmesh/nsqmesh/gossip"
	"github.com/nsqmesh/nsqmesh/node/internal/peers"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

// earlierRelease is a mesh in which every stream leads to a node that reads no parcels.
type earlierRelease struct {
	peers.Mesh
	broker *queue.Broker
}

func (earlierRelease) Members() []gossip.Member { return nil }

func (e earlierRelease) DialStream(context.Context, string, string) (net.Conn, error) {
	near, far := net.Pipe()
	go func() {
		for {
			frame, err := readFrame(far, maxFrame)
			if err != nil {
				return
			}
			_, err = decodeBatch(frame, e.broker.Clock())
			writeFrame(far, []byte(ResultOf(err).Text()))
		}
	}()
	return near, nil
}

func TestRememberedLeaderGoesBackToAnEarlierRelease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		broker := queue.New(queue.Options{})
		defer broker.Close()
		r := registry.New(registry.Options{ID: "00000000000000000000000000000001", Generation: 1}, nil)
		r.SetNode(registry.Node{Name: "leader"})
		r.SetNote(registry.AbilityNote, []byte(peers.ReadsBatch2+" "+peers.TellsFates))
		s := New(Options{Broker: broker, Registry: r, Peers: peers.New(earlierRelease{broker: broker}, r)})
		defer s.Close()
		leader := s.o.Peers.Members()[0]
		sh := &shipment{Batch: Batch{Topic: "t"}, kind: Forwarded, timeout: targetTimeout, home: policy.Home{Replicas: 3, ID: "j"}}

		if got := s.offer(t.Context(), sh, leader); got.Fate != TryAnother {
			t.Errorf("before the news: got the fate %d and %v, want TryAnother", got.Fate, got.Err)
		}
		r.SetNote(registry.AbilityNote, []byte(peers.ReadsBatch2))
		if got := s.offer(t.Context(), sh, leader); got.Fate != Stored {
			t.Errorf("after the news: got the fate %d and %v, want Stored", got.Fate, got.Err)
		}
	})
}
