package homes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/names"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/node/internal/peers"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// Any node may start the election of a topic's first home. It needs a majority of the topic's voters, and each voter
// keeps to its first vote. So nodes that try at once elect the same home, and the smaller part of a split mesh elects
// none.

const (
	maxVoters = 5

	// maxElections limits the elections that run at once, besides those of publishers. Thousands would
	// keep a node too busy to answer probes.
	maxElections = 32

	// askedHolders is how many nodes that have a topic, besides its voters, are asked how many
	// messages they hold.
	askedHolders = 16

	voteTimeout = time.Second

	// voteLife is how long a voter keeps to its vote. After that, an election that was split or whose
	// proposer has died can begin again.
	voteLife = 20 * time.Second

	// electionTimeout is how long a publisher waits for its topic to get a home.
	electionTimeout = 5 * time.Second
)

var errNoMajority = errors.New("too few nodes answer; start them, forget those that are gone for good, or set home=NODE in the policy")

var voteCall = peers.Call[voteRequest, voteReply]{
	Name: "home-vote", Question: peers.JSON[voteRequest](4 << 10), Answer: peers.JSON[voteReply](4 << 10),
	CallOptions: peers.CallOptions{Timeout: voteTimeout},
}

// voteRequest tells a node the asker's record of a topic, and may ask it to vote for the next one.
type voteRequest struct {
	Topic string `json:"topic"`

	// Record is the asker's record of the home, which the receiver adopts if it is newer. It may be empty.
	Record string `json:"record"`

	// Proposal is the record to vote for. It is empty in a mere poll.
	Proposal string `json:"proposal"`
}

// voteReply holds a node's vote on the home of a topic, and the facts by which a home is chosen.
type voteReply struct {
	// Record is the node's record of the home, or empty if it knows none.
	Record string `json:"record"`

	// Known is set if the node knows a member, up or down, that may have the home of Record. No
	// election then replaces that home.
	Known bool `json:"known"`

	// Vote is the proposed record that the node has voted for, which may be another proposer's. It is
	// empty without a vote.
	Vote string `json:"vote"`

	// Safety is what the node's policy asks of the home. It is 0 if the policy asks for no home, or
	// the node is a sidecar.
	Safety policy.Safety `json:"safety"`

	// Messages counts the topic's messages on the node.
	Messages int64 `json:"messages"`

	// Room is the node's free disk space beyond its reserve, in bytes. It may be negative.
	Room int64 `json:"room"`
}

// answerVote answers a poll or vote on a topic's home. It saves the home that the asker knows, if that is newer, and
// returns this node's vote, and the free space, policy and message count by which a home is chosen.
func (h *Homes) answerVote(_ context.Context, q voteRequest) (voteReply, error) {
	if !names.ValidTopic(q.Topic) {
		return voteReply{}, queue.ErrTopicNotFound
	}
	if q.Record != "" {
		h.adopt(q.Topic, parseRecord(q.Record))
		if err := h.o.Registry.Persist(); err != nil {
			return voteReply{}, err
		}
	}
	r := h.recordOf(q.Topic)
	a := voteReply{Record: r.String(), Known: h.mayReturn(q.Topic, r.at, h.o.Peers.Members()), Room: h.freeSpace()}
	if q.Proposal != "" { // a mere poll may be about any name, and must leave no state behind
		a.Vote = h.stateOf(q.Topic).voteFor(parseRecord(q.Proposal), r).String()
	}
	if l := h.o.PolicyOf(q.Topic); l.Homed() && !h.o.Sidecar {
		a.Safety = h.askedSafety(l)
	}
	if t := h.o.Broker.FindTopic(q.Topic); t != nil {
		a.Messages = t.Holding()
	}
	return a, nil
}

// voteFor returns this node's vote on a topic's next home. It keeps to the first proposal newer than present, so that
// concurrent elections agree, until the election is decided or voteLife has passed.
func (s *state) voteFor(proposal, present record) record {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.vote.generation <= present.generation || time.Since(s.voted) > voteLife {
		s.vote, s.voted = record{}, time.Now()
		if proposal.generation > present.generation {
			s.vote = proposal
		}
	}
	return s.vote
}

// electorate holds the members that vote on the home of a topic.
type electorate struct {
	// all holds all permanent members, up or down, in the topic's order (ranked).
	all peers.Members

	// voters holds the first maxVoters of them that are up.
	voters peers.Members
}

// electorateOf picks the voters on a topic's home: the first few live members, in an order that all nodes share.
// Sidecars do not vote.
func electorateOf(topic string, members peers.Members) electorate {
	all := ranked(topic, members.Permanent())
	up := all.Where(isUp)
	return electorate{all, up[:min(len(up), maxVoters)]}
}

// isQuorum reports whether the voters that have agreed, sorted by rank, may decide for the mesh: most members must be
// up, and most voters must agree. Exactly half is enough if it includes the first member.
func (e electorate) isQuorum(agreed peers.Members) bool {
	isMajority := func(some peers.Members, of int) bool {
		return 2*len(some) > of || (len(some) > 0 && 2*len(some) == of && some[0].ID == e.all[0].ID)
	}
	return isMajority(e.all.Where(isUp), len(e.all)) && isMajority(agreed, min(len(e.all), maxVoters))
}

// startsElection reports whether it is up to this node to have a home elected when no publisher waits for one.
func (h *Homes) startsElection(topic string, members peers.Members) bool {
	voters := electorateOf(topic, members).voters
	return len(voters) > 0 && voters[0].Self
}

// Await returns when a topic has a home, if its policy asks for one. Its error is a queue.ErrNoQuorum.
func (h *Homes) Await(t *queue.Topic) error {
	if p := t.Policy(); p == nil || p.Home != unknown.home() {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), electionTimeout)
	defer cancel()
	for {
		err := h.elect(ctx, t.Name(), record{})
		if err == nil {
			t.Enforce()
			return nil
		}
		if !sleep.For(ctx, firstRetry) {
			return fmt.Errorf("%w: the mesh cannot choose its home: %w", queue.ErrNoQuorum, err)
		}
	}
}

// electInTurn is like elect for a topic for which no publisher waits.
func (h *Homes) electInTurn(ctx context.Context, topic string, after record) error {
	select {
	case h.electionSlots <- struct{}{}:
		defer func() { <-h.electionSlots }()
		return h.elect(ctx, topic, after)
	case <-ctx.Done():
		return ctx.Err()
	}
}

// elect has the voters choose a home for a topic. after is the record to replace: zero, or that of a home that is gone.
// It does nothing if the topic has another record by now.
func (h *Homes) elect(ctx context.Context, topic string, after record) error {
	s := h.stateOf(topic)
	s.electionMu.Lock()
	defer s.electionMu.Unlock()
	limits, members := h.policyOf(topic), h.o.Peers.Members()
	if h.recordOf(topic) != after || !limits.Homed() {
		return nil
	}
	e := electorateOf(topic, members)
	replies := h.poll(ctx, topic, e)
	if h.recordOf(topic) != after {
		return nil
	}
	if slices.ContainsFunc(replies, func(a peers.Answer[voteReply]) bool { return a.Value.Known }) {
		return errors.New("other nodes expect its home to return")
	}
	var present peers.Members
	for _, voter := range e.voters {
		if slices.ContainsFunc(replies, func(a peers.Answer[voteReply]) bool { return a.From.ID == voter.ID }) {
			present = append(present, voter)
		}
	}
	at, err := h.chooseFirstOrSingle(ctx, topic, replies, members)
	if err != nil {
		return err
	}
	r := after.replaced(at, h.o.Broker.Clock().Now())
	switch {
	case e.isQuorum(present):
		var agreed peers.Members
		r, agreed = h.vote(ctx, topic, r, present)
		if !e.isQuorum(agreed) {
			return errNoMajority
		}
	case at.id == limits.Home.ID: // no majority is needed: the policy names this home on both sides of a split
		r.seniority = 0 // the lowest, so that it yields to a record that a majority has elected
	default:
		return errNoMajority
	}
	h.announceElected(ctx, topic, r, present)
	return nil
}

// poll prepares an election. It asks the voters, this node and some nodes with the topic what they can offer as its
// home, and adopts any newer home that they know. Answers of nodes with the topic come first.
func (h *Homes) poll(ctx context.Context, topic string, e electorate) []peers.Answer[voteReply] {
	holders := h.o.Peers.Holders(topic).Permanent().Where(isUp)
	chosen := slices.Concat(e.voters, holders[:min(len(holders), askedHolders)])
	asked := e.all.Where(func(m peers.Member) bool {
		_, is := chosen.Find(m.ID)
		return is || m.Self
	})
	replies, _ := voteCall.AskAll(ctx, h.o.Peers, h.holdersFirst(topic, asked), voteRequest{Topic: topic, Record: h.recordOf(topic).String()})
	for _, a := range replies {
		h.adopt(topic, parseRecord(a.Value.Record))
	}
	return replies
}

// chooseFirst proposes a home among the nodes that have the same policy. It prefers the node with most messages of the
// topic, because they then keep their order and their ids. Of the others, those that lack disk space come last.
// Among equals, a replicated home goes to the node with the fewest homes.
func (h *Homes) chooseFirst(ctx context.Context, topic string, limits policy.Limits, replies []peers.Answer[voteReply],
	members peers.Members) (location, error) {
	if pinned := h.pinned(limits, members); !pinned.isZero() {
		return pinned, nil
	}
	if !limits.Home.IsZero() && limits.Safety().Replicated() && !slices.ContainsFunc(replies, hasRecord) {
		// No node knows of a home, so assume that gossip has yet to bring the journal that the policy names.
		return location{limits.Safety(), limits.Home.ID}, nil
	}
	byMerit := func(a, b peers.Answer[voteReply]) int {
		byShortage := cmp.Compare(min(b.Value.Room, 0), min(a.Value.Room, 0)) // all nodes with enough room are equal
		return cmp.Or(cmp.Compare(b.Value.Messages, a.Value.Messages), byShortage)
	}
	safety := h.askedSafety(limits)
	replies = slices.DeleteFunc(replies, func(a peers.Answer[voteReply]) bool {
		samePolicy := a.Value.Safety == safety || a.From.Self
		return !samePolicy || !h.canTake(a.From)
	})
	slices.SortStableFunc(replies, byMerit)
	var eligible, best peers.Members
	for _, a := range replies {
		eligible = append(eligible, a.From)
		if byMerit(a, replies[0]) == 0 && !a.From.NoReplicas {
			best = append(best, a.From)
		}
	}
	// locationOn takes a node that the policy names, even one that was not polled, and otherwise the first in the list.
	named := members.Where(func(m peers.Member) bool { return limits.NamesNode(m.Name) && h.canTake(m) })
	if limits.Safety().Replicated() {
		if node, found := h.placer.choose(topic, best, h.owners(members)); found {
			at, err := h.locationOn(ctx, append(peers.Members{node}, named...), limits)
			if err == nil || h.placer.stillWaits(topic) {
				return at, err
			}
		}
	}
	return h.locationOn(ctx, append(eligible, named...), limits)
}

// hasRecord reports whether the answering node knows of a home for the topic.
func hasRecord(a peers.Answer[voteReply]) bool { return a.Value.Record != "" }

// vote collects votes on a topic's home, and returns the proposal that was voted on and who agreed. The first voter's
// choice replaces the proposal, so that concurrent proposers do not split the vote.
func (h *Homes) vote(ctx context.Context, topic string, proposal record, voters peers.Members) (_ record, agreed peers.Members) {
	for _, voter := range voters {
		answers, _ := voteCall.AskAll(ctx, h.o.Peers, peers.Members{voter}, voteRequest{Topic: topic, Proposal: proposal.String()})
		if len(answers) == 0 {
			continue
		}
		// A voter that already knows a home as new as the proposal casts no vote, and that home counts as its choice.
		vote := parseRecord(cmp.Or(answers[0].Value.Vote, answers[0].Value.Record))
		if agreed == nil {
			proposal = vote
		}
		if vote == proposal {
			agreed = append(agreed, voter)
		}
	}
	return proposal, agreed
}

// announceElected makes the voters and this node store r, which names a topic's newly chosen home. A generation above 1
// means that r replaces a lost home whose messages were not copied, so the operator is warned.
func (h *Homes) announceElected(ctx context.Context, topic string, r record, voters peers.Members) {
	voteCall.AskAll(ctx, h.o.Peers, voters, voteRequest{Topic: topic, Record: r.String()})
	h.adopt(topic, r)
	if r.generation > 1 {
		h.o.Log.Warn("home of a topic given up; messages that return with it are out of order", "topic", topic, "home", h.describe(r.at))
	}
}

// Down returns the topics of a pattern whose homes have too few nodes that are up.
func (h *Homes) Down(pattern string) []string {
	members, topics := h.o.Peers.Members(), h.homedAmong(h.o.Registry.Lookups.View(), []string{pattern})
	if strings.Contains(pattern, "*") {
		topics = h.homedTopics()
	}
	return slices.DeleteFunc(topics, func(topic string) bool {
		at := h.locationOf(topic)
		return !policy.Matches(pattern, topic) || at.isZero() || !h.isDown(at, members)
	})
}

// GiveUp replaces a home that is down with a new one, without its messages. A user has asked, so no vote is needed.
func (h *Homes) GiveUp(ctx context.Context, topic string) error {
	members := h.o.Peers.Members()
	e := electorateOf(topic, members)
	replies := h.poll(ctx, topic, e)
	limits := h.policyOf(topic)
	current := h.recordOf(topic)
	if !limits.Homed() || !h.isDown(current.at, members) {
		return nil
	}
	at, err := h.chooseFirst(ctx, topic, limits.AtHome(policy.Home{}), replies, members) // its own journal may be the one that is down
	if err == nil && at.id != current.at.id {                                            // a more specific policy may still name the old home
		h.announceElected(ctx, topic, current.replaced(at, h.o.Broker.Clock().Now()), e.voters)
	}
	return err
}
