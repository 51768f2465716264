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
	"github.com/nsqmesh/nsqmesh/internal/typed"
)

// The form of a replay offers some points, each with its number of messages, and a field for any other. What is typed there becomes one of
// the offers, so that the user sees how it was read, and the number, before the channel moves.

// typedPoint returns the replay form's free-text field "since": a time or message id to replay from, instead of a
// listed choice.
func typedPoint(req *http.Request) string { return strings.TrimSpace(req.FormValue("since")) }

// previewReplay offers the points that a replay can start from, each with its number of messages. A custom point comes
// first.
func (p *Pages) previewReplay(v *visit, form *confirmation) error {
	form.Choices = choices(form.From, "15m", "in the last 15 minutes", "1h", "in the last hour", "6h", "in the last 6 hours", "24h", "in the last day", "start", "at any time (all retained messages)")
	text, now := typedPoint(v.req), v.now()
	if text == "" && !slices.ContainsFunc(form.Choices, func(c choice) bool { return c.Chosen }) {
		text = form.From // a link to this page may name the point
	}
	point, err := typed.ParsePoint(text, now)
	custom := text != "" && err == nil
	if custom {
		for i := range form.Choices {
			form.Choices[i].Chosen = false
		}
		if point.Relative() { // the time that is shown must hold, however long the user thinks
			point = typed.Point{Time: point.Time}
		}
		form.Choices = slices.Insert(form.Choices, 0, choice{"since " + point.Describe(now), point.String(), true})
	} else if text != "" {
		form.Since = text
		form.Problem = fmt.Sprintf("%q %v.", text, err)
	}
	previews, errs := p.previewChoices(v, form)
	if custom && errs[0] != nil && !errors.Is(errs[0], admin.ErrNotRetained) { // it may be an id that no node has
		form.Since = text
		form.Problem = fmt.Sprintf("%q cannot be used: %s.", text, admin.Cause(errs[0]))
		form.Choices = form.Choices[1:]
		previews = previews[1:]
		errs = errs[1:]
	} else if custom {
		form.Understood = "This delivers " + plural(previews[0].Again, "message") + " again: those since " + point.Describe(now) + "."
		form.From = form.Choices[0].Value
	}
	for _, n := range previews[0].Nodes {
		if n.Error != "" && form.Problem == "" {
			form.Problem = "These numbers do not include " + n.Node + ": " + admin.InWords(n.Error) + "."
		}
	}
	return cmp.Or(errs...)
}

// previewChoices previews a replay for each choice of the form, and adds the number of messages to its name. The
// previews run concurrently, because an unreachable node delays each of them.
func (p *Pages) previewChoices(v *visit, form *confirmation) ([]api.Replay, []error) {
	previews := make([]api.Replay, len(form.Choices))
	errs := make([]error, len(form.Choices))
	var asked sync.WaitGroup
	for i := range form.Choices {
		asked.Go(func() {
			previews[i], errs[i] = p.Admin.PreviewReplay(v.ctx(), form.Topic, form.Channel, form.Choices[i].Value)
		})
	}
	asked.Wait()
	for i := range form.Choices {
		form.Choices[i].Name += ": " + plural(previews[i].Again, "message")
	}
	return previews, errs
}
