package transfer

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/node/internal/peers"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// A forecast goes the way of a forwarded publish, and stores nothing. It reports only certain refusals: a node that was not asked or does not
// answer in time might take the message.
//
// A node's own obstacle would not do for nsqmesh_topic_refusing, on which a critical alert rests: a node that drains, has
// a full disk or is not the topic's home has one, and yet its publishers succeed as long as another node takes over.

const (
	// forecastTimeout is short, because a scrape or a page waits for the forecast.
	forecastTimeout = 500 * time.Millisecond

	// forecastNodes limits the nodes that are asked in turn, so that the cost does not grow with the mesh.
	forecastNodes = 16

	// forecastTopics limits the topics in one question.
	forecastTopics = 1000
)

// Destination says which nodes may take a publish.
type Destination struct {
	Safety policy.Safety

	// WithoutDefault is the safety that a node of release 1.2 is asked for instead.
	WithoutDefault policy.Safety

	// Home is the only place that may take the publish. It is zero if the topic has no home.
	Home policy.Home
}

// forecastQuestion asks a node which of some topics it would refuse. The answer maps each of those to
// its encoded Result.
type forecastQuestion struct {
	Safety policy.Safety `json:"safety"`
	Topics []string      `json:"topics"`
}

// forecastCall is answered with the encoded Result for each topic that the node would not take.
var forecastCall = peers.Call[forecastQuestion, map[string][]byte]{
	Name: "forecast", Question: peers.JSON[forecastQuestion](1 << 20), Answer: peers.JSON[map[string][]byte](1 << 20),
}

// AnswerForecasts lets other nodes ask which topics this node would refuse, so that they can raise an alert before a
// publish fails. obstacle returns the error that a batch would get here.
func (s *Sender) AnswerForecasts(obstacle func(Batch) error) {
	forecastCall.Handle(s.o.Peers, func(_ context.Context, q forecastQuestion) (map[string][]byte, error) {
		declined := map[string][]byte{}
		for _, topic := range q.Topics {
			if err := obstacle(Batch{Topic: topic, Safety: q.Safety}); err != nil {
				declined[topic] = Decline(err).encode()
			}
		}
		return declined, nil
	})
}

// Forecast predicts which publishes would fail even after forwarding. localErrs has the errors of the topics that this
// node cannot store, grouped by the nodes that could. It returns the error that a publisher would get, by topic.
func (s *Sender) Forecast(ctx context.Context, localErrs map[Destination]map[string]error) map[string]error {
	destinations := slices.Collect(maps.Keys(localErrs))
	results, _ := peers.Each(ctx, forecastTimeout, destinations, func(ctx context.Context, d Destination) (map[string]Result, error) {
		declined := map[string]Result{}
		for topics := range slices.Chunk(slices.Sorted(maps.Keys(localErrs[d])), forecastTopics) {
			maps.Copy(declined, s.declinedByAll(ctx, d, topics))
		}
		return declined, nil
	})
	refused := map[string]error{}
	for i, d := range destinations {
		for topic, remote := range results[i] {
			refused[topic] = s.forecastError(d, localErrs[d][topic], remote)
		}
	}
	return refused
}

// declinedByAll asks the nodes to which a publish would be forwarded, and returns the topics that all would decline. It
// reports only certain refusals, so it returns nil if a node does not answer or there are too many to ask.
func (s *Sender) declinedByAll(ctx context.Context, d Destination, topics []string) map[string]Result {
	if s.awaitsFirstJournal(d) {
		return nil
	}
	declined := map[string]Result{}
	for _, topic := range topics {
		declined[topic] = Decline(ErrNoTarget)
	}
	for asked, m := range s.candidates(d, topics[0]) { // any topic will do: it affects only the order of the nodes
		if len(declined) == 0 || asked == forecastNodes {
			return nil
		}
		q := forecastQuestion{d.Safety, slices.Sorted(maps.Keys(declined))}
		if s.o.Peers.LacksDurableDefault(m.ID) {
			q.Safety = d.WithoutDefault
		}
		answers, err := forecastCall.Ask(ctx, s.o.Peers, m.ID, q)
		if err != nil {
			return nil
		}
		for topic, earlier := range declined {
			sh := &shipment{Batch: Batch{Topic: topic, Safety: d.Safety}, kind: Forwarded, home: d.Home}
			if answers[topic] != nil {
				declined[topic] = earlier.then(decodeResult(answers[topic]))
			} else if s.checkTarget(sh, m, s.lackedChannels(m.ID, topic)) == nil {
				delete(declined, topic)
			}
		}
	}
	return declined
}

// awaitsFirstJournal reports whether the mesh has no replicated journal yet, but enough nodes for one. A publish would
// then create it and succeed, so no refusal must be predicted.
func (s *Sender) awaitsFirstJournal(d Destination) bool {
	if !d.Safety.Replicated() || !d.Home.IsZero() {
		return false
	}
	all := s.o.Peers.Members()
	up := all.Permanent().Where(func(m peers.Member) bool { return m.Alive })
	return len(up) >= int(d.Safety) && !slices.ContainsFunc(all, s.o.Peers.HasReplicas)
}

// candidates returns the nodes to which a publish could be forwarded. With a home, only its possible leaders count.
func (s *Sender) candidates(d Destination, topic string) peers.Members {
	if d.Home.IsZero() {
		return s.targets(Batch{Topic: topic, Safety: d.Safety})
	}
	unreplicated := d.Home.Replicas == 1 // such a home is one node, and MayLead returns no other
	return s.MayLead(d.Home, topic).Where(func(m peers.Member) bool { return unreplicated || s.o.MayHaveCopy(m.ID, d.Home.ID) })
}

// forecastError returns the error that a publisher would get if both this node and the others declined. It must choose
// as Forward and PublishAtHome do.
func (s *Sender) forecastError(d Destination, here error, others Result) error {
	homed := !d.Home.IsZero()
	switch {
	case queue.Refused(others.Err) && (homed || errors.Is(here, queue.ErrNoQuorum)):
		return others.Err // the topic's leader is elsewhere, and has refused because of a limit
	case !homed || s.failsAtOwnHome(d.Home, here):
		return here // the topic has no home on another node
	}
	return s.HomeError(d.Home, others.Err)
}
