package gossip

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"
)

// A link works in both directions, whichever end has dialled it. Messages travel on streams, which each node dials for
// itself, so a link does not show that they can pass. This node therefore records the outcome of all its dials, and
// makes test dials where it has no recent one.

const (
	// testEvery and testEveryLarge are the beats between two test dials while all is well, in a small
	// and in a large mesh. The neighbours take turns. Each test costs a handshake, but rarer ones
	// find a blocked path later.
	testEvery      = 25
	testEveryLarge = 150

	// retestAfter is the pause after a failed dial, before the next test.
	retestAfter = time.Second

	// maxTests limits the test dials that run at once. Others wait for a later beat.
	maxTests = 8
)

// reach holds the members that this node has to dial again: its last dial failed, or a test is due. Its lock is a leaf.
type reach struct {
	mu   sync.Mutex
	byID map[string]*dialRecord
}

// dialRecord describes the dials to one process since the last one that succeeded.
type dialRecord struct {
	to Member

	// failedAt is when a dial to this process first failed since the last success, or zero.
	failedAt time.Time

	// testedAt is when the last test dial ended, or zero.
	testedAt time.Time

	// testing is set while a test dial is under way.
	testing bool
}

// failedFor returns for how long dials are known to have failed. Only a test dial extends that, because another one
// may fail for its caller's short deadline or for its purpose.
func (d *dialRecord) failedFor() time.Duration {
	if d.failedAt.IsZero() || d.testedAt.IsZero() {
		return 0
	}
	return d.testedAt.Sub(d.failedAt)
}

func (d *dialRecord) testDue() bool {
	return !d.testing && time.Since(d.failedAt) >= retestAfter && time.Since(d.testedAt) >= retestAfter
}

// recordOf returns the record of the dials to a member. It starts a new one if there is none, or if
// the member has restarted. r.mu is held.
func (r *reach) recordOf(to Member) *dialRecord {
	d := r.byID[to.ID]
	if d == nil || d.to.Instance != to.Instance {
		d = &dialRecord{to: to}
		r.byID[to.ID] = d
	}
	return d
}

// scheduleTest makes a test dial to a member due.
func (r *reach) scheduleTest(to Member) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.recordOf(to)
}

// noteFailure records a failed dial.
func (r *reach) noteFailure(to Member) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if d := r.recordOf(to); d.failedAt.IsZero() {
		d.failedAt = time.Now()
	}
}

// update applies f to the record of a process, if it has one.
func (r *reach) update(to Member, f func(*dialRecord)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if d := r.byID[to.ID]; d != nil && d.to.Instance == to.Instance {
		f(d)
	}
}

func (r *reach) forget(to Member) { r.update(to, func(*dialRecord) { delete(r.byID, to.ID) }) }

// list returns copies of all records, those with the oldest test first.
func (r *reach) list() (all []dialRecord) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, d := range r.byID {
		all = append(all, *d)
	}
	slices.SortFunc(all, func(a, b dialRecord) int {
		return cmp.Or(a.testedAt.Compare(b.testedAt), cmp.Compare(a.to.ID, b.to.ID))
	})
	return all
}

// noteDial records the outcome of a dial. It ignores failures that say nothing about the path: those to a member that
// is down, and those that the caller has cancelled.
func (k *linker) noteDial(ctx context.Context, to Member, err error) {
	switch {
	case err == nil, errors.Is(err, errRefused{refusedPurpose}): // only the member itself refuses a purpose
		k.reach.forget(to)
	case to.Status.Alive() && !errors.Is(ctx.Err(), context.Canceled):
		k.reach.noteFailure(to)
	}
}

// unreachableAfter returns for how long dials must fail before a member counts as unreachable. It is longer than the
// detection of a crash takes, so a restart does not count.
func (n *node) unreachableAfter() time.Duration { return 2*n.profile.silence + 2*n.delays.slack() }

// testDials starts the due dials that check whether members can be reached: to those whose last dial
// failed or whose test was scheduled, and now and then to the next neighbour. It drops the records
// of members that have stopped or restarted. It runs at each beat.
func (k *linker) testDials(ms *membership, neighbours []string) {
	every := testEvery
	if k.isLarge() {
		every = testEveryLarge
	}
	if ms.beats%every == 0 && len(neighbours) > 0 {
		k.scheduleTest(neighbours[ms.beats/every%len(neighbours)])
	}
	for _, d := range k.reach.list() {
		member, running := k.stillRunning(d.to)
		switch {
		case !running:
			k.reach.forget(d.to)
		case d.testDue():
			k.reach.update(member, func(d *dialRecord) { d.testing = true })
			if !ms.group.startIn(k.tests, func() { k.testDial(ms, member) }) {
				k.reach.update(member, func(d *dialRecord) { d.testing = false })
			}
		}
	}
}

func (k *linker) scheduleTest(id string) {
	if member, ok := k.table.member(id); ok && member.LinkAddr != "" {
		k.reach.scheduleTest(member)
	}
}

// stillRunning returns what is now known of a member, and whether the same process still counts as alive.
func (k *linker) stillRunning(was Member) (Member, bool) {
	member, ok := k.table.member(was.ID)
	return member, ok && member.Instance == was.Instance && member.Status.Alive()
}

// testDial checks that this node can dial a member, by opening a stream and closing it, and warns if
// dials have failed for long. It asks for purposeVouch, because every release serves that and it
// changes nothing.
func (k *linker) testDial(ms *membership, to Member) {
	conn, _, err := k.dialMember(ms.ctx, ms, to, purposeVouch)
	if err == nil {
		_ = conn.Close()
	}
	var failedFor time.Duration
	k.reach.update(to, func(d *dialRecord) {
		d.testing, d.testedAt = false, time.Now()
		failedFor = d.failedFor()
	})
	if err != nil && failedFor >= k.unreachableAfter() {
		k.warnOnce("failed to link to member", to.Name, to.LinkAddr, err)
	}
}

// FailingLinks returns the ids of the members that count as alive, although all of this node's dials to them have failed
// for some seconds. A link that such a member has dialled makes no difference.
func (m *Mesh) FailingLinks() (ids []string) {
	for _, d := range m.reach.list() {
		if _, running := m.stillRunning(d.to); running && d.failedFor() >= m.unreachableAfter() {
			ids = append(ids, d.to.ID)
		}
	}
	slices.Sort(ids)
	return ids
}
