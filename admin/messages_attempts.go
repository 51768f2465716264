package admin

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/access"
)

// HideAttempts removes from an answer the channels that a user may not consume, with their attempts. The
// right to one channel lets her search its whole topic, but not read the errors of other channels' workers.
func HideAttempts(found *api.Found, may func(...access.Need) bool) {
	hides := func(topic, channel string) bool {
		return !may(access.Need{Rights: access.Consume, Topic: topic, Channel: channel})
	}
	for topic, channels := range found.Channels {
		found.Channels[topic] = slices.DeleteFunc(channels, func(channel string) bool { return hides(topic, channel) })
		if len(found.Channels[topic]) == 0 {
			delete(found.Channels, topic)
		}
	}
	isHidden := func(a api.Attempt) bool { return hides(a.Topic, a.Channel) }
	found.Attempts = slices.DeleteFunc(found.Attempts, isHidden)
	for i := range found.Messages {
		found.Messages[i].Attempts = slices.DeleteFunc(found.Messages[i].Attempts, isHidden)
	}
}

// attemptOutcomes has the words for each outcome of an attempt. The manual uses the same ones.
var attemptOutcomes = map[string]string{
	api.AttemptFinished:     "finished",
	api.AttemptRequeued:     "was requeued",
	api.AttemptRejected:     "was rejected",
	api.AttemptPostponed:    "was postponed",
	api.AttemptTimedOut:     "timed out",
	api.AttemptDisconnected: "lost its worker",
	api.AttemptReleased:     "was released by an operator",
	api.AttemptCutOff:       "was cut off by its node's stop",
	api.AttemptNodeLost:     "lost its worker's node",
	api.AttemptUnclaimed:    "was unclaimed in a failover",
	api.AttemptTakenBack:    "was taken back",
}

// DescribeAttempts returns a line for each attempt, such as "attempt 1 in billing at mailer-2
// (10.0.0.9:5) via node2 timed out after 60 s, at 13:03:10". format writes the times.
func DescribeAttempts(all []api.Attempt, format func(time.Time) string) []string {
	spansTopics := slices.ContainsFunc(all, func(a api.Attempt) bool { return a.Topic != all[0].Topic })
	var lines []string
	for i, a := range all {
		queue := a.Channel
		if spansTopics {
			queue = a.Topic + "/" + a.Channel
		}
		beginsQueue := i == 0 || a.Topic != all[i-1].Topic || a.Channel != all[i-1].Channel
		if beginsQueue && a.Number > 1 {
			lines = append(lines, OneLine("earlier attempts in "+queue+" are not shown: no node remembers them, or they are too many"))
		}
		line := fmt.Sprintf("attempt %d in %s at %s %s", a.Number, queue, describeWorker(a.Worker, a.Node), describeOutcome(&a, format))
		if a.Error != "" {
			line += ": " + a.Error
		}
		if mayBeDiscarded(&a) {
			line += "; it may have been discarded unhandled, as go-nsq and pynsq do by default after five attempts"
		}
		lines = append(lines, OneLine(line))
	}
	return lines
}

// libraryAttempts is the default limit of go-nsq and pynsq. They answer any later delivery with a FIN,
// and run no handler.
const libraryAttempts = 5

// mayBeDiscarded reports whether a FIN may be that of a library which has given up. No node can tell.
func mayBeDiscarded(a *api.Attempt) bool {
	return a.Outcome == api.AttemptFinished && a.Number > libraryAttempts && !a.OverHTTP
}

// describeWorker names a worker, and the node to which it is connected. Either may be unknown.
func describeWorker(worker, node string) string {
	worker = cmp.Or(worker, "an unknown worker")
	if node == "" {
		return worker
	}
	return worker + " via " + node
}

// describeOutcome says how and when an attempt has ended, or for how long it has run.
func describeOutcome(a *api.Attempt, format func(time.Time) string) string {
	knowsStart := !a.Started.IsZero()
	switch {
	case a.Outcome == api.AttemptRunning && knowsStart:
		return "has been running for " + formatJobTime(a.TookMs)
	case a.Outcome == api.AttemptRunning:
		return "is running"
	}
	text := cmp.Or(attemptOutcomes[a.Outcome], "ended as "+a.Outcome) // a later release may know more outcomes
	if knowsStart {
		text += " after " + formatJobTime(a.TookMs)
	}
	return text + ", at " + format(a.Ended)
}

// formatJobTime is more exact than FormatDuration, so that short jobs and timeouts can be told apart.
func formatJobTime(ms int64) string {
	switch d := time.Duration(ms) * time.Millisecond; {
	case d < time.Second:
		return fmt.Sprintf("%d ms", ms)
	case d < 10*time.Second:
		return fmt.Sprintf("%.2g s", d.Seconds())
	case d < 5*time.Minute:
		return fmt.Sprintf("%.0f s", d.Seconds())
	default:
		return FormatDuration(d)
	}
}

// namedMissingNodes keeps the note short in a mesh whose sidecars come and go.
const namedMissingNodes = 3

// DescribeRecords says in sentences how far back the attempts of an answer go, and which nodes they
// lack. It returns "" for nil. format writes the times.
func DescribeRecords(r *api.AttemptRecords, format func(time.Time) string) string {
	if r == nil {
		return ""
	}
	var sentences []string
	if len(r.Nodes) > 0 {
		shortest := slices.MaxFunc(r.Nodes, func(a, b api.NodeRecords) int { return a.Since.Compare(b.Since) })
		text := "Failures and retries are on record since " + format(shortest.Since)
		isMuchLonger := func(n api.NodeRecords) bool { return shortest.Since.Sub(n.Since) > time.Minute }
		if slices.ContainsFunc(r.Nodes, isMuchLonger) {
			text += ", and on other nodes than " + shortest.Node + " some older ones"
		}
		sentences = append(sentences, text+".", describeFirstSuccesses(r.Nodes, format))
	}
	for _, m := range r.Missing[:min(len(r.Missing), namedMissingNodes)] {
		sentences = append(sentences, m.Node+" "+m.Reason+", so its records are missing.")
	}
	if more := len(r.Missing) - namedMissingNodes; more > 0 {
		sentences = append(sentences, "So are those of "+Plural(int64(more), "other node")+".")
	}
	return OneLine(strings.Join(sentences, " "))
}

func describeFirstSuccesses(nodes []api.NodeRecords, format func(time.Time) string) string {
	shortest := slices.MaxFunc(nodes, func(a, b api.NodeRecords) int { return a.FirstSuccessesSince.Compare(b.FirstSuccessesSince) })
	if shortest.FirstSuccessesSince.IsZero() {
		return "A job that succeeds at once leaves no record, unless its topic has retain."
	}
	return "First successes on topics with retain are on record since " + format(shortest.FirstSuccessesSince) + "."
}
