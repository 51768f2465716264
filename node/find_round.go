package node

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/internal/durable"
	"github.com/nsqmesh/nsqmesh/node/internal/peers"
	"github.com/nsqmesh/nsqmesh/node/internal/search"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/registry"
	"github.com/nsqmesh/nsqmesh/node/sleep"
)

// The node that a user asks puts each round of a search to all nodes, itself included. Each answers for its own queues, and for the journals
// that it leads.

const (
	searchPurpose     = "search"
	roundTimeout      = 10 * time.Second // for a node to answer
	takeoverPatience  = 5 * time.Second  // for all rounds of a page together
	maxSearchQuestion = 16 << 20
	maxSearchAnswer   = 64 << 20 // besides its largest message
)

// roundAnswer is what a node answers.
type roundAnswer struct {
	search.Answer
	Journals []string `json:"journals"` // that it has searched
	Copies   []Copy   `json:"copies"`   // of replicated journals with messages of the topics
	Error    string   `json:"error"`    // why it has not searched all
}

// RunSearches answers other nodes until ctx is done.
func (n *Node) RunSearches(ctx context.Context) error {
	return answerJSON(ctx, n, searchPurpose, maxSearchQuestion, func(ctx context.Context, q search.Question) roundAnswer {
		return n.searchHere(ctx, &q)
	})
}

// searchHere answers one round. If it meets dead letters whose origin other nodes know, it answers anew with those.
func (n *Node) searchHere(ctx context.Context, q *search.Question) roundAnswer {
	a, unknown := n.readRound(ctx, q)
	if len(unknown) > 0 && n.learnOrigins(ctx, unknown) {
		a, _ = n.readRound(ctx, q)
	}
	return a
}

// readRound reads this node's part of a round, and also returns the dead letters of unknown origin that it has met. Rounds take turns, so
// that all searches together need one core at most.
func (n *Node) readRound(ctx context.Context, q *search.Question) (a roundAnswer, unknown []message.ID) {
	select {
	case n.searching <- struct{}{}:
		defer func() { <-n.searching }()
	case <-ctx.Done():
		return roundAnswer{Answer: search.Nothing(), Error: "is busy with other searches"}, nil
	}
	var all []search.Holdings
	for i := range q.Query.Scopes {
		scope := &q.Query.Scopes[i]
		if n.o.Copies != nil && n.Policies().For(scope.Topic).Replicas > 1 {
			a.Copies = append(a.Copies, n.o.Copies(scope.Topic)...) // first, so that a journal whose leader changes now is asked for again
		}
		t := n.broker.FindTopic(scope.Topic)
		if t == nil {
			continue
		}
		h := t.Holdings(scope)
		for k := range h.Stores {
			h.Stores[k].Name += "@" + n.registry.ID()
		}
		stores, journals := durable.Of(t).Stores(scope, q.Cursor.Period, n.meshName)
		h.Stores, a.Journals = append(h.Stores, stores...), append(a.Journals, journals...)
		all = append(all, h)
	}
	var err error
	a.Answer, err = search.Round(q, all, func(scope *search.Scope, id message.ID) *api.Letter {
		l, known := n.broker.Letter(id)
		if !known && scope.Dead && len(unknown) < maxLearntOrigins {
			unknown = append(unknown, id)
		}
		return DescribeLetter(l, known)
	})
	if err != nil {
		n.o.Log.Error("failed to search messages", "err", err)
		a.Error = "failed to " + err.Error()
	}
	return a, unknown
}

// asking puts the rounds of one page to the nodes.
type asking struct {
	*Node
	only     []string // ids of the nodes to ask; nil is all
	patience time.Time
	silent   map[string]bool   // by id: nodes that gave no answer, and are not asked again
	missing  map[string]string // why, by name
}

func (n *Node) newAsking(ctx context.Context, nodes []string) (*asking, error) {
	a := &asking{Node: n, patience: time.Now().Add(takeoverPatience), silent: map[string]bool{}, missing: map[string]string{}}
	docs := n.registry.Members()
	for _, name := range nodes {
		i := slices.IndexFunc(docs, func(d registry.DocumentStatus) bool {
			return d.Node.Name == name || d.Owner == name || httpAddress(d) == name
		})
		if i < 0 {
			return nil, fmt.Errorf("%w %s", ErrUnknownNode, name)
		}
		a.only = append(a.only, docs[i].Owner)
	}
	if isAlone(ctx) {
		a.only = []string{n.registry.ID()}
	}
	return a, nil
}

func httpAddress(d registry.DocumentStatus) string {
	if d.Node.HTTPPort <= 0 {
		return ""
	}
	return net.JoinHostPort(d.Node.BroadcastAddress, strconv.Itoa(d.Node.HTTPPort))
}

// round returns the answers of the nodes, and notes those that are missing. It asks again while a replicated journal is being taken over.
func (a *asking) round(ctx context.Context, q *search.Question) (answers []search.Answer) {
	for {
		docs := slices.DeleteFunc(a.registry.Members(), func(d registry.DocumentStatus) bool {
			return a.only != nil && !slices.Contains(a.only, d.Owner) || d.Remembered && d.Alive // it is joining
		})
		replies, able := make([]roundAnswer, len(docs)), a.nodesWith(peers.Searches)
		var calls sync.WaitGroup
		for i, d := range docs {
			calls.Go(func() { replies[i] = a.ask(ctx, d, able[d.Owner], q) })
		}
		calls.Wait()
		var searched []string
		var copies []Copy
		failed := map[string]string{}
		for i, r := range replies {
			searched, copies = append(searched, r.Journals...), append(copies, r.Copies...)
			if r.Error != "" {
				failed[docs[i].Owner] = r.Error
			}
			a.silent[docs[i].Owner] = r.Error == noAnswer
		}
		leaderless := slices.DeleteFunc(slices.Clone(copies), func(c Copy) bool { return a.only != nil || slices.Contains(searched, c.Journal) })
		upgrading := slices.ContainsFunc(replies, func(r roundAnswer) bool { return r.Error == tooOld }) // such a node may lead it
		if !upgrading && time.Now().Before(a.patience) && slices.ContainsFunc(leaderless, func(c Copy) bool { return c.Led }) && sleep.For(ctx, historyRetry) {
			continue
		}
		a.noteMissing(q.Query.Scopes, failed, copies, leaderless)
		for _, r := range replies {
			answers = append(answers, r.Answer)
		}
		return answers
	}
}

// Why a node is missing.
const (
	isAway     = "is down"
	noAnswer   = "does not answer"
	tooOld     = "runs an earlier release, which cannot search"
	leaderLost = "has replicated messages that no other node has taken over"
)

// ask gets the answer of one node, and names the node in its hits.
func (a *asking) ask(ctx context.Context, d registry.DocumentStatus, able bool, q *search.Question) (r roundAnswer) {
	ctx, cancel := context.WithTimeout(ctx, roundTimeout)
	defer cancel()
	fail := func(why string) roundAnswer { return roundAnswer{Answer: search.Nothing(), Error: why} }
	switch {
	case d.Owner == a.registry.ID():
		r = a.searchHere(ctx, q)
	case !d.Alive || a.o.Streams == nil:
		return fail(isAway)
	case !able:
		return fail(tooOld)
	case a.silent[d.Owner]:
		return fail(noAnswer)
	default:
		go a.cancelWhenDown(ctx, d.Owner, cancel)
		if a.askJSON(ctx, d.Owner, searchPurpose, q, &r, maxSearchAnswer+2*a.o.MaxMsgSize) != nil {
			return fail(noAnswer)
		}
	}
	for _, h := range r.Hits {
		for i := range h.Places {
			h.Places[i].Node, h.Places[i].Address = d.Node.Name, httpAddress(d)
		}
	}
	return r
}

// cancelWhenDown calls cancel when a node counts as dead, so that one that hangs does not hold up a question. It returns when ctx is done.
func (n *Node) cancelWhenDown(ctx context.Context, owner string, cancel func()) {
	defer cancel()
	for sleep.For(ctx, livenessInterval) {
		if !slices.ContainsFunc(n.registry.Documents(), func(d registry.DocumentStatus) bool { return d.Owner == owner && d.Alive }) {
			return
		}
	}
}

// noteMissing names the nodes that have failed, by id, and may have messages that no other node has searched.
func (a *asking) noteMissing(scopes []search.Scope, failed map[string]string, copies, leaderless []Copy) {
	for i := 0; i < len(scopes) && len(failed) > 0; i++ {
		replicas := a.Policies().For(scopes[i].Topic).Replicas
		for _, d := range a.registry.Holders(scopes[i].Topic) {
			why := failed[d.Owner]
			// Nodes that have answered have copies of its journal, so leaderless names it if its messages are missing.
			copied := replicas > 1 && a.only == nil && (len(failed) < replicas || slices.ContainsFunc(copies, func(c Copy) bool { return c.Owner == d.Node.Name }))
			if why != "" && (!copied || why != isAway && why != noAnswer) {
				a.missing[d.Node.Name] = why
			}
		}
	}
	for _, c := range leaderless {
		name := cmp.Or(c.Owner, "a removed node")
		a.missing[name] = cmp.Or(a.missing[name], leaderLost)
	}
}
