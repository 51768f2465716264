package admin

import (
	"maps"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

// A message that expires, or is dropped or moved, leaves a channel without a record. So an answer must
// name such channels, or a success in another would seem to speak for them.

// DescribeHistory returns the lines that say what has become of a message on a page: its attempts, and
// the channels in which its outcome is unknown. If m is nil, they are about the message that was sought
// by its id and not found. isNarrowed says that the search was only for some states or nodes, so that a
// channel may hold the message unseen. format writes the times.
func DescribeHistory(page *api.Found, m *api.FoundMessage, isNarrowed bool, format func(time.Time) string) []string {
	if m == nil {
		return describeGone(page, isNarrowed, format)
	}
	isHeld := slices.ContainsFunc(m.Places, func(p api.Location) bool { return p.State != api.Retained })
	if !isHeld && len(m.Attempts) == 0 {
		return []string{"outcome unknown: no attempt is on record"}
	}
	lines := DescribeAttempts(m.Attempts, format)
	if isHeld && isNarrowed {
		return lines
	}
	return withUnknown(lines, unknownOutcomes(page, m))
}

// describeGone is DescribeHistory for an id of which only attempts are left. Several topics may have had it.
func describeGone(page *api.Found, isNarrowed bool, format func(time.Time) string) []string {
	lines := DescribeAttempts(page.Attempts, format)
	if isNarrowed {
		return lines
	}
	topics := map[string]bool{}
	for _, a := range page.Attempts {
		topics[a.Topic] = true
	}
	var unknown []string
	for topic := range topics {
		for _, name := range unknownOutcomes(page, &api.FoundMessage{Topic: topic, Attempts: page.Attempts}) {
			if len(topics) > 1 {
				name = topic + "/" + name
			}
			unknown = append(unknown, name)
		}
	}
	return withUnknown(lines, unknown)
}

// withUnknown appends the line that names the channels with an unknown outcome, if there are any.
func withUnknown(lines, channels []string) []string {
	if len(channels) == 0 {
		return lines
	}
	slices.Sort(channels)
	// A search lists a message where it first meets it, and may not have read a longer backlog that far.
	const advice = ": this search found no end there; a search of one channel shows if it still waits"
	return append(lines, OneLine("outcome unknown in "+JoinNames(channels)+advice))
}

// unknownOutcomes returns the channels in which a search has found neither a message nor its final end:
// a last attempt that was finished or rejected, or a dead letter on the page.
func unknownOutcomes(page *api.Found, m *api.FoundMessage) []string {
	isKnown := map[string]bool{}
	for _, channel := range page.Channels[m.Topic] {
		isKnown[channel] = false
	}
	for _, a := range m.Attempts {
		if a.Topic == m.Topic { // a dead letter also has the attempts of its original
			isKnown[a.Channel] = a.Outcome == api.AttemptFinished || a.Outcome == api.AttemptRejected
		}
	}
	for _, p := range m.Places {
		if p.Channel == "" && p.State != api.Retained { // the topic has yet to give it to its channels
			return nil
		}
		isKnown[p.Channel] = true
	}
	for i := range page.Messages {
		if l := page.Messages[i].Letter; l != nil && l.Topic == m.Topic && l.OriginalID == m.ID {
			isKnown[l.Channel] = true
		}
	}
	maps.DeleteFunc(isKnown, func(_ string, known bool) bool { return known })
	return slices.Collect(maps.Keys(isKnown))
}
