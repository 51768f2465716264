package inspect

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/internal/attempts"
	"github.com/nsqmesh/nsqmesh/node/internal/peers"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// Once a page of a search is complete, all nodes are asked about the deliveries of its messages,
// because a worker may be connected to any of them. The question travels as a round without scopes.

const (
	// attemptsTimeout is how long a page waits for the records of a node.
	attemptsTimeout = 3 * time.Second

	// maxReports limits one node's answer, which must stay below maxSearchAnswer.
	maxReports = 20_000
)

// wantedAttempts asks for the deliveries of some messages of a topic.
type wantedAttempts struct {
	Topic string `json:"topic"`

	// Channel is empty for all channels.
	Channel string `json:"channel,omitempty"`

	// IDs is sorted.
	IDs []message.ID `json:"ids"`
}

// attemptsAnswer is what one node knows about the wanted deliveries.
type attemptsAnswer struct {
	Channels []channelReports `json:"channels"`
	Reach    attempts.Reach   `json:"reach"`

	// IsCut is set if the node has more than maxReports.
	IsCut bool `json:"cut,omitempty"`

	// arrived is when the asking node got the answer. The ages in it count from then.
	arrived time.Time
}

// channelReports holds one node's reports about the deliveries of one channel.
type channelReports struct {
	Topic   string            `json:"topic"`
	Channel string            `json:"channel"`
	Reports []attempts.Report `json:"reports"`
}

// attemptsHere returns this node's reports about the wanted deliveries.
func (in *Inspector) attemptsHere(wanted []wantedAttempts) *attemptsAnswer {
	a, room := &attemptsAnswer{Reach: in.o.Broker.AttemptsReach()}, maxReports
	for _, w := range wanted {
		t := in.o.Broker.FindTopic(w.Topic)
		if t == nil {
			continue
		}
		for channel, reports := range t.Attempts(w.Channel, w.IDs, &a.Reach) {
			a.Channels = append(a.Channels, channelReports{w.Topic, channel, reports[:min(len(reports), room)]})
			if room -= len(reports); room < 0 {
				a.IsCut = true
				return a
			}
		}
	}
	return a
}

// subject is a message whose attempts a page shows.
type subject struct {
	topic string

	// channel is empty for all channels. Otherwise it may be the only one that the user has a right to.
	channel string

	id message.ID

	// published tells the message from others with its id. It is 0 if it is not known.
	published int64

	// into is the list that gets the attempts.
	into *[]api.Attempt

	// places holds the locations of the message. Those in flight get their workers.
	places []api.Location
}

// messageName finds the reports about a message.
type messageName struct {
	topic string
	id    message.ID
}

// reportsByChannel holds the reports of all nodes about one messageName.
type reportsByChannel map[string][]attempts.Received

// addAttempts adds the deliveries of its messages to a page. If the whole search has matched nothing,
// it adds those of the message that was sought by its id, which may have been finished.
func (in *Inspector) addAttempts(ctx context.Context, s *Search, found *api.Found, matchedNothing, alone bool) {
	subjects := subjectsOf(found.Messages, s.Channel)
	if id := cmp.Or(s.ID, parseID(s.Text)); matchedNothing && id != 0 {
		for _, topic := range in.topicsOf(s) {
			subjects = append(subjects, subject{topic: topic, channel: s.Channel, id: id, into: &found.Attempts})
		}
	}
	found.Records = in.showAttempts(ctx, subjects, alone)
	found.Channels = in.channelsOf(found, s.Channel)
}

// channelsOf returns the searched channels of each topic on a page. wanted is empty for all.
func (in *Inspector) channelsOf(found *api.Found, wanted string) map[string][]string {
	all := map[string][]string{}
	for i := range found.Messages {
		all[found.Messages[i].Topic] = nil
	}
	for i := range found.Attempts {
		all[found.Attempts[i].Topic] = nil
	}
	for topic := range all {
		searched := []string{}
		for _, channel := range in.o.Channels(topic) {
			if wanted == "" || channel == wanted {
				searched = append(searched, channel)
			}
		}
		slices.Sort(searched)
		all[topic] = slices.Compact(searched)
	}
	return all
}

// addWorkers names the workers of a page's messages in flight, and leaves their attempts out.
func (in *Inspector) addWorkers(ctx context.Context, s *Search, found *api.Found, alone bool) {
	isInFlight := func(p api.Location) bool { return p.State == api.InFlight }
	subjects := slices.DeleteFunc(subjectsOf(found.Messages, s.Channel), func(one subject) bool {
		return !slices.ContainsFunc(one.places, isInFlight)
	})
	in.showAttempts(ctx, subjects, alone)
	for i := range found.Messages {
		found.Messages[i].Attempts = nil
	}
}

// showAttempts asks the nodes about the subjects, and adds the answers to their page. It returns how
// complete those are, or nil without any subject.
func (in *Inspector) showAttempts(ctx context.Context, subjects []subject, alone bool) *api.AttemptRecords {
	if len(subjects) == 0 {
		return nil
	}
	members := in.o.Peers.WithLeavers() // a node that holds no messages may have had workers
	asked := members.Where(func(m peers.Member) bool { return m.Self || !alone })
	answers, absent := in.askForAttempts(ctx, asked, subjects)
	reports := collectReports(answers, members)
	for _, one := range subjects {
		one.show(reports[messageName{one.topic, one.id}])
	}
	retains := slices.ContainsFunc(subjects, func(one subject) bool { return in.o.PolicyOf(one.topic).Retains() })
	return describeRecords(answers, absent, retains)
}

// parseID returns the message id that a text spells, or 0.
func parseID(text string) message.ID {
	if id, ok := message.ParseID([]byte(strings.ToLower(text))); ok {
		return id
	}
	return 0
}

// subjectsOf returns the messages of a page. A dead letter also stands for its original, unless the
// page has that too.
func subjectsOf(page []api.FoundMessage, channel string) (all []subject) {
	for i := range page {
		m := &page[i]
		if l := m.Letter; l != nil && l.OriginalID != "" {
			isOriginal := func(other api.FoundMessage) bool { return other.ID == l.OriginalID && other.Topic == l.Topic }
			if !slices.ContainsFunc(page, isOriginal) {
				all = append(all, subject{topic: l.Topic, channel: l.Channel, id: parseID(l.OriginalID), published: l.Published, into: &m.Attempts})
			}
		}
		all = append(all, subject{
			topic: m.Topic, channel: channel, id: parseID(m.ID), published: m.Timestamp.UnixNano(), into: &m.Attempts, places: m.Places,
		})
	}
	return all
}

// askForAttempts asks members for their reports about the subjects.
func (in *Inspector) askForAttempts(ctx context.Context, members peers.Members, subjects []subject) ([]peers.Answer[*attemptsAnswer], peers.Missing) {
	type queueName struct{ topic, channel string }
	ids := map[queueName][]message.ID{}
	for _, one := range subjects {
		name := queueName{one.topic, one.channel}
		ids[name] = append(ids[name], one.id)
	}
	var q roundQuestion
	for name, list := range ids {
		slices.Sort(list)
		q.Attempts = append(q.Attempts, wantedAttempts{name.topic, name.channel, slices.Compact(list)})
	}
	ask := func(ctx context.Context, m peers.Member) (*attemptsAnswer, error) {
		a, err := in.searchCall.Ask(ctx, in.o.Peers, m.ID, q)
		if a.Attempts != nil {
			a.Attempts.arrived = time.Now()
		}
		return a.Attempts, err
	}
	return peers.Gather(ctx, in.o.Peers, members, peers.CallOptions{Timeout: attemptsTimeout}, ask)
}

// collectReports sorts the reports of all nodes by message and channel.
func collectReports(answers []peers.Answer[*attemptsAnswer], members peers.Members) map[messageName]reportsByChannel {
	all := map[messageName]reportsByChannel{}
	for _, a := range answers {
		if a.Value == nil {
			continue
		}
		for _, c := range a.Value.Channels {
			for _, r := range c.Reports {
				workersNode := a.From
				if r.Role != attempts.Direct {
					workersNode, _ = members.Find(r.NodeID)
				}
				name := messageName{c.Topic, r.ID}
				if all[name] == nil {
					all[name] = reportsByChannel{}
				}
				received := attempts.Received{Report: r, From: a.From.Name, Node: workersNode.Name, Began: a.Value.arrived.Add(-r.Age)}
				all[name][c.Channel] = append(all[name][c.Channel], received)
			}
		}
	}
	return all
}

// show adds the subject's deliveries to its page.
func (s *subject) show(reports reportsByChannel) {
	isOfAnother := func(r attempts.Received) bool { return s.published != 0 && r.Published != s.published }
	for _, channel := range slices.Sorted(maps.Keys(reports)) {
		if s.channel != "" && channel != s.channel {
			continue
		}
		for _, r := range attempts.Merge(slices.DeleteFunc(slices.Clone(reports[channel]), isOfAnother)) {
			a := describeAttempt(s.topic, channel, &r)
			*s.into = append(*s.into, a)
			if r.IsInFlight {
				s.nameWorker(&a)
			}
		}
	}
}

// nameWorker adds the worker of an attempt to the place where that is in flight.
func (s *subject) nameWorker(a *api.Attempt) {
	for i := range s.places {
		if p := &s.places[i]; p.State == api.InFlight && p.Channel == a.Channel && p.Attempts == a.Number {
			p.Worker, p.WorkerNode = a.Worker, a.Node
			p.HeldMs = a.TookMs
			p.Abandoned = a.Outcome != api.AttemptRunning && a.Outcome != api.AttemptFinished
		}
	}
}

// describeAttempt converts a delivery for the API.
func describeAttempt(topic, channel string, r *attempts.Received) api.Attempt {
	texts := queue.Failure{Worker: r.Worker, Error: r.Error}.Cleaned()
	a := api.Attempt{Topic: topic, Channel: channel, Number: int(r.Attempt), Node: r.Node, Outcome: r.Outcome, OverHTTP: r.IsOverHTTP}
	if !r.IsStandIn {
		a.Worker = texts.Worker
	}
	if r.Error != attempts.Disconnected { // the outcome says more exactly who is gone
		a.Error = texts.Error
	}
	if r.Role != attempts.Adopted {
		a.Started, a.TookMs = apiTime(r.Began), r.Took.Milliseconds()
	}
	if r.Outcome != api.AttemptRunning {
		a.Ended = apiTime(r.Began.Add(r.Took))
	}
	return a
}

func apiTime(t time.Time) time.Time { return t.UTC().Round(time.Millisecond) }

// describeRecords says how far back the answers go, and which nodes they lack. retains is set if first
// successes are recorded.
func describeRecords(answers []peers.Answer[*attemptsAnswer], absent peers.Missing, retains bool) *api.AttemptRecords {
	all := &api.AttemptRecords{Nodes: []api.NodeRecords{}, Missing: []api.Unsearched{}}
	lacks := func(node, why string) { all.Missing = append(all.Missing, api.Unsearched{Node: node, Reason: why}) }
	for _, m := range absent {
		lacks(m.Name, unsearched(m.Why))
	}
	for _, answer := range answers {
		switch name, a := answer.From.Name, answer.Value; {
		case a == nil:
			lacks(name, "runs an older release")
		case a.IsCut:
			lacks(name, "has too many for one page")
		default:
			one := api.NodeRecords{Node: name, Since: apiTime(a.arrived.Add(-a.Reach.Failures))}
			if retains {
				one.FirstSuccessesSince = apiTime(a.arrived.Add(-a.Reach.FirstSuccesses))
			}
			all.Nodes = append(all.Nodes, one)
		}
	}
	slices.SortFunc(all.Nodes, func(a, b api.NodeRecords) int { return cmp.Compare(a.Node, b.Node) })
	slices.SortFunc(all.Missing, func(a, b api.Unsearched) int { return cmp.Compare(a.Node, b.Node) })
	return all
}
