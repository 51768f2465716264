package policies

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/names"
	"github.com/nsqmesh/nsqmesh/internal/typed"
	"github.com/nsqmesh/nsqmesh/node/internal/durable"
	"github.com/nsqmesh/nsqmesh/node/internal/peers"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

const (
	// lossScanTime is how long a node may read messages on its disk for a preview.
	lossScanTime = time.Second

	// handoverWait is how long a preview waits for messages that a handover hides.
	handoverWait = 2 * time.Second

	maxLossQuestion = 16 << 20 // bytes

	// namedTopics is how many topics a report names for one loss.
	namedTopics = 5
)

// hiddenJournal stands for the messages that the last step of a move hides on a node. The node lists
// it among its Copies and nobody counts it, so a preview reports the node as uncounted.
const hiddenJournal = "hidden"

// uncountedJournal does the same for the stores that a node cannot count or read, and that no preview waits for.
const uncountedJournal = "uncounted"

// LossCall asks a node which of its messages a new policy would drop.
var LossCall = peers.Call[lossQuestion, []topicLoss]{
	Name: "policy-losses", OnStream: true, Question: peers.JSON[lossQuestion](maxLossQuestion), Answer: peers.JSON[[]topicLoss](64 << 20),
	CallOptions: peers.CallOptions{Timeout: 2 * lossScanTime},
}

// lossQuestion asks a node what a new policy would do to its messages.
type lossQuestion struct {
	Pattern string        `json:"pattern"`
	Policy  policy.Policy `json:"policy"`

	// Coverage asks for entries with Copies. This release always sets it for LossCall, and sends them
	// in any case.
	Coverage bool `json:"coverage,omitempty"`

	// Several holds the proposed policies by pattern. If it is set, Pattern and Policy are ignored.
	Several map[string]policy.Policy `json:"several,omitempty"`
}

// policies returns the proposed policies by pattern, whether the question is about one or several.
func (q lossQuestion) policies() map[string]policy.Policy {
	if q.Several != nil {
		return q.Several
	}
	return map[string]policy.Policy{q.Pattern: q.Policy}
}

func (q lossQuestion) patterns() []string { return slices.Sorted(maps.Keys(q.policies())) }

// channelParts returns the distinct CHANNEL parts of the TOPIC:CHANNEL patterns, sorted. A pattern for whole topics
// gives "".
func (q lossQuestion) channelParts() (all []string) {
	for pattern := range q.policies() {
		_, channels := policy.SplitPattern(pattern)
		all = append(all, channels)
	}
	return distinct(all)
}

// topicLoss counts the messages of one queue on one node that a new setting affects.
type topicLoss struct {
	Topic    string `json:"topic"`
	Setting  string `json:"setting"`
	Messages int64  `json:"messages"`

	// Effect says what happens to the messages, in words that follow their number in a sentence.
	Effect string `json:"effect"`

	// Copies lists the node's replicas of the topic's journals. An entry that has them is no loss, and
	// only shows what the answer covers.
	Copies []peers.Copy `json:"copies,omitempty"`

	// Counted names those of the journals that the node leads, and so has counted.
	Counted []string `json:"counted,omitempty"`

	// Uncounted lists the node's stores of the topic that are in no count.
	Uncounted api.UncountedStores `json:"uncounted,omitempty"`
}

// lossesHere answers LossCall: it counts the messages on this node that the proposed policies would drop or store less
// safely. It compares with this node's own rules, which include those of its config file.
func (pc *Changer) lossesHere(ctx context.Context, q lossQuestion) (all []topicLoss, _ error) {
	ctx, cancel := context.WithTimeout(ctx, lossScanTime)
	defer cancel()
	began, present := time.Now(), pc.policies.now.Load()
	proposed, channelPatterns := present.with(q.policies()), q.channelParts()
	topics := pc.topicsUnder(q, present, proposed)
	uncounted := pc.o.Broker.Uncounted("", "")
	var overRetainBytes map[string]int64
	if slices.ContainsFunc(topics, func(t *queue.Topic) bool { return proposed.For(t.Name()).RetainBytes > 0 }) {
		overRetainBytes = pc.history.expiring(proposed)
	}
	for _, t := range topics {
		affected, lacks := false, countGaps{hidden: isHidden(t), stores: uncounted.Of(t.Name(), "")}
		addLosses := func(channel string, count func(ctx context.Context, now, next policy.Limits) queue.Losses) {
			if now, next := present.ForChannel(t.Name(), channel), proposed.ForChannel(t.Name(), channel); now.MayLoseUnder(next) {
				l := count(ctx, now, next)
				affected = true
				lacks.unread = lacks.unread || l.Unread != nil
				all = append(all, explainLosses(t.Name(), l, now, next)...)
			}
		}
		before := len(all)
		for _, pattern := range channelPatterns {
			addLosses(pattern, t.Losses)
			if len(all) > before {
				break // the topic queue counts once, for the first pattern that drops from it
			}
		}
		for _, c := range t.Channels() {
			if !c.Ephemeral() {
				addLosses(c.Name(), c.Losses)
			}
		}
		if next := proposed.For(t.Name()); present.For(t.Name()).RetainsMoreThan(next) || overRetainBytes[t.Name()] > 0 {
			affected = true
			if expiring := max(durable.Of(t).Expiring(next), overRetainBytes[t.Name()]); expiring > 0 {
				all = append(all, topicLoss{Topic: t.Name(), Setting: "retain", Messages: expiring, Effect: "retained for replay will be removed"})
			}
		}
		if affected {
			lacks.hidden = lacks.hidden || isHidden(t)
			all = append(all, pc.coverageOf(t.Name(), lacks, began)...)
		}
	}
	return all, nil
}

// countGaps says which messages of a topic are missing from this node's count.
type countGaps struct {
	// hidden is set if a move has taken some out of use.
	hidden bool

	// unread is set if a read has failed. No other node counts those messages, even if it leads all of stores.
	unread bool

	// stores lists the disk queues and replicas that were out of use when the count began.
	stores api.UncountedStores
}

// journals returns the ids under which the node lists the gaps among its Copies.
func (g countGaps) journals() (ids []string) {
	if g.hidden {
		ids = append(ids, hiddenJournal)
	}
	if g.unread {
		ids = append(ids, uncountedJournal)
	}
	for _, s := range g.stores {
		ids = append(ids, cmp.Or(s.Journal, uncountedJournal))
	}
	return ids
}

// isHidden reports whether a move has taken some of a topic's messages on this node out of use.
func isHidden(t *queue.Topic) bool { return durable.Of(t).CheckShown() != nil }

// topicsUnder returns this node's non-ephemeral topics that the policies of a question concern.
func (pc *Changer) topicsUnder(q lossQuestion, present, proposed *snapshot) []*queue.Topic {
	topics := pc.policies.concerned(present.Index, proposed.Index, q.patterns())
	return pc.policies.localTopics(slices.DeleteFunc(topics, names.Ephemeral))
}

// coverageOf lists this node's replicas of a topic, and which of them it has led since the count began. From that the
// asking node finds the journals that nobody has counted. It returns nil if there is nothing to list.
func (pc *Changer) coverageOf(topic string, lacks countGaps, began time.Time) []topicLoss {
	entry := topicLoss{Topic: topic, Copies: pc.o.Copies(topic)}
	for _, c := range entry.Copies {
		if pc.o.Journals.Leads(c.Journal) && pc.o.HasLedSince(c.Journal, began) {
			entry.Counted = append(entry.Counted, c.Journal)
		}
	}
	if journals := lacks.journals(); len(journals) > 0 {
		self, _ := pc.peers.Members().Find(pc.o.Registry.ID())
		entry.Uncounted = lacks.stores.On(self.Name)
		for _, id := range journals {
			if !slices.ContainsFunc(entry.Copies, func(c peers.Copy) bool { return c.Journal == id }) {
				entry.Copies = append(entry.Copies, peers.Copy{Journal: id, Owner: self.Name})
			}
		}
	}
	if len(entry.Copies) == 0 {
		return nil
	}
	return []topicLoss{entry}
}

// countLosses asks all nodes what new policies would drop, and asks again while a handover hides
// messages. It also names the nodes whose messages are missing from the count: those that have not
// answered, the owners of the journals that nobody has counted, and those that drain, because a batch
// may leave after its target has counted. stores has the details.
func (pc *Changer) countLosses(ctx context.Context, q lossQuestion) (_ []api.PolicyLoss, uncounted []string, stores api.UncountedStores) {
	q.Coverage = true
	var answers []peers.Answer[[]topicLoss]
	covered := peers.Cover(ctx, time.Now().Add(handoverWait), func(c *peers.Coverage) (mayWait bool) {
		answers, c.Missing = LossCall.AskAll(ctx, pc.peers, pc.peers.Members(), q)
		c.Claims, c.Handover, stores = nil, false, nil // only the latest answers are used
		for _, a := range answers {
			var counted []string
			var copies []peers.Copy
			for _, entry := range a.Value {
				counted, copies = append(counted, entry.Counted...), append(copies, entry.Copies...)
				stores = append(stores, entry.Uncounted...)
			}
			c.Add(a.From, counted, copies)
			c.Handover = c.Handover || slices.ContainsFunc(copies, func(j peers.Copy) bool { return j.Journal == hiddenJournal })
		}
		// A node or a journal's leader can stay away for long, and the change may be an urgent repair.
		return c.Handover && len(c.Missing) == 0
	})
	stores = slices.DeleteFunc(stores, func(s api.UncountedStore) bool { return covered.Claims.Cover(s.Journal) })
	draining := pc.peers.Members().Where(func(m peers.Member) bool { return m.Alive && m.Draining })
	return sumLosses(answers), distinct(slices.Concat(covered.Missing.Names(), covered.Unanswered(), draining.Names())), stores
}

// distinct sorts a list in place, and removes its duplicates.
func distinct(list []string) []string {
	slices.Sort(list)
	return slices.Compact(list)
}

// explainLosses puts the losses of one queue into words.
func explainLosses(topic string, l queue.Losses, now, next policy.Limits) (all []topicLoss) {
	add := func(applies bool, setting string, messages int64, effect string, args ...any) {
		if applies {
			all = append(all, topicLoss{Topic: topic, Setting: setting, Messages: messages, Effect: fmt.Sprintf(effect, args...)})
		}
	}
	add(l.Filtered > 0, "filter", l.Filtered, "that the filter leaves out will be dropped")
	add(l.Expired > 0, "message-ttl", l.Expired, "older than message-ttl will be dropped")
	add(l.Overflowed > 0, "max-depth", l.Overflowed, "beyond max-depth will be dropped")
	add(l.Unconsumed > 0 && next.DeletesSoonerThan(now), policy.ChannelIdleDelete, l.Unconsumed,
		"will be deleted with their channels, unless those get a consumer within %s", typed.FormatDuration(next.ChannelIdleDelete))
	add(l.Exhausted > 0, "max-attempts", l.Exhausted, "at max-attempts will be dropped")
	add(now.MaxAttempts > 0 && now.DeadLetter != "" && next.GivesUpSoonerThan(now), policy.DeadLetter, l.Unfinished,
		"and all new ones will be dropped after the last attempt, instead of going to %s", now.DeadLetter)
	lowers, movesHome := next.Safety() < now.Safety(), now.Homed() && next.Homed()
	add(lowers && movesHome, "durability", l.Unfinished, "and all new ones will have only %v, instead of %v", next.Safety(), now.Safety())
	add(lowers && !movesHome, "durability", l.Unfinished,
		"stored now will keep %v, but new ones, and those that are moved, get only %v", now.Safety(), next.Safety())
	return all
}

// sumLosses merges the nodes' counts of messages that a policy change would affect, into one line for each effect. It
// skips the entries that only list replicas.
func sumLosses(answers []peers.Answer[[]topicLoss]) (sums []api.PolicyLoss) {
	var all []topicLoss
	for _, a := range answers {
		all = append(all, a.Value...)
	}
	all = slices.DeleteFunc(all, func(l topicLoss) bool { return len(l.Copies) > 0 })
	slices.SortFunc(all, func(a, b topicLoss) int {
		return cmp.Or(cmp.Compare(a.Effect, b.Effect), cmp.Compare(a.Topic, b.Topic))
	})
	for len(all) > 0 {
		first := all[0]
		sum := api.PolicyLoss{Setting: first.Setting}
		var topics []string
		for ; len(all) > 0 && all[0].Effect == first.Effect; all = all[1:] {
			sum.Messages += all[0].Messages
			topics = append(topics, all[0].Topic)
		}
		topics = slices.Compact(topics)
		sum.Topics, sum.TopicCount = topics[:min(len(topics), namedTopics)], len(topics)
		sum.Text = describeLoss(topics, sum.Messages, first.Effect)
		sums = append(sums, sum)
	}
	return sums
}

func describeLoss(topics []string, messages int64, effect string) string {
	noun := "messages"
	if messages == 1 {
		noun = "message"
	}
	return fmt.Sprintf("%s: %d %s %s", SomeOf(topics), messages, noun, effect)
}

// SomeOf joins the first few topics with commas for a message, and ends in "and N more" if it leaves
// some out.
func SomeOf(topics []string) string {
	text := strings.Join(topics[:min(len(topics), namedTopics)], ", ")
	if more := len(topics) - namedTopics; more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}
	return text
}
