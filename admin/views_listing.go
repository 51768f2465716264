package admin

import (
	"cmp"
	"context"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/typed"
	"github.com/nsqmesh/nsqmesh/node/access"
)

// Listing has the rows of one moment, all at once. Commands print their lists from it.
type Listing struct {
	Coverage
	Nodes    []NodeRow    `json:"nodes"`
	Topics   []TopicRow   `json:"topics"`
	Channels []ChannelRow `json:"channels"`

	// Stuck has the alerts of these topics and channels, the most urgent first.
	Stuck []Alert `json:"stuck"`

	// Details describes each named topic that exists. It needs with=details.
	Details []*TopicDetail `json:"details,omitempty"`

	// Consumers lists the connections to these channels. It needs with=consumers.
	Consumers []ClientRow `json:"consumers,omitempty"`

	// Keys has the ordering keys behind which most messages wait, by topic/channel. It needs
	// with=keys.
	Keys map[string][]Key `json:"keys,omitempty"`

	// KeysHidden is set if some keys are left out, because the user may not consume their channel.
	KeysHidden bool `json:"keys_hidden,omitempty"`

	// Errors has the latest failed deliveries by topic/channel, for up to 20 channels that the user
	// may consume. It needs with=errors.
	Errors map[string][]api.Failure `json:"errors,omitempty"`
}

var errInvalidThreshold = &apiError{http.StatusBadRequest, "INVALID_THRESHOLD"}

// showListing answers with a Listing: ?topic= (repeatable), ?with= (repeatable), ?depth= and ?behind=.
func (a *Admin) showListing(req *http.Request) (any, error) {
	ctx, q := req.Context(), req.URL.Query()
	limits, err := a.Alerts.changedBy(q)
	if err != nil {
		return nil, errInvalidThreshold
	}
	topics := q["topic"]
	for _, topic := range topics {
		if err := a.allowView(ctx, topic); err != nil {
			return nil, err
		}
	}
	s, err := a.State(ctx)
	if err != nil {
		return nil, err
	}
	named := func(topic string) bool { return len(topics) == 0 || slices.Contains(topics, topic) }
	l := a.listing(s, named, limits)
	l.Limited = l.Limited && len(topics) == 0 // the user may view all topics that were named, so none is hidden
	if slices.Contains(q["with"], "keys") {
		a.addLongestKeys(ctx, l)
	}
	if slices.Contains(q["with"], "errors") {
		a.addErrors(ctx, s, l)
	}
	if slices.Contains(q["with"], "consumers") {
		replies := askAll[statsAnswer](ctx, a, s.members.answering(), "/stats?format=json")
		l.Coverage = l.And(replies.coverage(""))
		l.Consumers = visible(named, visibleClients(ctx, consumersOf(replies)), func(c ClientRow) string { return c.Topic })
	}
	if slices.Contains(q["with"], "details") && len(topics) > 0 {
		for i := range l.Topics {
			d, err := a.topicIn(ctx, s, l.Topics[i].Name)
			if err != nil {
				return nil, err
			}
			l.Details = append(l.Details, d)
		}
	}
	return l, nil
}

// changedBy returns the thresholds with the values of ?depth= and ?behind=, where those are given.
func (t Thresholds) changedBy(q url.Values) (Thresholds, error) {
	var depthErr, behindErr error
	if q.Has("depth") {
		t.Depth, depthErr = typed.Count(q.Get("depth"))
	}
	if q.Has("behind") {
		t.Behind, behindErr = time.ParseDuration(q.Get("behind"))
	}
	return t, cmp.Or(depthErr, behindErr)
}

// listing returns the rows and alerts of the named topics. If limits differs from the node's alert thresholds, it works
// out the alerts again on copies of the rows.
func (a *Admin) listing(s *MeshState, named topicFilter, limits Thresholds) *Listing {
	part := *s
	part.Uncounted = s.Uncounted.OfTopics(named)
	part.Topics = visible(named, s.Topics, func(t TopicRow) string { return t.Name })
	part.Channels = visible(named, s.Channels, func(c ChannelRow) string { return c.Topic })
	if limits != a.Alerts {
		detector := s.newStuckDetector(limits)
		for i := range part.Channels {
			part.Channels[i].Stuck, part.Channels[i].Why = "", ""
			detector.diagnoseChannel(&part.Channels[i])
		}
		for i := range part.Topics {
			part.Topics[i].Stuck, part.Topics[i].Why = "", ""
			detector.diagnoseTopic(&part.Topics[i])
		}
	}
	return &Listing{Coverage: part.Coverage, Nodes: s.Nodes, Topics: part.Topics, Channels: part.Channels, Stuck: withNextSteps(part.stuckAlerts())}
}

// addLongestKeys adds, for each channel, the ordering keys behind which most messages wait. Keys are parts of bodies,
// so they need the right to consume.
func (a *Admin) addLongestKeys(ctx context.Context, l *Listing) {
	l.Keys = map[string][]Key{}
	for i := range l.Channels {
		c := &l.Channels[i]
		switch {
		case c.Keys == nil || c.Keys.Behind == 0:
		case UserOf(ctx).May(access.Need{Rights: access.Consume, Topic: c.Topic, Channel: c.Name}):
			l.Keys[c.Topic+"/"+c.Name] = a.LongestKeys(ctx, c)
		default:
			l.KeysHidden = true
		}
	}
}
