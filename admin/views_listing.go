package admin

import (
	"cmp"
	"context"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/access"
	"github.com/nsqmesh/nsqmesh/node/typed"
)

// Listing has the rows of one moment, all at once. Commands print their lists from it.
type Listing struct {
	Coverage
	Nodes    []NodeRow    `json:"nodes"`
	Topics   []TopicRow   `json:"topics"`
	Channels []ChannelRow `json:"channels"`
	Stuck    []Alert      `json:"stuck"` // the alerts of these topics and channels, the most urgent first

	Details    []*TopicDetail   `json:"details,omitempty"`     // with=details: of each named topic that exists
	Consumers  []ClientRow      `json:"consumers,omitempty"`   // with=consumers
	Keys       map[string][]Key `json:"keys,omitempty"`        // with=keys: the longest, by topic/channel
	KeysHidden bool             `json:"keys_hidden,omitempty"` // some are left out, because the user may not consume their channel

	Errors map[string][]api.Failure `json:"errors,omitempty"` // with=errors: the latest, by topic/channel, of up to 20 that the user may consume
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
	return &Listing{Coverage: s.Coverage, Nodes: s.Nodes, Topics: part.Topics, Channels: part.Channels, Stuck: withNextSteps(part.stuckAlerts())}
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
