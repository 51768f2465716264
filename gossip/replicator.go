package gossip

import (
	"context"
	"encoding/binary"
	"fmt"
	"hash/maphash"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
)

// replicator makes the state equal on all members. A change is pushed over the links, without any guarantee. Anti-entropy repairs
// what gets lost: one goroutine (antiEntropyLoop) exchanges hashes and digests with one peer at a time, so that a node that joins
// thirty others takes the state from one of them, and finds the others equal.
type replicator struct {
	*node

	// pushed queues the chunks that members have pushed, for mergeLoop.
	pushed chan push

	// wake makes antiEntropyLoop compare states with the members in due, or else with a random one.
	wake chan struct{}

	// answering is a semaphore for the pulls that this node serves.
	answering chan struct{}

	// due is the set of the ids of the members to compare with in the next round.
	due sync.Map

	// recentPushes holds the hashes of recent pushes, each in the slot that its value selects. If one
	// is overwritten, a repeat is merged again, which is harmless.
	recentPushes [2 * maxPushed]atomic.Uint64
}

const (
	// maxPush is the size in bytes of the largest chunk that is pushed. Larger ones wait for
	// anti-entropy, because a push may reach a member many times.
	maxPush = 16 << 10

	// maxPushed limits the chunks that wait to be merged, and so their memory. Further ones are
	// dropped, and pulled later.
	maxPushed = 1024
)

// push is a chunk that a member sent without being asked.
type push struct {
	from  *link
	chunk []byte
}

// Broadcast sends a change to all members without waiting. Anti-entropy repairs what gets lost, and delivers what is too large.
func (rp *replicator) Broadcast(chunk []byte) {
	if len(chunk) > maxPush {
		rp.stats.droppedPushes.Add(1)
		return
	}
	frame := rp.pushFrame(chunk)
	for _, l := range rp.links.list() {
		rp.countPushes(1, l.offer(frame))
	}
}

// pushFrame returns a framePush. The wire format has a key before the chunk, which is unused.
func (rp *replicator) pushFrame(chunk []byte) []byte {
	return rp.framer.frame(framePush, append(appendText(nil, ""), chunk...))
}

// handlePush queues a push for mergeLoop. It never blocks. The link does not use the payload again.
func (rp *replicator) handlePush(l *link, payload []byte) error {
	r := reader{rest: payload}
	r.text() // skips the unused key
	if r.bad {
		rp.stats.badPushesIn.Add(1)
		return errMalformed
	}
	rp.stats.pushesIn.Add(1)
	if len(r.rest) <= maxPush {
		select {
		case rp.pushed <- push{l, r.rest}:
			return nil
		default:
		}
	}
	rp.stats.droppedChunks.Add(1)
	rp.compareSoon(l.peer.id) // fetches what the dropped chunk contained
	return nil
}

// dropsRepeat records a frame with a pushed change, and reports whether to drop it because it was
// seen lately. Only a large mesh drops repeats. It delivers each push a dozen times, so this check
// comes before the payload is unpacked.
func (rp *replicator) dropsRepeat(t frameType, payload []byte) bool {
	if t&^frameCompressed != framePush {
		return false
	}
	sum := maphash.Bytes(chunkSeed, payload)
	if rp.recentPushes[sum%uint64(len(rp.recentPushes))].Swap(sum) != sum || !rp.isLarge() {
		return false
	}
	rp.stats.pushesIn.Add(1)
	return true
}

var chunkSeed = maphash.MakeSeed()

// mergeLoop merges pushed chunks: the first after a quiet time at once. In a large mesh those that follow are merged together, so that
// the parts which watch the state look at it less often.
func (rp *replicator) mergeLoop(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case p := <-rp.pushed:
			rp.mergePush(p)
		}
		for range len(rp.pushed) {
			rp.mergePush(<-rp.pushed)
		}
		rp.throttle(ctx, mergePace)
	}
}

// mergePush applies a change that a peer has pushed, and forwards a new one if some members may have missed it.
func (rp *replicator) mergePush(p push) {
	changed, err := rp.mergeFrom(p.from, p.chunk)
	if err != nil {
		rp.log.Debug("failed to merge chunk", "node", p.from.peer.name, "err", err)
	} else if changed && rp.hasUnlinked() {
		rp.queueForward(p.from, rp.pushFrame(p.chunk))
	}
}

// The kinds of calls for anti-entropy. They start with a byte that no caller's kind starts with.
const (
	kindHash = "\x00hash" // our hash; answer: nothing if equal, else the peer's digest
	kindPull = "\x00pull" // a request; answer: chunks
)

const (
	// hashTimeout and pullTimeout limit a comparison and a pull. Anti-entropy talks to one peer at a
	// time, so higher values let a hanging peer delay it, and lower ones fail on slow links.
	hashTimeout = 2 * time.Second
	pullTimeout = 30 * time.Second

	// pullStallTimeout ends a pull early if no chunk arrives for this long.
	pullStallTimeout = 5 * time.Second

	// maxAnswering limits the pulls that are served at once, since each holds its chunks in memory.
	// Further ones get ErrBusy.
	maxAnswering = 8

	// pullRounds limits the pulls for one digest. State.Answer may leave some chunks for the next
	// pull.
	pullRounds = 64

	// hashesDiffer precedes the digest in an answer, because an empty answer means that the hashes
	// are equal.
	hashesDiffer = 1
)

// compareSoon schedules a sync of the gossiped state with a member.
func (rp *replicator) compareSoon(id string) {
	rp.due.Store(id, nil)
	sleep.Signal(rp.wake)
}

// antiEntropyLoop compares states when it is woken. Requests come in bursts, so it pauses after each round, and longer
// while peers answer slowly. While a large mesh changes, hashes hardly ever match and digests are large, so it also
// pauses longer after a round that has found differences and pulled them all.
func (rp *replicator) antiEntropyLoop(ctx context.Context) {
	var notBefore time.Time
	for sleep.Until(ctx, rp.wake) {
		// The pause is taken only when there is more to do, so that its end wakes no idle node.
		if left := time.Until(notBefore); left > 0 && !sleep.For(ctx, left) {
			return
		}
		select {
		case <-rp.wake: // this round also serves the requests that came during the pause
		default:
		}
		pause := rp.profile.rejoin / 10
		equal := rp.compareRound(ctx)
		if pulledAll := !equal && rp.stats.inSync.Load(); pulledAll {
			pause = max(pause, rp.pace(digestPace))
		}
		notBefore = time.Now().Add(jitter(pause + rp.delays.slack()/2))
	}
}

// compareRound syncs the state with the members that compareSoon has queued, or else with a random one, and reports
// whether all states were equal. A large mesh stops at the first difference, because the other members most likely have
// the same changes, and another round follows anyway.
func (rp *replicator) compareRound(ctx context.Context) (equal bool) {
	var due []*link
	for id := range rp.due.Range {
		rp.due.Delete(id)
		due = append(due, rp.links.get(id.(string)))
	}
	if due == nil {
		due = []*link{nil} // nil stands for a random link
	}
	rand.Shuffle(len(due), func(i, j int) { due[i], due[j] = due[j], due[i] })
	equal = true
	for _, l := range due {
		if l == nil {
			l = rp.randomLink()
		}
		if l != nil {
			equal = rp.syncWith(ctx, l) && equal
		}
		if !equal && rp.isLarge() {
			break
		}
	}
	if !equal {
		sleep.Signal(rp.wake)
	}
	return equal
}

func (rp *replicator) randomLink() *link {
	if all := rp.links.list(); len(all) > 0 {
		return all[rand.IntN(len(all))]
	}
	return nil
}

// syncWith pulls missing changes from l's peer and reports whether the states were equal. If not,
// the peer pulls too (answerHash). It also returns true if the peer does not answer the comparison,
// so that the caller does not retry at once.
func (rp *replicator) syncWith(ctx context.Context, l *link) (equal bool) {
	digest, err := rp.askDigest(ctx, l)
	if err != nil {
		return true // so that the caller does not retry at once
	}
	rp.stats.syncs.Add(1)
	if digest == nil {
		rp.setInSync(true)
		return true
	}
	if err = rp.pullMissing(ctx, l, digest); err != nil {
		rp.log.Debug("failed to sync with member", "node", l.peer.name, "err", err)
	}
	rp.setInSync(err == nil && rp.cfg.State.Missing(digest) == nil)
	return false
}

// setInSync records whether the last sync left nothing missing. The first such sync completes this node's join.
func (rp *replicator) setInSync(inSync bool) {
	if inSync {
		rp.arrival.done.Store(true)
	}
	rp.stats.inSync.Store(inSync)
}

// CatchUp pulls the changes that a member had before the call and this node lacks, and returns when
// they are merged. It also returns nil if a pull changes nothing, or after pullRounds pulls.
func (m *Mesh) CatchUp(ctx context.Context, id string) error {
	l, err := m.linkTo(ctx, id)
	if err != nil {
		return err
	}
	defer l.use()()
	digest, err := m.askDigest(ctx, l)
	if digest == nil {
		return err
	}
	return m.pullMissing(ctx, l, digest)
}

// askDigest sends the hash of the state to l's peer and returns the peer's digest, or nil if the hashes are equal.
func (rp *replicator) askDigest(ctx context.Context, l *link) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, hashTimeout+rp.delays.slack())
	defer cancel()
	answer, err := l.call(ctx, kindHash, binary.BigEndian.AppendUint64(nil, rp.cfg.State.Hash()))
	if err != nil || len(answer) == 0 {
		return nil, err
	}
	return answer[1:], nil // skips hashesDiffer; an empty digest stays non-nil
}

// pullMissing pulls until the state has everything in the digest, or until a pull changes nothing.
func (rp *replicator) pullMissing(ctx context.Context, l *link, digest []byte) error {
	rp.reconcileForgotten(l, digest)
	for range pullRounds {
		want := rp.cfg.State.Missing(digest)
		if want == nil {
			return nil
		}
		before := rp.cfg.State.Hash()
		if err := rp.pull(ctx, l, want); err != nil {
			return err
		}
		if rp.cfg.State.Hash() == before {
			return nil
		}
	}
	return nil
}

// pull asks for chunks and merges them as they come.
func (rp *replicator) pull(ctx context.Context, l *link, want []byte) error {
	ctx, cancel := context.WithTimeout(ctx, pullTimeout)
	defer cancel()
	defer l.use()()
	rp.stats.pulls.Add(1)
	stallTimer := time.AfterFunc(pullStallTimeout, cancel)
	defer stallTimer.Stop()
	return l.callInParts(ctx, kindPull, appendBlock(nil, want), maxParts, func(chunk []byte) error {
		stallTimer.Reset(pullStallTimeout)
		if len(chunk) == 0 {
			return nil
		}
		changed, err := rp.mergeFrom(l, chunk)
		if changed && len(chunk) <= maxPush && rp.isLarge() {
			// By pulls alone, the change would take seconds to reach all members of a large mesh.
			rp.queueForward(l, rp.pushFrame(chunk))
		}
		return err
	})
}

// merge applies a chunk from a member. If it announces something that is missing here, the two states are compared soon.
func (rp *replicator) merge(from string, chunk []byte) (changed bool, err error) {
	rp.stats.merges.Add(1)
	before := rp.cfg.State.Hash()
	lacking, err := rp.cfg.State.Merge(chunk)
	if err != nil {
		rp.stats.badChunks.Add(1)
		return false, fmt.Errorf("merge: %w", err)
	}
	if lacking {
		rp.compareSoon(from)
	}
	return rp.cfg.State.Hash() != before, nil
}

// answerHash serves kindHash. If the caller's hash differs, it returns this node's digest and schedules a pull too.
func (rp *replicator) answerHash(_ context.Context, from string, body []byte) ([]byte, error) {
	r := reader{rest: body}
	if theirs := r.uint64(); !r.bad && theirs == rp.cfg.State.Hash() {
		return nil, nil
	}
	rp.compareSoon(from)
	return append([]byte{hashesDiffer}, rp.cfg.State.Digest()...), nil
}

// serveChunks serves kindPull: it replies with each requested chunk of the state, and then with an empty last part.
func (rp *replicator) serveChunks(body []byte, reply func(answer, []byte) error) {
	select {
	case rp.answering <- struct{}{}:
		defer func() { <-rp.answering }()
	default:
		_ = reply(answerBusy, nil)
		return
	}
	r := reader{rest: body}
	want := r.block()
	if r.bad {
		_ = reply(answerError, []byte(errMalformed.Error()))
		return
	}
	for _, chunk := range rp.cfg.State.Answer(want) {
		if reply(answerMore, chunk) != nil {
			return
		}
	}
	_ = reply(answerLast, nil)
}

// jitter spreads timers by a fifth, so that nodes that started together do not act together.
func jitter(d time.Duration) time.Duration {
	return d - d/5 + rand.N(d*2/5+1)
}
