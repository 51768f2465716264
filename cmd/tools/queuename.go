package tools

import (
	"slices"

	"github.com/nsqmesh/nsqmesh/cmd/cli"
	"github.com/nsqmesh/nsqmesh/node/names"
)

// topicAndChannel reads the arguments [TOPIC] [CHANNEL].
func topicAndChannel(words []string) (topic, channel string, err error) {
	switch {
	case len(words) > 2:
		return "", "", cli.NoWords(words[2:])
	case len(words) > 0 && !names.ValidTopic(words[0]):
		return "", "", cli.WrongUsage("no topic can have the name %q", words[0])
	case len(words) > 1 && !names.ValidChannel(words[1]):
		return "", "", cli.WrongUsage("no channel can have the name %q", words[1])
	}
	words = append(slices.Clone(words), "", "")
	return words[0], words[1], nil
}
