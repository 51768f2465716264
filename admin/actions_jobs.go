package admin

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/names"
	"github.com/nsqmesh/nsqmesh/internal/nodehttp"
)

// The actions on a job name the message that the user has seen. Every reschedule makes a new message, so a page that is
// out of date cannot act on a later version of the job.

var (
	errInvalidDue       = &apiError{http.StatusBadRequest, "INVALID_DUE: the due time must not be in the past"}
	errJobChanged       = &apiError{http.StatusConflict, "JOB_CHANGED: the job was finished, cancelled or rescheduled meanwhile"}
	errJobRuns          = &apiError{http.StatusConflict, "JOB_CHANGED: a consumer has the job now"}
	errNoJob            = &apiError{http.StatusConflict, "NO_REPLACE: the message has no id in a field that its topic's setting replace or unique names"}
	errJobIsUnique      = &apiError{http.StatusConflict, "NO_REPLACE: a job of a topic with unique cannot be rescheduled; cancel it, and publish it again"}
	errCannotReschedule = errors.New("its release is too old for this; publish the job again with a new delay")
)

// dueSlack is how far in the past a due time may be, since "now" is past when it arrives.
const dueSlack = time.Minute

// Job returns the unfinished message with an id, which must hold a job of a topic with replace or unique.
func (a *Admin) Job(ctx context.Context, topic, id string) (*api.FoundMessage, error) {
	q := Params("topic", topic, "id", id, "no_jobs", "true", "max", "1")
	q["state"] = []string{api.Waiting, api.Deferred, api.InFlight}
	for {
		found, err := a.Find(ctx, q)
		switch {
		case err != nil:
			return nil, err
		case len(found.Messages) > 0 && found.Messages[0].ID != id: // the id is that of a dead letter's original
			return nil, errInvalidID
		case len(found.Messages) > 0 && found.Messages[0].JobID == "":
			return nil, errNoJob
		case len(found.Messages) > 0:
			return &found.Messages[0], nil
		case found.Next != "":
			q.Set("next", found.Next)
		case len(found.Missing) > 0:
			lack := found.Missing[0]
			return nil, &apiError{http.StatusServiceUnavailable, "INCOMPLETE: the job was not found, and " + lack.Node + " " + lack.Reason}
		default:
			return nil, errJobChanged
		}
	}
}

// BadJob reports whether Job has found no job, and returns why.
func BadJob(err error) (why string, bad bool) {
	return reasonOf(err, http.StatusBadRequest, http.StatusNotFound, http.StatusConflict, http.StatusServiceUnavailable)
}

func isInFlight(p api.Location) bool { return p.State == api.InFlight }

// onJob calls do for the node that has the job of an action.
func (a *Admin) onJob(ctx context.Context, mesh memberList, act Action, do nodeFunc) ([]NodeResult, error) {
	job, err := a.Job(ctx, act.Topic, act.IDs[0])
	if err != nil {
		return nil, err
	}
	home := mesh.named(job.Places[0].Node)
	if home == nil || act.Kind == CancelJob { // any node passes a cancel on
		home = mesh.self()
	}
	return runOnEach(ctx, memberList{home}, func(ctx context.Context, m *member, r *NodeResult) error {
		r.job = job.JobID
		return do(ctx, m, r)
	}), nil
}

// cancelJob removes a job from all channels. A consumer that has it already may still finish it.
func (a *Admin) cancelJob(ctx context.Context, mesh memberList, act Action) ([]NodeResult, error) {
	return a.onJob(ctx, mesh, act, func(ctx context.Context, m *member, r *NodeResult) error {
		var answer api.Cancellation
		err := a.nsqd(m).post(ctx, act.requestURI("id", r.job, "interrupt", keepIf(act.Interrupt, "true")), nil, &answer)
		switch answer.Result {
		case "running":
			r.Text = "a consumer has the job and may finish it; its retries are cancelled"
			if act.Interrupt {
				r.Text = "a consumer has the job, and is interrupted if it works over HTTP; its retries are cancelled"
			}
		case "unknown":
			return errors.New("the topic's home has no unfinished job with this id")
		}
		return err
	})
}

// rescheduleJob gives a job a new due time, on the node that stores it.
func (a *Admin) rescheduleJob(ctx context.Context, mesh memberList, act Action) ([]NodeResult, error) {
	return a.onJob(ctx, mesh, act, func(ctx context.Context, m *member, r *NodeResult) error {
		var answer api.Rescheduling
		delay := max(time.Until(act.Due).Milliseconds(), 0)
		err := a.nsqd(m).post(ctx, act.requestURI("id", act.IDs[0], "defer", strconv.FormatInt(delay, 10)), nil, &answer)
		if refusal, ok := errors.AsType[*nodehttp.StatusError](err); ok && refusal.Message == "NOT_FOUND" { // it lacks the route
			return errCannotReschedule
		}
		if answer.Ran {
			r.Text = "a consumer got the job in the last moment, so it runs twice; rescheduled"
		}
		return err
	})
}

// planJob says in which channels a cancel or a reschedule comes too late.
func (p *planner) planJob(ctx context.Context) {
	job, err := p.a.Job(ctx, p.act.Topic, p.act.IDs[0])
	if p.refused = err; err != nil {
		return
	}
	runs := slices.ContainsFunc(job.Places, isInFlight)
	switch {
	case p.act.Kind == RescheduleJob && !p.rules(ctx, p.act.Topic).For(p.act.Topic).Unique.IsZero():
		p.refused = errJobIsUnique
	case runs && p.act.Kind == RescheduleJob:
		p.refused = errJobRuns
	case runs:
		p.plan.Doubts = append(p.plan.Doubts, "this does not stop the consumer that has the job unless you interrupt it, but the job will not be retried")
	}
	t, err := p.a.Topic(ctx, p.act.Topic)
	if err != nil {
		p.refused = err
		return
	}
	for _, c := range t.ChannelRows {
		awaits := func(at api.Location) bool { return at.Channel == c.Name || at.Channel == "" }
		if names.Ephemeral(c.Name) || slices.ContainsFunc(job.Places, awaits) {
			continue
		}
		if p.act.Kind == RescheduleJob {
			p.plan.Doubts = append(p.plan.Doubts, fmt.Sprintf("this also gives the job to the channel %s, which may have finished it", c.Name))
		} else {
			p.plan.Notes = append(p.plan.Notes, fmt.Sprintf("the channel %s may have finished the job", c.Name))
		}
	}
}
