package pages

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/typed"
)

// The filter of messages is one line, such as: topic:orders from:10m ago "total":12. It is only another way to write the parameters of
// the page's address, so every address can be shown as a line and edited.

// filterTerm matches NAME:VALUE. A value ends at a space, unless it is in quotes or one of the usual ways to write a time.
var filterTerm = regexp.MustCompile(`(?:^|\s+)(?:` +
	`(?:from|until):(?:\d+ [a-z]+ ago\b|[^\s"]+(?: \d\d?:\d\d\S*)?(?: (?i:ago|[ap]m|utc)\b)?)|` +
	`(?:topic|channel|node|id|state|from|until|text|error):(?:"(?:[^"\\]|\\.)*"|\S+)|` +
	`case:(?:any|exact)\b)`)

// parseFilter turns the text of the filter box, such as "topic:orders from:1h invoice", into search parameters.
// Whatever is not NAME:VALUE is the text to look for, with its quotes.
func parseFilter(line string) url.Values {
	q := url.Values{}
	for _, term := range filterTerm.FindAllString(line, -1) {
		name, value, _ := strings.Cut(strings.TrimSpace(term), ":")
		if unquoted, err := strconv.Unquote(value); err == nil && value[0] == '"' {
			value = unquoted
		}
		switch end := strings.IndexAny(value, "/:"); {
		case name == "case":
			q.Set("ignore_case", strconv.FormatBool(value == "any"))
		case (name == "topic" || name == "channel") && end >= 0: // TOPIC/CHANNEL or TOPIC:CHANNEL
			q.Add("topic", value[:end])
			q.Set("channel", value[end+1:])
		case name == "topic" || name == "node" || name == "text":
			q.Add(name, value)
		default:
			q.Set(name, value)
		}
	}
	if rest := strings.TrimSpace(filterTerm.ReplaceAllString(line, "")); rest != "" {
		q.Add("text", rest)
	}
	if q.Has("text") {
		q.Set("text", strings.Join(q["text"], " "))
	}
	return q
}

// formatFilter writes search parameters as the text of the filter box, such as "topic:orders from:1h invoice". It
// leaves out the state, because the page has tabs for that.
func formatFilter(q url.Values) string {
	var line string // each term ends in a space, so that the user can type on
	for _, name := range []string{"topic", "channel", "node", "id", "from", "until", "error"} {
		for _, value := range q[name] {
			if strings.ContainsAny(value, ` "`) || !isVisible(value) {
				value = strconv.Quote(value)
			}
			line += name + ":" + value + " "
		}
	}
	if !ignoresCase(q) {
		line += "case:exact "
	}
	text := q.Get("text")
	if !isVisible(text) || parseFilter(line+text).Get("text") != text {
		return line + "text:" + strconv.Quote(text)
	}
	return line + text
}

// ignoresCase reports whether a search takes upper and lower case for the same, as every search of the pages does by default.
func ignoresCase(q url.Values) bool {
	ignores, err := strconv.ParseBool(q.Get("ignore_case"))
	return ignores || err != nil
}

// filterOf returns the parameters of a request that have one of the names and a value.
func filterOf(req *http.Request, names ...string) url.Values {
	q := url.Values{}
	for _, name := range names {
		if values := formValues(req, name); len(values) > 0 {
			q[name] = values
		}
	}
	return q
}

// exactQueue returns the queue that a filter names, or nothing unless that has exactly one topic and no pattern.
func exactQueue(q url.Values) (topic, channel string) {
	if len(q["topic"]) != 1 || strings.Contains(q.Get("topic"), "*") {
		return "", ""
	}
	return q.Get("topic"), q.Get("channel")
}

// find is Admin.Find as all pages use it, so that a text finds the same on each.
func (p *Pages) find(ctx context.Context, q url.Values) (*api.Found, error) {
	q = maps.Clone(q)
	q.Set("ignore_case", strconv.FormatBool(ignoresCase(q)))
	q.Set("nested", "true")
	return p.Admin.Find(ctx, q)
}

// isLimited reports whether a filter covers queues that the user may not consume, which a search leaves out in silence. It
// refuses those that the filter names.
func isLimited(v *visit, q url.Values) bool {
	hasPattern := !q.Has("topic") || slices.ContainsFunc(q["topic"], func(t string) bool { return strings.Contains(t, "*") })
	return hasPattern && !v.MayConsume("*", q.Get("channel"))
}

func isVisible(text string) bool {
	return !strings.ContainsFunc(text, func(r rune) bool { return !strconv.IsPrint(r) })
}

// resolvePeriod rewrites from and until in q so that they do not depend on the user's time zone, and describes them for the
// user.
func resolvePeriod(q url.Values, now time.Time) (string, error) {
	var understood []string
	for _, name := range []string{"from", "until"} {
		text := strings.TrimSpace(q.Get(name))
		if text == "" {
			q.Del(name)
			continue
		}
		point, err := typed.ParsePoint(text, now)
		if err != nil {
			return "", fmt.Errorf("%s: %q %w", name, text, err)
		}
		q.Set(name, point.String())
		point.Time = point.Time.In(now.Location())
		understood = append(understood, name+" "+point.Describe(now))
	}
	return strings.Join(understood, ", "), nil
}
