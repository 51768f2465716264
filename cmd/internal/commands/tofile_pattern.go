package commands

import (
	"context"
	"fmt"
	"slices"

	"github.com/nsqmesh/nsqmesh/internal/names"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// discover starts archives of the new topics that --topic-pattern matches. It skips those that keep their messages for
// people or for find, because a channel would take them away.
func (t *toFileTool) discover(ctx context.Context) {
	topics, err := t.source.mesh.Topics(ctx)
	if err != nil {
		t.source.console.Say("failed to list topics: %v", err)
		return
	}
	if !slices.ContainsFunc(topics, t.isNew) {
		return
	}
	rules, err := t.source.mesh.Rules(ctx, topics) // after the topics, so that each policy that preceded its topic is known
	for _, topic := range topics {
		if !t.isNew(topic) {
			continue
		}
		switch why := t.reasonToSkip(ctx, topic, rules, err); {
		case why == "":
			t.start(ctx, topic)
		case why != t.skipped[topic]:
			t.skipped[topic] = why
			t.source.console.Say("skipping the topic %s: %s", topic, why)
		}
	}
}

// reasonToSkip says why a pattern must leave a topic alone, or returns "". unread is why the rules are not known, or nil.
func (t *toFileTool) reasonToSkip(ctx context.Context, topic string, rules policy.Rules, unread error) string {
	if slices.Contains(rules.DeadLetterTopics(), topic) {
		return "it keeps dead letters"
	}
	l := rules.For(topic)
	if unread == nil && l.Replace.IsZero() {
		return ""
	}
	channels, err := t.source.mesh.Channels(ctx, topic)
	if err != nil {
		return fmt.Sprintf("failed to list its channels: %v", err)
	}
	channels = slices.DeleteFunc(channels, names.Ephemeral)
	isArchived := slices.Contains(channels, t.source.channel)
	hasWorkers := slices.ContainsFunc(channels, func(c string) bool { return c != t.source.channel })
	switch waitsForNobody := l.AlertDepth < 0; {
	case unread != nil && !isArchived:
		return fmt.Sprintf("it may keep results or dead letters, and its policy cannot be read: %v", unread)
	case hasWorkers, isArchived && !waitsForNobody:
		return ""
	}
	return "it has replace and no workers, and so may keep results"
}
