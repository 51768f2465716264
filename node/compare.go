package node

import (
	"context"
	"encoding/binary"
	"errors"
	"time"

	"github.com/nsqmesh/nsqmesh/node/internal/peers"
)

// hashCall asks a member for the hash of its registry, 8 bytes big-endian.
var hashCall = peers.Call[peers.None, uint64]{Name: "registry-hash", Question: peers.Nothing, Answer: peers.Body(encodeHash, decodeHash)}

func encodeHash(hash uint64) []byte { return binary.BigEndian.AppendUint64(nil, hash) }

func decodeHash(b []byte) (uint64, error) {
	if len(b) != 8 {
		return 0, errors.New("answer is not a registry hash")
	}
	return binary.BigEndian.Uint64(b), nil
}

// RegistryHash fetches the hash of a member's registry, which is equal on members that are in sync.
func (n *Node) RegistryHash(ctx context.Context, id string) (uint64, error) {
	return hashCall.Ask(ctx, n.peers, id, peers.None{})
}

// AskEach calls ask for all nodes at the same time, and returns the results by their index. It is for packages that cannot import peers.
func AskEach[N, A any](ctx context.Context, timeout time.Duration, nodes []N, ask func(context.Context, N) (A, error)) ([]A, []error) {
	return peers.Each(ctx, timeout, nodes, ask)
}
