package move

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/node/internal/peers"
)

// A copy that does not fit would fill a disk, stop its topics, be dropped and begin again. So each disk reserves the
// space first. It keeps count, because a new policy makes all nodes move their logs at the same moment.

var errNoRoom = errors.New("no room for a copy of the stored messages")

var reserveCall = peers.Call[request, grant]{
	Name: "move-room", Question: peers.JSON[request](1 << 10), Answer: peers.JSON[grant](1 << 10),
	CallOptions: peers.CallOptions{Timeout: 2 * time.Second},
}

// request sets the disk space that is reserved for a move. Zero bytes cancel the reservation.
type request struct {
	// Move is the id of the move.
	Move string `json:"move"`

	Bytes int64 `json:"bytes"`
}

// grant is a node's answer to a request for disk space.
type grant struct {
	// Free is the node's free bytes beyond its reserve, without regard to reservations.
	Free int64 `json:"free"`

	Granted bool `json:"granted"`
}

// reservation is the disk space that this node keeps free for one move.
type reservation struct {
	bytes int64

	// until is when the reservation lapses, in case the source has died without cancelling it.
	until time.Time
}

// reservations holds the disk space that this node has promised to incoming copies.
type reservations struct {
	space  func() (free, reserve int64)
	mu     sync.Mutex
	byMove map[string]reservation
}

// answer reserves disk space for a move, if enough is left beside the disk's reserve and the other reservations.
func (p *reservations) answer(_ context.Context, r request) (grant, error) {
	const maxTimePerByte = 100 * time.Nanosecond // 10 MB/s
	free, reserve := p.space()
	p.mu.Lock()
	defer p.mu.Unlock()
	maps.DeleteFunc(p.byMove, func(id string, other reservation) bool { return id == r.Move || time.Now().After(other.until) })
	left := free - reserve - r.Bytes
	for _, other := range p.byMove {
		left -= other.bytes
	}
	if left >= 0 && r.Bytes > 0 {
		p.byMove[r.Move] = reservation{r.Bytes, time.Now().Add(stepTimeout + time.Duration(r.Bytes)*maxTimePerByte)}
	}
	return grant{Free: max(free-reserve, 0), Granted: left >= 0}, nil
}

// checkGrants returns an error if the target, or at least half of the nodes, have refused to reserve the space.
func checkGrants(answers []peers.Answer[grant], target peers.Member, bytes int64) error {
	refusals := 0
	for _, a := range answers {
		if a.Value.Granted {
			continue
		}
		refusals++
		switch {
		case a.From.ID != target.ID && 2*refusals < len(answers): // a majority may still have the space
		case a.Value.Free >= bytes:
			return fmt.Errorf("other moves use the free space of node %s", a.From.Name)
		default:
			return fmt.Errorf("%w: it takes %d MB, and node %s has %d MB beyond its reserve",
				errNoRoom, bytes>>20, a.From.Name, a.Value.Free>>20)
		}
	}
	return nil
}
