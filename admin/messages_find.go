package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/names"
	"github.com/nsqmesh/nsqmesh/internal/nodehttp"
	"github.com/nsqmesh/nsqmesh/node/access"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// Find returns a page of the messages that match, from all nodes. q has the parameters of a node's /messages/find. The node is asked with
// the rights of a node, so the search is limited here to the topics that the user may consume.
func (a *Admin) Find(ctx context.Context, q url.Values) (*api.Found, error) {
	topics, err := a.searchable(ctx, q["topic"], q.Get("channel"))
	if err != nil {
		return nil, err
	}
	found := &api.Found{Messages: []api.FoundMessage{}, Missing: []api.Unsearched{}}
	if len(topics) == 0 {
		return found, nil
	}
	asked := url.Values{}
	maps.Copy(asked, q)
	asked["topic"] = topics
	err = a.own.lookupd.get(ctx, "/messages/find?"+asked.Encode(), found)
	if nodehttp.Status(err)/100 == 4 {
		return nil, asAPIError(err)
	}
	user := UserOf(ctx)
	all := len(found.Messages)
	found.Messages = slices.DeleteFunc(found.Messages, func(m api.FoundMessage) bool {
		// A search also finds dead letters in other topics. The user needs rights to their origin, and to a topic that a policy names.
		isOpen := slices.Contains(topics, m.Topic) || m.Topic == policy.DefaultDeadLetters || user.May(access.Need{Rights: access.Consume, Topic: m.Topic})
		return !isOpen || !user.mayRead(m.Topic, m.Letter)
	})
	found.Withheld = found.Withheld || len(found.Messages) < all
	HideAttempts(found, user.May)
	return found, err
}

// searchable returns the topics and patterns that the user may search, out of the wanted ones or, without any, out of all.
// It refuses a name that she may not consume, and narrows a pattern to the topics that she may.
func (a *Admin) searchable(ctx context.Context, wanted []string, channel string) (topics []string, err error) {
	if len(wanted) == 0 {
		wanted = []string{"*"}
	}
	user := UserOf(ctx)
	for _, pattern := range wanted {
		need := access.Need{Rights: access.Consume, SomeTopic: true}
		if names.ValidTopic(pattern) {
			need = access.Need{Rights: access.Consume, Topic: pattern, Channel: channel}
		}
		if err := a.Allow(ctx, need); err != nil {
			return nil, err
		}
		if !need.SomeTopic || user.May(access.Need{Rights: access.Consume}) {
			topics = append(topics, pattern)
			continue
		}
		s, err := a.State(ctx)
		if err != nil {
			return nil, err
		}
		for i := range s.Topics {
			name := s.Topics[i].Name
			// A node refuses a named topic that lacks the channel, and would not look there for the letters from that channel.
			fits := channel == "" || s.HasChannel(name, channel)
			if fits && policy.Matches(pattern, name) && user.May(access.Need{Rights: access.Consume, Topic: name, Channel: channel}) {
				topics = append(topics, name)
			}
		}
	}
	return topics, nil
}

// BadSearch reports whether Find has refused its parameters, and returns why.
func BadSearch(err error) (why string, bad bool) {
	return reasonOf(err, http.StatusBadRequest, http.StatusNotFound)
}

// reasonOf returns the text after the code of an error that has one of the statuses.
func reasonOf(err error, statuses ...int) (why string, has bool) {
	e, ok := errors.AsType[*apiError](err)
	if !ok || !slices.Contains(statuses, e.status) {
		return "", false
	}
	code, why, _ := strings.Cut(e.text, ": ")
	return cmp.Or(why, wordsFor(code)), true
}

// SearchedAll reports whether a search has reached its end on all nodes. It may still have withheld some dead letters.
func SearchedAll(found *api.Found) bool { return found.Next == "" && len(found.Missing) == 0 }

// DescribePlace says where a message is: "in flight in billing on node1 to mailer-2 (10.0.0.9:5) via
// node2 for 20 s, 2 attempts, times out in 40 s".
func DescribePlace(p api.Location) string {
	text := strings.ReplaceAll(p.State, "_", " ")
	switch {
	case p.Channel != "":
		text += " in " + p.Channel
	case p.State != api.Retained:
		text += " in the topic"
	}
	text += " on " + p.Node + OneLine(describeHolder(p))
	if p.Attempts > 0 {
		text += ", " + Plural(int64(p.Attempts), "attempt")
	}
	switch left := FormatDuration(time.Duration(p.LeftMs) * time.Millisecond); {
	case p.LeftMs <= 0:
	case p.State == api.InFlight:
		text += ", times out in " + left
	default:
		text += ", due in " + left
	}
	return text
}

// describeHolder says which worker has a message, and for how long. It is empty unless that is in flight.
func describeHolder(p api.Location) string {
	var text string
	switch {
	case p.Worker != "" || p.WorkerNode != "":
		text = " to " + describeWorker(p.Worker, p.WorkerNode)
	case p.Client != "": // the search has not asked for attempts
		text = " to " + p.Client
	}
	switch {
	case p.Abandoned:
		text += ", which no longer has it"
	case p.HeldMs > 0:
		text += " for " + formatJobTime(p.HeldMs)
	}
	return text
}

func localTime(t time.Time) string { return t.Local().Format(time.DateTime) }

// DescribeLetter says where a dead letter comes from, and why.
func DescribeLetter(l *api.Letter) string { return DescribeLetterAs(l, localTime) }

// DescribeLetterAs is DescribeLetter with another format of times.
func DescribeLetterAs(l *api.Letter, format func(time.Time) string) string {
	origin := l.Topic
	if l.Channel != "" {
		origin += " / " + l.Channel
	}
	text := fmt.Sprintf("Dead-lettered by %s after %s", origin, Plural(int64(l.Attempts), "attempt"))
	if l.Reason != "" {
		text += ", the last one " + l.Reason
	}
	if text += "; first published " + format(time.Unix(0, l.Published)); l.OriginalID != "" {
		text += " as " + l.OriginalID
	}
	if l.Worker != "" {
		text += "; last worker: " + OneLine(l.Worker)
	}
	if l.Error != "" {
		text += "; error: " + OneLine(l.Error)
	}
	return text
}

// DescribeProgress says how far a search has come.
func DescribeProgress(f *api.Found) string { return DescribeProgressAs(f, localTime) }

// DescribeProgressAs is DescribeProgress with another format of times.
func DescribeProgressAs(f *api.Found, format func(time.Time) string) string {
	switch read := "about " + Plural(f.Searched, "message"); {
	case f.Next == "":
		return "The search is complete; it has read " + read + "."
	case f.Reached.IsZero():
		return "The search has read " + read + " so far."
	default:
		return "The search has read " + read + ", up to those of " + format(f.Reached) + "."
	}
}
