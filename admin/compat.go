package admin

import (
	"cmp"
	"context"
	"net/http"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

// This file keeps released names that the program no longer uses.

// Names is what this node knows of topics.
//
// Deprecated: use Options.Known.
type Names interface {
	Known(topic, channel string) bool
	Tombstoned(topic string) bool
	Holders(topic string) []api.Member
}

func (o Options) withDeprecatedFields() Options {
	if o.Known == nil && o.Names != nil {
		o.Known = o.Names.Known
	}
	return o
}

type wrapperKey struct{}

// RecordChanges makes a handler of package httpapi record its changes here.
//
// Deprecated: set Events in the handler's options.
func (a *Admin) RecordChanges(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		h.ServeHTTP(w, req.WithContext(context.WithValue(req.Context(), wrapperKey{}, a)))
	})
}

// RecordLookupChanges is the same as RecordChanges.
//
// Deprecated: set Events in the handler's options.
func (a *Admin) RecordLookupChanges(h http.Handler) http.Handler { return a.RecordChanges(h) }

// orWrapper returns a if it is not nil. Otherwise it returns the Admin that the deprecated RecordChanges middleware has
// put into the request's context, if any.
func (a *Admin) orWrapper(req *http.Request) *Admin {
	wrapper, _ := req.Context().Value(wrapperKey{}).(*Admin)
	return cmp.Or(a, wrapper)
}

// PreviewPolicy returns what an action on a policy would do, and changes nothing.
//
// Deprecated: use Preview.
func (a *Admin) PreviewPolicy(ctx context.Context, act Action) (report api.PolicyChange, err error) {
	r, err := a.Preview(ctx, act)
	if err != nil || r.Policy == nil {
		return report, cmp.Or(err, error(errUnknownKind))
	}
	return *r.Policy, nil
}

// Safeties returns what is needed to say how safe any topic is. It is cheaper than State.
//
// Deprecated: use State.
func (a *Admin) Safeties(ctx context.Context) (*Safeties, error) {
	members, err := a.members(ctx)
	if err != nil {
		return nil, err
	}
	return a.fetchDurability(ctx, members, ""), nil
}

// Of returns the safety of a topic that is on the nodes with these HTTP addresses, without LessSafe.
//
// Deprecated: use TopicRow.Safety.
func (s *Safeties) Of(topic string, addresses []string) Safety {
	var nodes []string
	for _, address := range addresses {
		if m := s.members.named(address); m != nil {
			nodes = append(nodes, m.Name)
		}
	}
	return s.of(topic, nodes)
}

// DescribeLiteral says which nodes may have missed other spellings of a text. It is empty if there are none.
//
// Deprecated: every member finds all spellings.
func DescribeLiteral(f *api.Found) string {
	if len(f.Literal) == 0 {
		return ""
	}
	return "the earlier release on " + JoinNames(f.Literal) + " finds a text only as it is stored, with its escapes and spaces"
}

// RecentResult is RecentResultFor a user who sees everything.
//
// Deprecated: use RecentResultFor.
func (a *Admin) RecentResult(key string) *Result { return a.RecentResultFor(context.Background(), key) }

// Gaps returns the uncounted stores, without those whose journals are about to get a leader.
//
// Deprecated: such a journal may have messages too, so use Uncounted.
func (c Coverage) Gaps() api.UncountedStores { return c.Uncounted.Except(api.StoreInElection) }
