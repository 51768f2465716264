package queue

import "sync"

// A batch counts towards a queue's depth only once its journal has synced it. So any number of
// publishers could pass max-depth together, by joining the same write.

// pendingPublishes counts the messages that max-depth has let through, and that are not stored yet.
type pendingPublishes struct {
	// mu guards count. It is taken after Topic.publishing, and before Channel.mu.
	mu    sync.Mutex
	count int64

	// ended is signalled when count falls.
	ended sync.Cond
}

// depthToReserve returns how much of max-depth a client's batch of n messages must reserve during its
// write. Replicated topics reserve none, because a publisher would wait out the others' timeouts.
func (r *route) depthToReserve(n int) int64 {
	if p := r.policy; r.sink == nil || p == nil || p.MaxDepth == 0 || p.DropOldest || p.Replicas > 1 {
		return 0
	}
	return int64(n)
}

// reserveDepth counts n messages as pending, until releaseDepth. If they may not fit beside the other
// pending ones, it waits for those instead of refusing, since some are counted twice for a moment.
// Without wait it reports false then.
func (t *Topic) reserveDepth(r *route, n int64, wait bool) bool {
	if n == 0 {
		return true
	}
	p := &t.pending
	p.mu.Lock()
	defer p.mu.Unlock()
	for p.count > 0 && t.checkDepth(r, p.count+n) != nil {
		if !wait {
			return false
		}
		p.ended.Wait()
	}
	p.count += n
	return true
}

func (t *Topic) releaseDepth(n int64) {
	if n == 0 {
		return
	}
	p := &t.pending
	p.mu.Lock()
	defer p.mu.Unlock()
	p.count -= n
	p.ended.Broadcast()
}
