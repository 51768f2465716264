package diskspace

import (
	"fmt"
	"sync/atomic"

	"github.com/nsqmesh/nsqmesh/internal/typed"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// overdraftShare is the part of a budget that may be published beyond it before the use is measured again.
const overdraftShare = 16

// account is the use of a budget.
type account struct {
	// measured is the bytes that the budget's topics had at the measurement, on disk and in memory.
	measured int64

	// admitted counts the bytes that were published since then. Consumers may have finished them.
	admitted atomic.Int64
}

// AdmitWithin returns queue.ErrFull if a publish would exceed max-bytes. Bytes admitted since the last measurement may
// have been consumed already, so they only trigger a new measurement, and never a refusal.
func (m *Manager) AdmitWithin(b policy.Budget, bytes int64) error {
	a := m.usage.latest().account(b.Pattern, m.usage.budgetOf)
	if a.measured+a.admitted.Load()+bytes <= b.Bytes { // it fits however old the measurement is
		a.admitted.Add(bytes)
		return nil
	}
	r := m.usage.recent()
	a = r.account(b.Pattern, m.usage.budgetOf)
	// The tolerance keeps a nearly full topic from being measured at each publish.
	tolerated := b.Bytes / overdraftShare
	if unmeasured := a.admitted.Load(); unmeasured > tolerated && a.measured+unmeasured+bytes > b.Bytes {
		a = m.usage.renew(r).account(b.Pattern, m.usage.budgetOf)
	}
	if a.measured+bytes > b.Bytes {
		return fmt.Errorf("%w: the topics of %s may hold %s on this node (%s)", queue.ErrFull, b.Pattern, typed.FormatSize(b.Bytes), policy.MaxBytes)
	}
	a.admitted.Add(bytes)
	return nil
}

// account returns the bytes used by all topics that share the max-bytes of a pattern. It caches the sum.
func (r *measurement) account(pattern string, budgetOf func(topic string) string) *account {
	if known, ok := r.accounts.Load(pattern); ok {
		return known.(*account)
	}
	a := &account{}
	a.admitted.Store(r.unseen[pattern])
	for _, part := range []map[string]int64{r.OnDisk, r.InMemory} {
		for topic, bytes := range part {
			if policy.Matches(pattern, topic) && budgetOf(topic) == pattern {
				a.measured += bytes
			}
		}
	}
	known, _ := r.accounts.LoadOrStore(pattern, a)
	return known.(*account)
}

// admitted returns the admitted bytes of each account. r may be nil.
func (r *measurement) admitted() map[string]int64 {
	if r == nil {
		return nil
	}
	all := map[string]int64{}
	for pattern, a := range r.accounts.Range {
		all[pattern.(string)] = a.(*account).admitted.Load()
	}
	return all
}

// Budgets returns how many bytes the topics of each max-bytes limit use on this node.
func (m *Manager) Budgets() map[policy.Budget]int64 {
	all := map[policy.Budget]int64{}
	for _, b := range m.usage.rules().Budgets() {
		all[b] = m.usage.recent().account(b.Pattern, m.usage.budgetOf).measured
	}
	return all
}
