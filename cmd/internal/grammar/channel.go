package grammar

import (
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/cmd/cli"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/typed"
)

// ChannelForm rewrites TOPIC/CHANNEL, TOPIC:CHANNEL, TOPIC CHANNEL, --topic and --channel into the one form that a tool reads.
type ChannelForm func(*line) error

// CutChannel splits TOPIC/CHANNEL or TOPIC:CHANNEL. No name holds either character. It leaves a word with an empty half whole, to be
// refused as a name: "orders/$UNSET" must not mean all of orders.
func CutChannel(word string) (topic, channel string, found bool) {
	at := strings.IndexAny(word, "/:")
	if at <= 0 || at == len(word)-1 {
		return word, "", false
	}
	return word[:at], word[at+1:], true
}

// WithColon returns a pattern as policies and grants store it.
func WithColon(pattern string) string {
	if topic, channel, found := CutChannel(pattern); found {
		return topic + ":" + channel
	}
	return pattern
}

// queues holds the topics and channels that a line names. Each channel is meant in each topic.
type queues struct {
	topics, channels []string
	pairs            map[[2]string]bool // those that were typed as one word
}

// takeQueues removes --topic and --channel from a line and, if they name no topic, its first word.
func takeQueues(l *line) *queues {
	q := &queues{pairs: map[[2]string]bool{}}
	q.read(&q.topics, l.take("topic")...)
	q.read(&q.channels, l.take("channel")...)
	if len(l.words) == 0 {
		return q
	}
	repeatsTopic := len(q.pairs) > 0 && l.words[0] == q.topics[0] // as in "orders --channel=orders/billing"
	if len(q.topics) == 0 || repeatsTopic {
		q.read(&q.topics, l.shift())
	}
	return q
}

// read adds pairs to both lists, and single names to the given one.
func (q *queues) read(single *[]string, words ...string) {
	add := func(list *[]string, name string) {
		if !slices.Contains(*list, name) {
			*list = append(*list, name)
		}
	}
	for _, word := range words {
		topic, channel, found := CutChannel(word)
		if !found {
			add(single, word)
			continue
		}
		add(&q.topics, topic)
		add(&q.channels, channel)
		q.pairs[[2]string{topic, channel}] = true
	}
}

// oneTopic returns an error unless the channels belong to exactly one topic.
func (q *queues) oneTopic() error {
	switch {
	case len(q.topics) > 1:
		return cli.WrongUsage("name one topic at a time, not %s", strings.Join(q.topics, " and "))
	case len(q.topics) == 0 && len(q.channels) > 0:
		return cli.WrongUsage("which topic? write TOPIC/%s", q.channels[0])
	}
	return nil
}

// oneChannel is oneTopic for a command that takes at most one channel.
func (q *queues) oneChannel() error {
	if len(q.channels) > 1 {
		return cli.WrongUsage("name one channel at a time, not %s", strings.Join(q.channels, " and "))
	}
	return q.oneTopic()
}

// sameChannel returns an error if a channel that was named for one topic would be consumed in another.
func (q *queues) sameChannel() error {
	if len(q.pairs) > 0 && len(q.pairs) != len(q.topics)*len(q.channels) {
		return cli.WrongUsage("name the same channel for all topics")
	}
	return nil
}

// AsWords is the form TOPIC CHANNEL..., with any number of channels.
func AsWords(l *line) error {
	q := takeQueues(l)
	q.read(&q.channels, l.words...)
	l.words = slices.Concat(q.topics, q.channels)
	return q.oneTopic()
}

// AsFirstWords is the form TOPIC CHANNEL, before other words.
func AsFirstWords(l *line) error {
	q := takeQueues(l)
	l.words = slices.Concat(q.topics, q.channels, l.words)
	return q.oneChannel()
}

// AsOption is the form TOPIC --channel=CHANNEL.
func AsOption(l *line) error {
	q := takeQueues(l)
	if len(l.words) == 1 {
		q.read(&q.channels, l.shift())
	}
	return q.putAsOption(l)
}

// AsOptionBeforeText is AsOption for a command whose second word is a text, and so cannot be the channel.
func AsOptionBeforeText(l *line) error { return takeQueues(l).putAsOption(l) }

func (q *queues) putAsOption(l *line) error {
	l.words = slices.Concat(q.topics, l.words)
	l.add("channel", q.channels...)
	if len(q.topics) == 0 {
		return nil // the tool knows whether it needs one
	}
	return q.oneTopic()
}

// AsOptions is the form --topic=TOPIC --channel=CHANNEL of the stock programs.
func AsOptions(l *line) error {
	twoWords := len(l.words) == 2
	q := takeQueues(l)
	if twoWords && len(l.words) == 1 { // after --topic, a word is more likely a second topic
		q.read(&q.channels, l.shift())
	}
	return q.putAsOptions(l)
}

// AsOptionsOfTopics is AsOptions for a command whose words are all topics.
func AsOptionsOfTopics(l *line) error {
	q := takeQueues(l)
	q.read(&q.topics, l.words...)
	l.words = nil
	return q.putAsOptions(l)
}

func (q *queues) putAsOptions(l *line) error {
	l.add("topic", q.topics...)
	l.add("channel", q.channels...)
	return q.sameChannel()
}

// AsPaths is the form TOPIC[/CHANNEL]..., which the tool reads with CutChannel.
func AsPaths(l *line) error {
	topics, channels := append(l.take("topic"), l.words...), l.take("channel")
	l.words = topics
	if len(channels) == 0 {
		return nil
	}
	q := takeQueues(l)
	q.read(&q.topics, topics...)
	q.read(&q.channels, channels...)
	l.words = []string{q.join("/")}
	return q.oneChannel()
}

// AsPattern is the form TOPIC:CHANNEL of policies.
func AsPattern(l *line) error { return asPattern(l, 0) }

// AsPatternBeforeSettings is AsPattern before at least one setting.
func AsPatternBeforeSettings(l *line) error { return asPattern(l, 1) }

func asPattern(l *line, following int) error {
	q := takeQueues(l)
	if len(q.channels) == 0 && len(l.words) > following && !resemblesSetting(l.words[0]) {
		q.read(&q.channels, l.shift())
	}
	if len(q.topics) > 0 {
		l.words = append([]string{q.join(":")}, l.words...)
	}
	return q.oneChannel()
}

// resemblesSetting keeps a mistyped setting from being taken for a channel.
func resemblesSetting(word string) bool {
	var names []string
	for _, s := range policy.Settings() {
		names = append(names, s.Name)
	}
	_, near := cli.Nearest(typed.Name(word), names)
	return near || strings.Contains(word, "=")
}

func (q *queues) join(separator string) string {
	return strings.Join(slices.Concat(q.topics, q.channels), separator)
}
