package pages

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/typed"
)

// The form of a replay offers some points, each with its number of messages, and a field for any other. What is typed there becomes one of
// the offers, so that the user sees how it was read, and the number, before the channel moves.

// typedPoint returns the text of that field.
func typedPoint(req *http.Request) string { return strings.TrimSpace(req.FormValue("since")) }

// previewReplay fills in the choices. The previews run concurrently, because an unreachable node delays each of them.
func (p *Pages) previewReplay(v *visit, q *confirmation) error {
	q.Choices = choices(q.From, "15m", "in the last 15 minutes", "1h", "in the last hour", "6h", "in the last 6 hours", "24h", "in the last day", "start", "at any time (all retained messages)")
	text, now := typedPoint(v.req), v.now()
	if text == "" && !slices.ContainsFunc(q.Choices, func(c choice) bool { return c.Chosen }) {
		text = q.From // of a link
	}
	point, err := typed.ParsePoint(text, now)
	own := text != "" && err == nil
	if own {
		for i := range q.Choices {
			q.Choices[i].Chosen = false
		}
		if point.Relative() { // the time that is shown must hold, however long the user thinks
			point = typed.Point{Time: point.Time}
		}
		q.Choices = slices.Insert(q.Choices, 0, choice{"since " + point.Describe(now), point.String(), true})
	} else if text != "" {
		q.Since, q.Problem = text, fmt.Sprintf("%q %v.", text, err)
	}
	previews, errs := make([]api.Replay, len(q.Choices)), make([]error, len(q.Choices))
	var asked sync.WaitGroup
	for i := range q.Choices {
		asked.Go(func() { previews[i], errs[i] = p.Admin.PreviewReplay(v.ctx(), q.Topic, q.Channel, q.Choices[i].Value) })
	}
	asked.Wait()
	for i := range q.Choices {
		q.Choices[i].Name += ": " + plural(previews[i].Again, "message")
	}
	if own && errs[0] != nil && !errors.Is(errs[0], admin.ErrNotRetained) { // such as an id that no node has
		q.Since, q.Problem = text, fmt.Sprintf("%q cannot be used: the node %v.", text, errs[0])
		q.Choices, previews, errs = q.Choices[1:], previews[1:], errs[1:]
	} else if own {
		q.Understood = "This delivers " + plural(previews[0].Again, "message") + " again: those since " + point.Describe(now) + "."
		q.From = q.Choices[0].Value
	}
	for _, n := range previews[0].Nodes {
		if n.Error != "" && q.Problem == "" {
			q.Problem = "These numbers do not include " + n.Node + ": " + n.Error + "."
		}
	}
	return cmp.Or(errs...)
}
