package gossip

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"time"
)

// After a restart of the whole mesh, only the members' files tell of absent and forgotten members, and each file ends
// when its node stopped. So nodes compare them over each new link. What is known of a member's later run wins.

const (
	kindAbsences = "\x00absences" // request: absenceRequest; answer: absences; both in JSON

	// startingFor is how long after its first link a node takes over members that it has never heard of. A node that
	// has run for longer knows them all, and must not take those of a peer whose file is very old.
	startingFor = time.Minute

	// maxAbsences limits the members in an answer.
	maxAbsences = 200
)

type absenceRequest struct {
	// IDs names absent members that the gossiped state does not mention.
	IDs []string `json:"ids,omitempty"`

	// Starting asks for all forgotten permanent nodes too.
	Starting bool `json:"starting,omitempty"`
}

type absences struct {
	// Now is the sender's clock in Unix seconds, by which the other times are converted.
	Now int64 `json:"now"`

	Members []knownMember `json:"members,omitempty"`
	Forgets []savedForget `json:"forgets,omitempty"`
}

// learnAbsences merges what a peer has saved of absent and forgotten members.
func (h *departureSync) learnAbsences(l *link) {
	ctx, cancel := context.WithTimeout(l.ctx, callTimeout)
	defer cancel()
	h.firstAsked.CompareAndSwap(nil, new(time.Now()))
	q := absenceRequest{IDs: h.table.unconfirmed(), Starting: time.Since(*h.firstAsked.Load()) < startingFor}
	request, _ := json.Marshal(q) // strings cannot fail
	answer, err := l.call(ctx, kindAbsences, request)
	var theirs absences
	if err == nil && json.Unmarshal(answer, &theirs) == nil {
		h.mergeAbsences(theirs, q.Starting)
	}
}

func (n *node) mergeAbsences(theirs absences, starting bool) {
	behind := time.Now().Unix() - theirs.Now
	for _, f := range theirs.Forgets {
		f.At += behind
		if f.ID != "" && f.ID != n.cfg.ID {
			n.table.restoreForget(f)
		}
	}
	for _, k := range theirs.Members {
		isThisNode := k.ID == n.cfg.ID || k.Name == n.cfg.Name // or the one that it replaces
		if k.ID == "" || k.Generation == 0 || isThisNode {
			continue
		}
		k.addr, k.LostAt = unknownAddr, k.LostAt+behind
		if k.CountedAt != 0 {
			k.CountedAt += behind
		}
		hasReturned := n.table.isForgotten(k.ID) && !n.table.reconcileForgottenRun(k.ID, k.Generation)
		if hasReturned || (starting && !k.Sidecar) {
			n.table.remember(k)
		}
		n.table.updateAbsent(k)
	}
}

// updateAbsent adds what a peer knows of an absent member, unless that is about an earlier run.
func (t *table) updateAbsent(k knownMember) {
	t.mu.Lock()
	defer t.mu.Unlock()
	r := t.byID[k.ID]
	if r == nil || r.status.Alive() || k.Generation < r.generation() {
		return
	}
	before := r.known()
	// Without its generation, a run that this node has seen or saved may be later than the peer's.
	if !r.shown.met() && r.generation() != 0 {
		if k.Generation > r.generation() {
			r.since, r.lastCount, r.shown.sidecar, r.note = monotonic(k.LostAt), lastCount{}, k.Sidecar, k.Note
		}
		r.lastRun = r.lastRun.merge(k.lastRun())
		t.reevaluate(r)
	}
	if k.Generation == r.generation() && k.lastCount().isNewerThan(r.lastCount) {
		r.lastCount = k.lastCount()
	}
	if r.known() != before {
		t.noteChange()
	}
}

// answerAbsences tells a peer of the members that it asks about, and of all absent ones that may hold something.
func (h *departureSync) answerAbsences(_ context.Context, _ string, request []byte) ([]byte, error) {
	var q absenceRequest
	if err := json.Unmarshal(request, &q); err != nil {
		return nil, errMalformed
	}
	asked := make(map[string]bool, len(q.IDs))
	for _, id := range q.IDs {
		asked[id] = true
	}
	var absent []knownMember
	h.table.each(func(r *record) {
		if !r.status.Alive() && (asked[r.id] || !r.lastRun.empty) {
			absent = append(absent, r.known())
		}
	})
	permanentFirst := func(a, b knownMember) int { return cmp.Compare(bit(a.Sidecar, 1), bit(b.Sidecar, 1)) }
	slices.SortStableFunc(absent, permanentFirst)
	return json.Marshal(absences{
		Now: time.Now().Unix(), Members: absent[:min(len(absent), maxAbsences)],
		Forgets: h.table.savedForgets(func(f savedForget) bool { return asked[f.ID] || (q.Starting && f.Permanent) }),
	})
}
