package pages

import (
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/typed"
)

// jobActions returns the actions on the job in a message, which concern all channels.
func (p *Pages) jobActions(v *visit, m api.FoundMessage) (all []link) {
	if m.JobID == "" || hasState(m, api.Retained) {
		return nil
	}
	add := func(kind admin.Kind, label string) {
		if v.MayOn(kind, m.Topic, "") {
			all = append(all, link{Label: label, Of: "the job " + m.JobID, Path: p.actionLink(kind, "topic", m.Topic, "id", m.ID)})
		}
	}
	if !hasState(m, api.InFlight) && !v.mesh.HasUnique(m.Topic) {
		add(admin.RescheduleJob, "Reschedule")
	}
	add(admin.CancelJob, "Cancel")
	return all
}

func hasState(m api.FoundMessage, state string) bool {
	return slices.ContainsFunc(m.Places, func(p api.Location) bool { return p.State == state })
}

// parseDue reads the typed due time of a form in the reader's zone. A duration alone lies in the future.
func parseDue(req *http.Request) (time.Time, error) {
	text := strings.TrimSpace(req.FormValue("due"))
	now := time.Now().In(readerZone(req))
	if d, err := typed.Duration(text); err == nil {
		return now.Add(d), nil
	}
	due, err := typed.Time(text, now)
	if err != nil {
		return time.Time{}, fmt.Errorf("the due time %.100q cannot be read. Write it like 2h, tomorrow 09:00 or %s; around a change "+
			"of the clocks, add an offset such as +01:00", text, now.Format("2006-01-02 15:04"))
	}
	return due, nil
}

// loadJob adds the job to the form of a cancel or a reschedule, or says why there is none.
func (p *Pages) loadJob(v *visit, form *confirmation) error {
	job, err := p.Admin.Job(v.ctx(), form.Topic, form.IDs[0])
	if err == nil && form.Kind == admin.RescheduleJob && hasState(*job, api.InFlight) {
		form.Problem = "A consumer has the job now, so it cannot be rescheduled."
		return nil
	}
	if why, refused := admin.BadJob(err); refused {
		form.Problem = "Not possible: " + why + "."
		return nil
	} else if err != nil {
		return err
	}
	form.Job = new(p.foundMessage(v, *job, nil))
	if form.TypedDue = v.param("due"); form.TypedDue == "" {
		form.Due = v.now() // the preview needs a valid time, and any will do
	} else if _, err := parseDue(v.req); err != nil {
		form.Problem = capital(err.Error()) + "."
	}
	return nil
}

// pageOfJob returns the page back, but with the job in place of its old message, which is gone.
func pageOfJob(back string, r *admin.Result) string {
	u, err := url.Parse(back)
	if err != nil || r.Job == "" || u.Query().Get("id") != r.Action.IDs[0] {
		return back
	}
	return withParams(u, "id", r.Job)
}
