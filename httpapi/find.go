package httpapi

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/names"
	"github.com/nsqmesh/nsqmesh/internal/typed"
	"github.com/nsqmesh/nsqmesh/node"
	"github.com/nsqmesh/nsqmesh/node/access"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

const (
	// findDefault and findMax are the default and the highest number of messages in a page of results.
	findDefault = 100
	findMax     = 1000

	// findTimeout and findMaxTimeout are the default and the longest time to search for one page.
	findTimeout    = 2 * time.Second
	findMaxTimeout = 10 * time.Second

	// findMaxText limits the text to search for, in bytes.
	findMaxText = 4096
)

// addFind adds the message search to the nsqd or lookup API. Results are limited to the topics and dead letters that
// the sender may consume. It is not logged, because its text may be as private as a body.
func addFind(r *router, n *node.Node) {
	r.quiet(opFindMessages, searchNeeds, func(req *http.Request, q *params) (any, error) {
		s, ctx := parseSearch(q), q.withScope(req.Context())
		if q.err != nil {
			return nil, q.err
		}
		var sender *access.Principal
		if openToAnonymous := r.gate.Stranger(req).May(access.Need{Rights: access.Consume}); !openToAnonymous {
			sender = r.gate.Sender(req)
			s.May = func(topic string) bool { return sender.May(access.Need{Rights: access.Consume, Topic: topic}) }
		}
		found, err := n.Find(ctx, s)
		if err != nil {
			return nil, findErrors.translate(err)
		}
		origins := r.checkOrigins(req, q, access.Consume)
		found.Messages = slices.DeleteFunc(found.Messages, func(m api.FoundMessage) bool { return origins.hides(m.Topic, m.Letter) })
		found.Withheld = origins.hasWithheld()
		if s.May != nil {
			topics := q.all("topic")
			hasPattern := len(topics) == 0 || slices.ContainsFunc(topics, func(t string) bool { return !names.ValidTopic(t) })
			mayConsumeAll := s.May("")
			found.Limited = hasPattern && !mayConsumeAll
			admin.HideAttempts(found, sender.May)
		}
		return found, nil
	})
}

// searchNeeds returns the rights that a search needs: to consume each named topic or, if it has only patterns, any one topic.
func searchNeeds(_ *http.Request, q *params) []access.Need {
	var needs []access.Need
	for _, topic := range q.all("topic") {
		if names.ValidTopic(topic) {
			needs = append(needs, access.Need{Rights: access.Consume, Topic: topic, Channel: q.Get("channel")})
		}
	}
	if needs == nil {
		return []access.Need{{Rights: access.Consume, SomeTopic: true}}
	}
	return needs
}

// invalidArg returns a 400 with the code INVALID_NAME for a parameter, followed by an explanation.
func invalidArg(name, format string, args ...any) error {
	return &apiError{http.StatusBadRequest, "INVALID_" + strings.ToUpper(name) + ": " + fmt.Sprintf(format, args...)}
}

// parseSearch reads and checks the parameters of /messages/find. It records the first error in q.
func parseSearch(q *params) node.Search {
	s := node.Search{
		Topics: q.all("topic"), Channel: q.Get("channel"), Text: q.Get("text"), IgnoreCase: q.isOn("ignore_case"), Nodes: q.all("node"),
		From: timestampArg(q, "from"), Until: timestampArg(q, "until"), Next: q.Get("next"),
		WithAttempts: q.isOn("attempts"), WithWorkers: q.isOn("workers"), NoBodies: q.isOn("no_bodies"), IDs: anyIDArg(q),
		NoDead:  q.isOn("no_dead"),
		Most:    q.number("max", findDefault, findMax, invalidArg("max", "max must be from 1 to %d", findMax)),
		Timeout: min(q.duration("timeout", findTimeout, 0, invalidArg("timeout", "timeout must be a duration")), findMaxTimeout),
	}
	if len(s.Topics) == 0 {
		s.Topics = []string{"*"}
	}
	for _, topic := range s.Topics {
		if !names.ValidTopic(topic) && !policy.ValidPattern(topic) {
			q.fail(invalidArg("topic", "no topic can have the name %.100q", topic))
		}
	}
	if s.Channel != "" && !names.ValidChannel(s.Channel) {
		q.fail(invalidArg("channel", "no channel can have the name %.100q", s.Channel))
	}
	if len(s.Text) > findMaxText {
		q.fail(invalidArg("text", "the text may have %d bytes", findMaxText))
	}
	s.ID, s.Job = idArg(q)
	s.States = statesArg(q)
	// The dead-letter commands of every release search this way, and drop what they find.
	s.OwnFields = slices.Equal(s.States, []string{api.Dead}) && !q.isOn("nested")
	if s.Channel != "" && len(s.States) == 1 && s.States[0] == api.Retained {
		q.fail(invalidArg("state", "retained messages are in no channel: search the whole topic"))
	}
	if s.Until != 0 && s.Until <= s.From {
		q.fail(invalidArg("until", "until must be later than from"))
	}
	return s
}

// idArg reads the parameter id, which may name a message or a job. id is 0 unless the text has the form
// of a message id, and job is empty if no_jobs rules that reading out.
func idArg(q *params) (id message.ID, job string) {
	job = q.Get("id")
	if len(job) > names.MaxJobID {
		q.fail(errInvalidJobID)
	} else if parsed, ok := message.ParseID([]byte(strings.ToLower(strings.TrimSpace(job)))); ok {
		id = parsed
	}
	if q.isOn("no_jobs") && job != "" {
		if id == 0 {
			q.fail(invalidArg("id", "%.100q %v", job, node.ErrNoSuchID))
		}
		job = ""
	}
	return id, job
}

// anyIDArg reads the parameter any_id, a list with commas. An empty list is refused, because it would select all messages.
func anyIDArg(q *params) (ids []message.ID) {
	for _, list := range q.all("any_id") {
		for text := range strings.SplitSeq(list, ",") {
			id, ok := message.ParseID([]byte(strings.ToLower(strings.TrimSpace(text))))
			if !ok || len(ids) == findMax {
				q.fail(invalidArg("any_id", "any_id must be up to %d ids of messages, with 16 hex digits each and commas between them", findMax))
				return nil
			}
			ids = append(ids, id)
		}
	}
	return ids
}

// statesArg reads the parameter state, which may be repeated or hold a list with commas.
func statesArg(q *params) (states []string) {
	list := strings.Join(q.all("state"), ",")
	for _, text := range strings.FieldsFunc(list, func(r rune) bool { return r == ',' }) {
		state, err := typed.Word(text, api.Waiting, "in-flight", api.Deferred, api.Dead, api.Retained)
		if err != nil {
			q.fail(invalidArg("state", "state %.100q %v", text, err))
		}
		states = append(states, strings.ReplaceAll(state, "-", "_"))
	}
	return states
}

// timestampArg parses the parameter from or until into Unix nanoseconds. It returns 0 for no limit.
func timestampArg(q *params, name string) int64 {
	text := q.Get(name)
	p, err := typed.ParsePoint(cmp.Or(text, "start"), time.Now())
	id, isID := message.ParseID([]byte(p.ID))
	switch {
	case err != nil:
		q.fail(invalidArg(name, "%s %.100q %v", name, text, err))
	case isID:
		return id.Time()
	case p.End && name == "from":
		return time.Now().UnixNano()
	case !p.Time.IsZero():
		return p.Time.UnixNano()
	case !p.End && text != "" && name == "until": // until=start
		return 1 // earlier than every message
	}
	return 0
}

var findErrors = errorTable{
	{queue.ErrTopicNotFound, http.StatusNotFound, "TOPIC_NOT_FOUND: "},
	{queue.ErrChannelNotFound, http.StatusNotFound, "CHANNEL_NOT_FOUND: "},
	{node.ErrUnknownNode, http.StatusNotFound, "NODE_NOT_FOUND: "},
	{node.ErrNoSuchID, http.StatusBadRequest, "INVALID_ID: "},
	{node.ErrCursor, http.StatusBadRequest, "INVALID_NEXT: "},
	{node.ErrLettersHidden, http.StatusForbidden, "FORBIDDEN: "},
	{context.Canceled, http.StatusRequestTimeout, "CANCELED: "}, // the client is gone
}

// findMessage says which queues of this node have the message with an id, as far as it can read them in a second.
func (a *Nsqd) findMessage(req *http.Request, q *params) (any, error) {
	id, ok := message.ParseID([]byte(q.Get("id")))
	if !ok || id == 0 {
		return nil, errInvalidID
	}
	found, err := a.Node.Find(node.Alone(req.Context()), node.Search{
		Topics: []string{"*"}, ID: id, States: []string{api.Waiting, api.InFlight, api.Deferred}, Most: findDefault, Timeout: time.Second,
	})
	if err != nil {
		return nil, findErrors.translate(err)
	}
	answer := api.Places{Places: []api.Place{}}
	for _, m := range found.Messages {
		if m.ID != id.String() { // a dead letter also matches the id of its original
			continue
		}
		for _, at := range m.Places {
			answer.Places = append(answer.Places, api.Place{Topic: m.Topic, Channel: at.Channel, State: at.State})
		}
	}
	return answer, nil
}
