package policy

import (
	"errors"
	"slices"

	"github.com/nsqmesh/nsqmesh/internal/typed"
)

// Restoring is the setting with which a restore closes topics until they are whole. As a part of a policy it reaches every node, and
// outlasts restarts. Its value names the restore.
const Restoring = "restoring"

func setRestoring(l *Limits, text string) (string, error) {
	if text == "" || slices.Contains(offWords, typed.Name(text)) {
		return "", errors.New("is not the name of a restore; unset restoring to open a topic")
	}
	l.Restoring = true
	return text, nil
}

// whileRestoring returns l without the limits that remove unfinished messages or the topic, if it is being restored.
func (l Limits) whileRestoring() Limits {
	if l.Restoring {
		l.MaxAttempts, l.MessageTTL, l.MaxDepth, l.IdleDelete, l.ChannelIdleDelete, l.Filter = 0, 0, 0, 0, 0, Filter{}
	}
	return l
}

// Restoring returns the patterns of the topics that are being restored.
func (r Rules) Restoring() (patterns []string) {
	for _, rule := range r {
		if rule.Policy[Restoring] != "" {
			patterns = append(patterns, rule.Pattern)
		}
	}
	return patterns
}
