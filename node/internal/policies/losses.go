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
	"github.com/nsqmesh/nsqmesh/node/internal/durable"
	"github.com/nsqmesh/nsqmesh/node/internal/peers"
	"github.com/nsqmesh/nsqmesh/node/names"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
	"github.com/nsqmesh/nsqmesh/node/typed"
)

const (
	lossScanTime    = time.Second // for a node to read messages on its disk
	maxLossQuestion = 16 << 20    // bytes
	namedTopics     = 5           // of a loss
)

// LossCall asks a node which of its messages a new policy would drop.
var LossCall = peers.Call[lossQuestion, []topicLoss]{
	Name: "policy-losses", OnStream: true, Question: peers.JSON[lossQuestion](maxLossQuestion), Answer: peers.JSON[[]topicLoss](64 << 20),
	Terms: peers.Terms{Timeout: 2 * lossScanTime},
}

// lossQuestion asks a node what a new policy would do to its messages.
type lossQuestion struct {
	Pattern string        `json:"pattern"`
	Policy  policy.Policy `json:"policy"`

	Coverage bool `json:"coverage,omitempty"` // always set: it asks for entries with Copies

	Several map[string]policy.Policy `json:"several,omitempty"` // by pattern, in the place of Pattern and Policy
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
	slices.Sort(all)
	return slices.Compact(all)
}

type topicLoss struct {
	Topic    string `json:"topic"`
	Setting  string `json:"setting"`
	Messages int64  `json:"messages"`
	Effect   string `json:"effect"` // follows the number of messages in a sentence

	// An entry with these is no loss. It names the replicated journals of the topic that a node has, and those that it has counted.
	Copies  []peers.Copy `json:"copies,omitempty"`
	Counted []string     `json:"counted,omitempty"`
}

// lossesHere answers LossCall: it counts the messages on this node that the proposed policies would drop or store less
// safely. It compares with this node's own rules, which include those of its config file.
func (pc *Changer) lossesHere(ctx context.Context, q lossQuestion) (all []topicLoss, readErr error) {
	ctx, cancel := context.WithTimeout(ctx, lossScanTime)
	defer cancel()
	present := pc.policies.now.Load()
	proposed, channelPatterns := present.with(q.policies()), q.channelParts()
	topics := pc.topicsUnder(q, present, proposed)
	var overRetainBytes map[string]int64
	if slices.ContainsFunc(topics, func(t *queue.Topic) bool { return proposed.For(t.Name()).RetainBytes > 0 }) {
		overRetainBytes = pc.history.expiring(proposed)
	}
	for _, t := range topics {
		affected := false
		addLosses := func(channel string, count func(ctx context.Context, now, next policy.Limits) queue.Losses) {
			if now, next := present.ForChannel(t.Name(), channel), proposed.ForChannel(t.Name(), channel); now.MayLoseUnder(next) {
				l := count(ctx, now, next)
				affected, readErr = true, cmp.Or(readErr, l.Unread)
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
			all = append(all, pc.coverageOf(t.Name())...)
		}
	}
	return all, readErr
}

// topicsUnder returns this node's non-ephemeral topics that the policies of a question concern.
func (pc *Changer) topicsUnder(q lossQuestion, present, proposed *snapshot) []*queue.Topic {
	topics := pc.policies.concerned(present.Index, proposed.Index, q.patterns())
	return pc.policies.localTopics(slices.DeleteFunc(topics, names.Ephemeral))
}

// coverageOf lists this node's replicas of a topic, and which of them it leads and has thus counted in a preview. From
// that the asking node finds the journals that nobody has counted. It returns nil without replicas.
func (pc *Changer) coverageOf(topic string) []topicLoss {
	entry := topicLoss{Topic: topic, Copies: pc.o.Copies(topic)}
	if len(entry.Copies) == 0 {
		return nil
	}
	for _, c := range entry.Copies {
		if pc.o.Journals.Leads(c.Journal) {
			entry.Counted = append(entry.Counted, c.Journal)
		}
	}
	return []topicLoss{entry}
}

// uncounted names the nodes whose messages are missing from a preview of losses: those that have not answered, and the
// owners of journals without a leader.
func uncounted(answers []peers.Answer[[]topicLoss], missing peers.Missing) []string {
	var copies []peers.Copy
	counted := map[string]bool{}
	for _, a := range answers {
		for _, entry := range a.Value {
			copies = append(copies, entry.Copies...)
			for _, journal := range entry.Counted {
				counted[journal] = true
			}
		}
	}
	nodes := missing.Names()
	for _, c := range copies {
		if owner := cmp.Or(c.Owner, "a removed node"); !counted[c.Journal] && !slices.Contains(nodes, owner) {
			nodes = append(nodes, owner)
		}
	}
	return nodes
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
