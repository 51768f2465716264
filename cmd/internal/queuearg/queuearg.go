// Package queuearg reads the topics and channels of a command line in any spelling: TOPIC/CHANNEL, TOPIC:CHANNEL,
// two words, --topic and --channel.
package queuearg

import (
	"cmp"
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/internal/names"
)

// Cut splits TOPIC/CHANNEL or TOPIC:CHANNEL. A word with an empty half is returned whole, and so is later refused as an
// invalid name: "orders/$UNSET" must not mean all of orders.
func Cut(word string) (topic, channel string, found bool) {
	at := strings.IndexAny(word, "/:")
	if at <= 0 || at == len(word)-1 {
		return word, "", false
	}
	return word[:at], word[at+1:], true
}

// Names holds the topics and channels that a command line names, each once.
type Names struct {
	Topics, Channels []string
	Pairs            map[string][]string // by topic, the channels that were typed in one word with it
}

// New declares --topic and --channel, which set the result.
func New(f *cli.Flags) *Names {
	n := &Names{Pairs: map[string][]string{}}
	f.Func("topic", "the `topic`, in place of the argument", func(s string) error { n.AddTopics(s); return nil })
	f.Func("channel", "the `channel`, in place of the argument", func(s string) error { n.AddChannels(s); return nil })
	f.CountsWords = true
	return n
}

// AddTopics adds words of the form TOPIC[/CHANNEL].
func (n *Names) AddTopics(words ...string) { n.add(&n.Topics, words) }

// AddChannels adds words of the form [TOPIC/]CHANNEL.
func (n *Names) AddChannels(words ...string) { n.add(&n.Channels, words) }

// add adds each plain name to list, which is n.Topics or n.Channels. A word TOPIC/CHANNEL goes into both, and into
// n.Pairs.
func (n *Names) add(list *[]string, words []string) {
	for _, word := range words {
		if topic, channel, found := Cut(word); found {
			n.Topics, n.Channels = appendUnique(n.Topics, topic), appendUnique(n.Channels, channel)
			n.Pairs[topic] = appendUnique(n.Pairs[topic], channel)
		} else {
			*list = appendUnique(*list, word)
		}
	}
}

func appendUnique(list []string, name string) []string {
	if slices.Contains(list, name) {
		return list
	}
	return append(list, name)
}

// ReadTopic takes the first argument as the topic, unless a flag has already named one, and returns the remaining
// arguments.
func (n *Names) ReadTopic(words []string) []string {
	// The word may repeat the option, as in "orders --channel=orders/billing".
	if len(words) > 0 && (len(n.Topics) == 0 || n.Pairs[words[0]] != nil) {
		n.AddTopics(words[0])
		return words[1:]
	}
	return words
}

// ReadChannel takes the first word unless the channel has been named, and returns the others.
func (n *Names) ReadChannel(words []string) []string {
	if len(words) > 0 && len(n.Channels) == 0 {
		n.AddChannels(words[0])
		return words[1:]
	}
	return words
}

// Read takes all words, as a topic and its channels.
func (n *Names) Read(words []string) *Names {
	n.AddChannels(n.ReadTopic(words)...)
	return n
}

// One returns the topic and the channel, each empty if there is none. More than one is an error.
func (n *Names) One() (topic, channel string, err error) {
	return cmp.Or(n.Topics...), cmp.Or(n.Channels...), cmp.Or(atMostOne("channel", n.Channels), atMostOne("topic", n.Topics))
}

// OneValid returns the one topic and channel of the command line, each possibly empty. Several or invalid names are an
// error.
func (n *Names) OneValid() (topic, channel string, err error) {
	topic, channel, err = n.One()
	return topic, channel, cmp.Or(err, n.Check())
}

// Check returns an error unless all names are valid and the channels belong to one topic.
func (n *Names) Check() error {
	for _, topic := range n.Topics {
		if !names.ValidTopic(topic) {
			return cli.WrongUsage("no topic can have the name %q", topic)
		}
	}
	for _, channel := range n.Channels {
		if !names.ValidChannel(channel) {
			return cli.WrongUsage("no channel can have the name %q", channel)
		}
	}
	return n.OfOneTopic()
}

// OfOneTopic returns an error for several topics, and for channels without a topic.
func (n *Names) OfOneTopic() error {
	if len(n.Topics) == 0 && len(n.Channels) > 0 {
		return cli.WrongUsage("which topic? write TOPIC/%s", n.Channels[0])
	}
	return atMostOne("topic", n.Topics)
}

// SameChannel returns an error unless the command line names at most one channel, for all its topics. "a/x b/x" passes,
// whereas "a/x b" and "a/x b/y" do not.
func (n *Names) SameChannel() error {
	someTopicHasNone := len(n.Pairs) < len(n.Topics)
	if len(n.Pairs) > 0 && (someTopicHasNone || len(n.Channels) > 1) {
		return cli.WrongUsage("name the same channel for all topics")
	}
	return atMostOne("channel", n.Channels)
}

func atMostOne(kind string, list []string) error {
	if len(list) > 1 {
		return cli.WrongUsage("name one %s at a time, not %s", kind, strings.Join(list, " and "))
	}
	return nil
}
