package pages

import (
	"maps"
	"net/url"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/admin/letters"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/typed"
)

// newestFirst is the value of the parameter order that begins the list of dead letters with the latest.
const newestFirst = "newest"

// chooseOrder reads which dead letters the page lists in which order, and offers the other order.
func chooseOrder(v *visit, body *messages) {
	body.Group = v.param("group")
	readsAll := body.Group+v.param("error")+v.param("in") != "" // nodes do not know these filters
	body.Newest = readsAll || v.param("order") == newestFirst
	switch {
	case readsAll:
		body.Searches = true // this hides the actions on all letters of the queue
		body.Bar = append(body.Bar, link{Label: "All letters", Path: v.firstPage("group", "", "error", "", "in", "", "order", newestFirst)})
	case body.Newest:
		body.Bar = append(body.Bar, link{Label: "Oldest first", Path: v.firstPage("order", "")})
	default:
		body.Bar = append(body.Bar, link{Label: "Newest first", Path: v.firstPage("order", newestFirst)})
	}
}

// findNewest returns a page of the dead letters that match q, the newest first. It reads them all, and so leaves out
// their attempts, which cost a further call to all nodes for each thousand.
func (p *Pages) findNewest(v *visit, body *messages, q url.Values) (*api.Found, error) {
	found := &api.Found{}
	newest, err := letters.NewNewest(messagesShown, q.Get("next"))
	if err != nil {
		body.Problem = capital(err.Error()) + "."
		return found, nil
	}
	if from, err := typed.ParsePoint(q.Get("from"), v.now()); err == nil {
		q.Set("from", newest.From(from).String())
	}
	s := letterSearch{filter: filterOf(v.req, letterFilters...), deadline: time.Now().Add(countTime)}
	err = s.scan(v.ctx(), p, q, func(m *api.FoundMessage) error {
		newest.Add(m)
		return nil
	})
	page, next := newest.Page()
	found.Messages = mapSlice(page, func(m *api.FoundMessage) api.FoundMessage { return *m })
	found.Next, found.Withheld, body.LacksNewest = next, s.Withheld, s.Stopped
	for _, node := range slices.Sorted(maps.Keys(s.Missing)) {
		found.Missing = append(found.Missing, api.Unsearched{Node: node, Reason: s.Missing[node]})
	}
	if len(page) > 0 {
		body.Progress = "A letter's id leads to its attempts."
	}
	return found, err
}

// addLetterActions offers the counts of the listed letters, and to act on all of them, whatever else their topics hold.
func (p *Pages) addLetterActions(v *visit, body *messages) {
	s, err := newLetterSearch(v)
	if err != nil || body.ByID || len(s.filter) == 0 {
		return
	}
	body.Bar = append(body.Bar, link{Label: "Dead letters by error", Path: p.BasePath + letterErrorsPath + s.query("group", "")})
	for _, a := range messageActions {
		applies := func(m foundMessage) bool {
			return slices.ContainsFunc(m.Places, func(where api.Location) bool { return a.applies(v, m.FoundMessage, where) })
		}
		if slices.Contains(groupKinds, a.kind) && slices.ContainsFunc(body.Found, applies) {
			all := p.actOnAllLink(a.kind, s)
			// The queue of the filter may already have this action.
			if !slices.ContainsFunc(body.Bar, func(l link) bool { return l.Label == all.Label }) {
				body.Bar = append(body.Bar, all)
			}
		}
	}
}
