package peers

import (
	"context"
	"errors"
	"time"
)

// ErrNoQuorum means that the mesh could not agree on a change now. The change is still possible on one node.
var ErrNoQuorum = errors.New("no quorum")

// Catalog replicates intents and policies by raft.
type Catalog interface {
	// Active reports whether the mesh has a catalog now. This can change in both directions while nodes run.
	Active() bool
	// Apply commits a command and returns when this node's registry has it. Its error is ErrNoQuorum.
	Apply(ctx context.Context, cmd []byte) ([]byte, error)
	// ReadBarrier returns when this node's registry has everything that was committed before the call. Its error is ErrNoQuorum.
	ReadBarrier(ctx context.Context) error
}

// ChangeOptions apply to each call of a create, a delete or a pause.
var ChangeOptions = CallOptions{Timeout: time.Second, SkipSuspects: true}
