package httpapi

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/names"
	"github.com/nsqmesh/nsqmesh/internal/typed"
)

// params holds the parameters of a request, which come from its URL only and never from a form. The first of several values wins. The
// query is searched in place, because a map would be a large part of the cost of a publish, and can take twenty times the query's
// size. The results are those of net/url (FuzzParams).
type params struct {
	raw string

	// escaped is set if raw has escapes.
	escaped bool

	// copies is set if the request's line is long. Values are then copied, because one that is stored,
	// such as the name of a new channel, would keep the whole line in memory.
	copies bool

	// malformed is set if the query is invalid. Reading any parameter is then an error.
	malformed bool

	// err is the first parameter error. A handler reads all its parameters and then checks err. A handler without side effects may
	// skip the check, because the router discards its result if err is set.
	err error
}

// longURI is above the length of ordinary requests, whose parameters cost no allocation.
const longURI = 512

// paramsOf returns the URL parameters of a request.
func paramsOf(req *http.Request) params {
	raw, copies := req.URL.RawQuery, len(req.RequestURI) > longURI
	if !strings.ContainsAny(raw, "%+;") {
		return params{raw: raw, copies: copies}
	}
	_, err := url.QueryUnescape(raw)
	return params{raw: raw, copies: copies, escaped: true, malformed: err != nil || strings.Contains(raw, ";")}
}

// fail records err, unless an earlier error is recorded.
func (p *params) fail(err error) { p.err = cmp.Or(p.err, err) }

// Get returns the value of a parameter; empty if there is none.
func (p *params) Get(key string) string {
	value, _ := p.lookup(key)
	return value
}

// lookup returns the first value of a parameter, and whether it is present.
func (p *params) lookup(key string) (value string, ok bool) {
	value, _, ok = p.find(key, p.raw)
	return value, ok
}

// all returns every value of a parameter that may come more than once.
func (p *params) all(key string) (values []string) {
	for value, rest, ok := p.find(key, p.raw); ok; value, rest, ok = p.find(key, rest) {
		values = append(values, value)
	}
	return values
}

// find returns the first value of a parameter in a part of the query, and what follows it.
func (p *params) find(key, part string) (value, rest string, ok bool) {
	if p.malformed {
		p.fail(errInvalidRequest)
		return "", "", false
	}
	for rest = part; rest != ""; {
		var pair string
		pair, rest, _ = strings.Cut(rest, "&")
		if !p.escaped && !strings.HasPrefix(pair, key) { // the quick way past most pairs
			continue
		}
		if name, value, _ := strings.Cut(pair, "="); p.unescape(name) == key && pair != "" {
			if p.copies {
				value = strings.Clone(value)
			}
			return p.unescape(value), rest, true
		}
	}
	return "", "", false
}

func (p *params) unescape(text string) string {
	if p.escaped {
		text, _ = url.QueryUnescape(text) // paramsOf has checked it
	}
	return text
}

// required returns a required parameter.
func (p *params) required(key string) string {
	value, ok := p.lookup(key)
	if !ok {
		p.fail(missingArg(key))
	}
	return value
}

func missingArg(key string) error {
	return &apiError{http.StatusBadRequest, "MISSING_ARG_" + strings.ToUpper(key)}
}

// text returns a parameter, even an empty one. It returns otherwise if the parameter is missing.
func (p *params) text(key, otherwise string) string {
	if value, ok := p.lookup(key); ok {
		return value
	}
	return otherwise
}

// number parses a parameter from 1 to most. It returns otherwise if the parameter is missing.
func (p *params) number(key string, otherwise, most int, invalid error) int {
	text, ok := p.lookup(key)
	if !ok {
		return otherwise
	}
	n, err := typed.Count(text)
	if err != nil || n < 1 || n > int64(most) {
		p.fail(withAmbiguity(invalid, text, err))
	}
	return int(n)
}

// duration parses a duration that is not shorter than least. It returns otherwise if the parameter is missing.
func (p *params) duration(key string, otherwise, least time.Duration, invalid error) time.Duration {
	text, ok := p.lookup(key)
	if !ok {
		return otherwise
	}
	d, err := typed.Duration(text)
	if err != nil || d < least {
		p.fail(withAmbiguity(invalid, text, err))
	}
	return d
}

// withAmbiguity returns the error invalid for a parameter that cannot be parsed. It adds an explanation only if the
// text could mean two things; otherwise the error code stays bare, because programs compare it.
func withAmbiguity(invalid error, text string, cause error) error {
	if !errors.Is(cause, typed.ErrAmbiguous) {
		return invalid
	}
	return &apiError{http.StatusBadRequest, fmt.Sprintf("%v: %q %v", invalid, text, cause)}
}

// isNotFalse reads a boolean of stock nsqd that defaults to true. Only "false" and "0" turn it off.
func (p *params) isNotFalse(key string) bool {
	value := p.Get(key)
	return value != "false" && value != "0"
}

// isOn reads a switch that defaults to false.
func (p *params) isOn(key string) bool { return p.onOff(key, false) }

// onOff reads a switch, which is on if it has no value. It returns otherwise if the parameter is missing.
func (p *params) onOff(key string, otherwise bool) bool {
	text, ok := p.lookup(key)
	if !ok {
		return otherwise
	}
	on, err := typed.Switch(cmp.Or(text, "on"))
	if err != nil {
		p.fail(&apiError{http.StatusBadRequest, fmt.Sprintf("INVALID_ARG_%s: %q %v", strings.ToUpper(key), text, err)})
	}
	return on || err != nil // a preview that is misspelt must not make the change
}

// topic returns the required parameter topic. An invalid name records the error invalid, whose text differs between the APIs. With
// nil the name is not checked, for topics that must exist anyway.
func (p *params) topic(invalid error) string {
	topic := p.required("topic")
	if invalid != nil && !names.ValidTopic(topic) {
		p.fail(invalid)
	}
	return topic
}

// channel returns the two names that every channel endpoint takes.
func (p *params) channel() (topic, channel string) {
	topic, channel = p.topic(errInvalidArgTopic), p.required("channel")
	if !names.ValidChannel(channel) {
		p.fail(errInvalidArgChannel)
	}
	return topic, channel
}
