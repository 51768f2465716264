package pages

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/typed"
	"github.com/nsqmesh/nsqmesh/node/access"
)

// parseAction reads an action from a form or a link. It refuses nothing: invalid values become ones
// that package admin refuses.
func parseAction(req *http.Request) admin.Action {
	a := admin.Action{
		Kind: admin.Kind(req.PathValue("kind")), Topic: strings.TrimSpace(req.FormValue("topic")), Channel: strings.TrimSpace(req.FormValue("channel")),
		Delete: req.FormValue("delete") != "", Interrupt: req.FormValue("interrupt") != "",
		To: strings.TrimSpace(req.FormValue("to")), From: req.FormValue("from"), Client: req.FormValue("client"), Pattern: strings.TrimSpace(req.FormValue("pattern")),
	}
	// Empty values stay, because without them an action takes all.
	a.IDs, a.Timestamps = parseChosen(req.Form["id"])
	a.Nodes = req.Form["node"]
	if a.Kind == admin.CreateTopic || a.Kind == admin.CreateChannel || a.Kind == admin.Publish {
		a.Nodes = formValues(req, "node") // these forms offer any node as an empty value
	}
	if a.Kind == admin.SetPolicy || a.Kind == admin.ChangePolicy {
		a.Policy, a.Unset = parsePolicy(req)
	}
	a.Body = strings.ReplaceAll(req.FormValue("body"), "\r\n", "\n") // a browser sends each line break as CRLF
	a.Defer = parseDelay(strings.TrimSpace(req.FormValue("defer")))
	if a.Kind == admin.RescheduleJob {
		a.Due, _ = parseDue(req) // the action refuses the zero time, and loadJob says why
	}
	if a.Kind == admin.CreateTopic && a.Channel != "" {
		a.Kind = admin.CreateChannel
	} else if a.Kind == admin.CreateChannel && a.Channel == "" { // one form serves both
		a.Kind = admin.CreateTopic
	}
	return a
}

// parseDelay reads a duration or, as /pub does, a number of milliseconds. It returns -1 for any other text, which the action refuses.
func parseDelay(text string) time.Duration {
	if strings.Trim(text, "0123456789") == "" {
		text = "0" + text + "ms" // the 0 makes an empty field mean no delay
	}
	d, err := typed.Duration(text)
	if err != nil || typed.CheckDuration(text) != nil {
		return -1
	}
	return d
}

func formValues(req *http.Request, name string) []string {
	_ = req.ParseForm()
	return slices.DeleteFunc(slices.Clone(req.Form[name]), func(v string) bool { return v == "" })
}

// confirmation is the confirmation page of an action. Its template describes the effect and has the input fields.
type confirmation struct {
	admin.Action

	// Problem says why the submitted fields were refused, or why the action is not possible.
	Problem string

	// Back is the page to return to.
	Back string

	// OfTopic and the next two fields describe the action's subject. At most one of them is set.
	OfTopic   *admin.TopicDetail
	OfChannel *admin.ChannelDetail
	OfNode    *admin.NodeDetail

	// Choices holds the nodes, topics or times that the form offers.
	Choices []choice

	// Rule is the mesh's current policy for the pattern. It is zero if there is none.
	Rule admin.PolicyRule

	// Settings lists those that a policy for the pattern can have.
	Settings []admin.PolicySetting

	// Values holds what the form shows for each setting: the current policy with the user's changes.
	Values map[string]string

	// Plan is the preview of the action with the form's present values.
	Plan api.Plan

	// Since is the starting point that the user typed for a replay. It is set only if that cannot be
	// used, so that she can correct it.
	Since string

	// Understood tells the user how the starting point of a replay was read.
	Understood string

	// Job is the one to cancel or reschedule. It is nil if that is not possible.
	Job *foundMessage

	// Messages has the first of those that the action names.
	Messages []chosenMessage

	// TypedDue and TypedDelay are the new due time of a job and the delay of a publish, as the user typed them.
	TypedDue, TypedDelay string

	// Switch is nil unless a change of a policy only switches an entry of a schedule.
	Switch *entrySwitch
}

// Chosen returns the values that name the action's messages in its form.
func (q confirmation) Chosen() []string {
	all := slices.Clone(q.IDs)
	for i := range min(len(all), len(q.Timestamps)) {
		all[i] = formatChosen(all[i], q.Timestamps[i])
	}
	return all
}

// MayInterrupt reports whether the action may remove a job that a worker is running.
func (q confirmation) MayInterrupt() bool {
	if q.Job != nil {
		return q.Kind == admin.CancelJob && hasState(q.Job.FoundMessage, api.InFlight)
	}
	return q.Kind == admin.DropWaiting && len(q.IDs) > 0 && q.OfChannel != nil && q.OfChannel.InFlight > 0
}

// On returns the nodes that the action concerns.
func (q confirmation) On() []string {
	switch {
	case len(q.Nodes) > 0:
		return q.Nodes
	case q.OfChannel != nil:
		return q.OfChannel.Nodes
	case q.OfTopic != nil:
		return q.OfTopic.Nodes
	}
	return nil
}

// choice is an option of a select, or another value with its name.
type choice struct {
	Name, Value string
	Chosen      bool
}

func (p *Pages) showConfirmation(v *visit) error {
	a, problem := p.readAction(v.req)
	return p.confirm(v, a, problem)
}

// confirm shows the confirmation page of an action. problem describes the error in the previously submitted fields, if any.
func (p *Pages) confirm(v *visit, a admin.Action, problem string) error {
	if !a.Kind.Known() {
		return fmt.Errorf("there is no action %s: %w", a.Kind, admin.ErrNotFound)
	}
	need := a.Kind.Need(a.Topic, a.Channel)
	if v.wasPosted() && (a.Kind == admin.CreateTopic || a.Kind == admin.CreateChannel) { // she may correct the names
		need = a.Kind.Need("", "")
	}
	if err := p.Admin.Allow(v.ctx(), need); err != nil {
		return err
	}
	if !a.HasSubject() {
		return fmt.Errorf("this address does not name the right topic, channel or node for the action %s: %w", a.Kind, admin.ErrNotFound)
	}
	form := confirmation{Action: a, Problem: problem, Back: p.cameFrom(v, a), Switch: switchOf(v.req, a)}
	form.TypedDelay = v.param("defer")
	err := p.loadSubject(v, &form)
	if err == nil {
		err = p.loadChoices(v, &form)
	}
	if err == nil {
		form.Messages, err = p.describeChosen(v, a)
	}
	if err == nil && form.Problem == "" {
		// A form that is not filled in has no plan, and its error is shown when it is sent.
		form.Plan, _ = p.planOf(v.ctx(), form.Action)
	}
	v.Title = kindLabel(a.Kind) + " " + subject(a)
	if form.Switch != nil {
		v.Title = "Switch " + form.Switch.To + " an entry of " + a.Pattern
		form.Plan.Notes = slices.DeleteFunc(form.Plan.Notes, form.Switch.hidesNote)
	}
	v.Body = form
	return err
}

// Warnings returns the plan's warnings as the form shows them. The plan writes them in lower case for the command
// line, and some begin with the name of a topic or node, which must keep its case: "orders" is not "Orders". So a
// warning is capitalized only if its first word is one of the ordinary words that are listed here.
func (q confirmation) Warnings() []string {
	return mapSlice(q.Plan.Warnings(), func(w string) string {
		if first, _, _ := strings.Cut(w, " "); slices.Contains([]string{"this", "only", "messages", "ephemeral", "node"}, first) {
			return capital(w)
		}
		return w
	})
}

// Consent returns the value by which the form says that the user saw its warnings.
func (q confirmation) Consent() string { return consentTo(q.Action, q.Plan) }

// consentTo returns the consent to an action with a plan. If that plan drops no unfinished message, the
// consent holds only as long as that is so.
func consentTo(a admin.Action, plan api.Plan) string {
	isLoss := func(d api.Drop) bool { return d.Messages > 0 && d.State != api.Retained }
	consent := consentFor(a)
	if consent != "" && !slices.ContainsFunc(plan.Drops, isLoss) {
		consent += " without a loss"
	}
	return consent
}

// consentFor returns the consent to the losses of an action: a fingerprint of the form's fields that affect the plan. If
// it changes, the user must see the warnings again. It is empty if the action needs no consent.
func consentFor(a admin.Action) string {
	switch {
	case a.Pattern != "":
		return fmt.Sprint(a.Pattern, " ", a.Policy, " ", a.Unset)
	case a.Delete:
		return "delete"
	case a.Kind == admin.CancelJob, a.Kind == admin.RescheduleJob, a.Kind == admin.DropWaiting && len(a.IDs) == 0,
		a.Kind == admin.EmptyTopic, a.Kind == admin.EmptyChannel, a.Kind == admin.DeleteTopic, a.Kind == admin.DeleteChannel:
		return string(a.Kind)
	}
	return a.From + a.To
}

// needsConsent reports whether a submitted form must be shown again before its action runs: the user has not seen its
// warnings, or has typed a replay's starting point as free text and must see how that was understood.
func (p *Pages) needsConsent(req *http.Request, a admin.Action) (bool, error) {
	if a.Kind == admin.Replay && typedPoint(req) != "" {
		return true, nil
	}
	if acceptsLosses(req, a) {
		return false, nil
	}
	plan, err := p.planOf(req.Context(), a)
	return len(plan.Warnings()) > 0 && req.FormValue("consent") != consentTo(a, plan), err
}

// acceptsLosses reports whether a form was submitted from a question that named the losses of its action.
func acceptsLosses(req *http.Request, a admin.Action) bool {
	return req.FormValue("consent") == consentFor(a)
}

// planOf returns the preview of an action. The note that the target of a move may overflow becomes a warning, because
// the user types that target into the form, and only a warning brings the form back.
func (p *Pages) planOf(ctx context.Context, a admin.Action) (api.Plan, error) {
	r, err := p.Admin.Preview(ctx, a)
	if err != nil {
		return api.Plan{}, err
	}
	plan := r.Plan
	if i := slices.IndexFunc(plan.Notes, admin.IsOverflowWarning); i >= 0 {
		plan.Doubts = slices.Insert(plan.Doubts, 0, plan.Notes[i])
		plan.Notes = slices.Delete(plan.Notes, i, i+1)
	}
	return plan, nil
}

// loadSubject adds the details of the channel, topic or node that the action concerns to the form.
func (p *Pages) loadSubject(v *visit, form *confirmation) (err error) {
	switch {
	case form.Kind == admin.CreateTopic, form.Kind == admin.CreateChannel: // there is nothing to load yet
	case form.Kind.NeedsOnlyOrigins(form.Topic) && !admin.UserOf(v.ctx()).Sees(form.Topic): // a team takes its own letters
	case form.Channel != "":
		if form.OfChannel, err = p.Admin.Channel(v.ctx(), form.Topic, form.Channel); err != nil {
			return err
		}
		v.addCoverage(form.OfChannel.Coverage)
	case form.Topic != "":
		form.OfTopic, err = p.Admin.Topic(v.ctx(), form.Topic)
		if _, missing := admin.NotFound(err); missing && form.Kind == admin.Publish { // publishing creates the topic
			form.OfTopic = &admin.TopicDetail{}
		} else if err != nil {
			return err
		}
		v.addCoverage(form.OfTopic.Coverage)
	case len(form.Nodes) > 0:
		if form.OfNode, err = p.Admin.Node(v.ctx(), form.Nodes[0]); err != nil {
			return err
		}
	}
	return nil
}

// loadChoices adds what the user can choose from to a form whose subject is loaded.
func (p *Pages) loadChoices(v *visit, form *confirmation) error {
	switch form.Kind {
	case admin.CreateTopic, admin.CreateChannel, admin.Publish:
		chosen := cmp.Or(strings.Join(form.Nodes, ""), p.Name)
		for _, n := range v.mesh.Nodes {
			anyNodeWillDo := form.Kind != admin.Publish || len(form.OfTopic.Nodes) == 0
			if (anyNodeWillDo || slices.Contains(form.OfTopic.Nodes, n.Name)) && n.Answers {
				form.Choices = append(form.Choices, choice{n.Name, n.Name, n.Name == chosen})
			}
		}
	case admin.Move, admin.MoveWaiting:
		for _, t := range v.mesh.Topics[:min(len(v.mesh.Topics), maxPerPage)] {
			form.Choices = append(form.Choices, choice{Value: t.Name})
		}
	case admin.CancelJob, admin.RescheduleJob:
		return p.loadJob(v, form)
	case admin.Replay:
		return p.previewReplay(v, form)
	case admin.SetPolicy, admin.ChangePolicy, admin.DeletePolicy:
		return p.preparePolicy(v, form)
	}
	return nil
}

// cameFrom returns the page that linked to the confirmation or, if that is unknown, the page of the action's subject.
func (p *Pages) cameFrom(v *visit, a admin.Action) string {
	if back := v.param("back"); back != "" {
		return p.Admin.LocalPath(back)
	}
	u, err := url.Parse(v.req.Referer())
	if err == nil && u.Host == v.req.Host && !strings.HasPrefix(u.Path, p.BasePath+"/actions/") && !strings.HasPrefix(u.Path, p.BasePath+"/login") {
		return p.Admin.LocalPath(withParams(u, "done", ""))
	}
	switch {
	case a.Kind.NeedsOnlyOrigins(a.Topic): // a team may not see that topic's page
		return p.BasePath + deadLettersPath
	case a.Channel != "":
		return p.channelLink(a.Topic, a.Channel)
	case a.Topic != "":
		return p.topicLink(a.Topic)
	case len(a.Nodes) > 0:
		return p.nodeLink(a.Nodes[0])
	}
	return p.BasePath + "/"
}

// explain says why the user is refused.
func (v *visit) explain(err error) string {
	r, namesRight := errors.AsType[*access.Refusal](err)
	switch {
	case errors.Is(err, admin.ErrTLSRequired):
		return "This node requires TLS, so it handles messages only over HTTPS. Give the web UI a certificate with --admin-tls-cert."
	case !namesRight, v.ReadOnly && r.Need.Rights != access.View:
		return "Actions and messages are turned off on this node (--admin-read-only)."
	case v.NoLogin && v.User.Role == access.Admin: // even the admin role is not enough
		return "This node checks its clients or keeps its own ports private, and these pages have no login. Give them users with --auth-file."
	case v.User.Name == "" || v.User.Role == access.Nobody:
		return fmt.Sprintf("This needs the role %s, or %s.", r.Need.Rights.Role(), r.Need)
	}
	return fmt.Sprintf("This needs the role %s, and %s has the role %s.", r.Need.Rights.Role(), v.User.Name, v.User.Role)
}

// errAskAgain means that a form must be shown again before its action runs.
var errAskAgain = errors.New("the form must be shown again")

// do performs a confirmed action and redirects to the page that the user came from. If the action is refused, it shows the form
// again with the submitted values.
func (p *Pages) do(w http.ResponseWriter, req *http.Request) {
	a, problem := p.readAction(req)
	done, err := p.forms.once(req, func() (*outcome, error) {
		if problem != "" {
			return nil, errAskAgain
		}
		return p.perform(req, a)
	})
	_, gone := admin.NotFound(err)
	switch {
	case err == nil && done.next != "":
		http.Redirect(w, req, done.link(), http.StatusSeeOther)
		return
	case gone && (a.Kind == admin.DeleteTopic || a.Kind == admin.DeleteChannel):
		p.render(w, p.visit(req), http.StatusOK, "error", "Nothing left to delete", subject(a)+" is already gone.")
		return
	}
	p.page("confirm", "", func(v *visit) error {
		switch {
		case err == nil:
			problem = done.Text
		case errors.Is(err, admin.ErrForbidden):
			problem, v.refused = "Not allowed. "+v.explain(err), true
		case !errors.Is(err, errAskAgain):
			problem = notDone(admin.Cause(err))
		}
		return p.confirm(v, a, problem)
	})(w, req)
}

// perform carries out the action of a form. After an error nothing has changed.
func (p *Pages) perform(req *http.Request, a admin.Action) (*outcome, error) {
	back := p.Admin.LocalPath(req.FormValue("back"))
	if a.Kind == admin.ChangePolicy && len(a.Policy)+len(a.Unset) == 0 {
		return unchangedPolicy(req, back)
	}
	if mustAsk, err := p.needsConsent(req, a); mustAsk {
		return nil, errAskAgain
	} else if err != nil {
		return nil, err
	}
	what := a
	if a.Kind == admin.Disconnect { // a connection belongs to a node; the channel only serves the redirect
		what.Topic, what.Channel = "", ""
	}
	what.Skip = a.Kind == admin.Replay && acceptsLosses(req, a)
	result, err := p.Admin.Do(req.Context(), what)
	if err != nil {
		return nil, err
	}
	if problem := failureOf(result); problem != "" {
		return &outcome{Class: failed, Text: problem}, nil
	}
	done := outcomeOf(result, switchOf(req, a))
	done.next = p.pageAfter(a, succeeded(result), pageOfJob(back, result))
	return done, nil
}

// pageAfter returns the page to redirect to: back, unless the action created something or may have removed the subject
// of that page. Even a delete that fails on some nodes does that, and an ephemeral queue goes with its last user.
func (p *Pages) pageAfter(a admin.Action, done bool, back string) string {
	path, _, _ := strings.Cut(back, "?")
	below := func(link string) bool { return path == link || strings.HasPrefix(path, link+"/") }
	mayEndChannel := a.Kind == admin.DeleteChannel || (a.Kind == admin.Disconnect && isEphemeral(a.Channel))
	mayEndTopic := a.Kind == admin.DeleteTopic || (isEphemeral(a.Topic) && (mayEndChannel || a.Delete))
	switch {
	case mayEndTopic && below(p.topicLink(a.Topic)):
		return p.BasePath + "/topics"
	case mayEndChannel && below(p.channelLink(a.Topic, a.Channel)):
		return p.topicLink(a.Topic)
	case !done:
	case a.Kind == admin.CreateTopic:
		return p.topicLink(a.Topic)
	case a.Kind == admin.CreateChannel:
		return p.channelLink(a.Topic, a.Channel)
	case a.Kind == admin.ForgetNode:
		return p.BasePath + "/nodes"
	}
	return back
}

func isEphemeral(name string) bool { return strings.HasSuffix(name, "#ephemeral") }

// actionBar returns the action links for a topic or, if channel is set, for a channel.
func (p *Pages) actionBar(v *visit, topic, channel string, q *admin.Queue) (bar []link) {
	add := func(ofTopic, ofChannel admin.Kind, word string, danger bool) {
		kind := ofTopic
		if channel != "" {
			kind = ofChannel
		}
		if kind != "" && v.MayOn(kind, topic, channel) {
			bar = append(bar, link{Label: word, Path: p.actionLink(kind, "topic", topic, "channel", channel), Danger: danger})
		}
	}
	if v.MayConsume(topic, channel) {
		bar = append(bar, link{Label: "View messages", Path: p.BasePath + "/messages" + admin.Query("topic", topic, "channel", channel)})
		if v.mesh.IsDeadLetterTopic(topic) {
			bar = append(bar, p.letterErrorsLink(topic, channel))
		}
	}
	if q.Paused > 0 {
		add(admin.UnpauseTopic, admin.UnpauseChannel, "Unpause", false)
	}
	if q.Paused < len(q.Nodes) || q.Paused == 0 { // Paused counts nodes, and a queue may be on none
		add(admin.PauseTopic, admin.PauseChannel, "Pause", false)
	}
	if q.InFlight > 0 {
		add("", admin.Requeue, "Release all in flight", false)
	}
	if q.Deferred > 0 && v.HasNode {
		add("", admin.Retry, "Retry all now", false)
	}
	add(admin.Publish, "", "Publish", false)
	if q.Safety.Retention() != "" {
		add("", admin.Replay, "Replay", false)
		if channel == "" && v.May(admin.Replay) {
			bar = append(bar, link{Label: "Replay", Path: p.BasePath + "/replay" + admin.Query("topic", topic)})
		}
	}
	add(admin.EmptyTopic, admin.EmptyChannel, "Empty", true)
	add(admin.DeleteTopic, admin.DeleteChannel, "Delete", true)
	return bar
}

// tombstoneLinks returns the link that hides a node from the lookups of a topic or, if it is hidden, lists it again.
func (p *Pages) tombstoneLinks(topic, node string, tombstoned bool) []link {
	if tombstoned && !p.InNode() { // a tombstone in a stock nsqlookupd can only expire
		return nil
	}
	k, word := admin.Tombstone, "Tombstone"
	if tombstoned {
		k, word = admin.Untombstone, "Remove the tombstone"
	}
	return []link{{Label: word, Path: p.actionLink(k, "topic", topic, "node", node), Of: topic + " on " + node}}
}
