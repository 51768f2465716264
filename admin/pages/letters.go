package pages

import (
	"cmp"
	"context"
	"errors"
	"hash/maphash"
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/admin/letters"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

const (
	groupsShown = 200

	// countTime is the time after which the page shows what it has counted. Proxies often give up after a minute.
	countTime = 40 * time.Second

	// maxLettersRead bounds the memory of a request. It is above the number of errors that a node keeps.
	maxLettersRead = 500_000
)

// letterFilters are the parameters of an address that choose dead letters. Every link among the list, the counts and the
// questions has them all, so that none widens a choice. group is the key of a row of the counts, and in names the channel
// of a dead-letter topic from which to take the letters. Nodes know neither of those, nor error.
var letterFilters = []string{"topic", "channel", "node", "text", "from", "until", "ignore_case", "error", "group", "in"}

// letterSearch reads the dead letters that pass a filter, and records what it has missed.
type letterSearch struct {
	// filter has letterFilters.
	filter url.Values

	// Missing has the reason for each node that was not searched.
	Missing map[string]string

	// Withheld is set if the user lacks the right to some letters.
	Withheld bool

	// Stopped is set if the search has ended at its deadline, or at maxLettersRead.
	Stopped bool

	// deadline is zero if there is none.
	deadline time.Time

	// isLate leaves out the letters that have come since a question was asked. It may be nil.
	isLate func(*api.FoundMessage) bool
}

// newLetterSearch returns the search that a page's address asks for.
func newLetterSearch(v *visit) (*letterSearch, error) {
	s := &letterSearch{filter: filterOf(v.req, letterFilters...)}
	_, err := resolvePeriod(s.filter, v.now())
	return s, err
}

// Filter returns the filter as a user would type it.
func (s *letterSearch) Filter() string { return strings.TrimSpace(formatFilter(s.filter)) }

// query returns the filter for an address, with changes that come as name, value pairs. An empty value removes one.
func (s *letterSearch) query(changes ...string) string {
	return withParams(&url.URL{RawQuery: s.filter.Encode()}, changes...)
}

// wants reports whether a letter passes the filters that nodes do not know. It removes the places that "in" rules out.
func (s *letterSearch) wants(m *api.FoundMessage) bool {
	for _, queue := range s.filter["in"] {
		if topic, channel, _ := strings.Cut(queue, "/"); topic == m.Topic {
			if m.Places = slices.DeleteFunc(m.Places, func(p api.Location) bool { return p.Channel != channel }); len(m.Places) == 0 {
				return false
			}
		}
	}
	if key := s.filter.Get("group"); key != "" && !letters.IsInGroup(m, key) {
		return false
	}
	return letters.HasError(m, s.filter.Get("error"), ignoresCase(s.filter)) && (s.isLate == nil || !s.isLate(m))
}

// each calls use once with each wanted letter, which may lack its body.
func (s *letterSearch) each(ctx context.Context, p *Pages, use func(*api.FoundMessage) error) error {
	seed, seen := maphash.MakeSeed(), map[uint64]bool{}
	q := maps.Clone(s.filter)
	q.Set("no_bodies", "true")
	return s.scan(ctx, p, q, func(m *api.FoundMessage) error {
		key := maphash.Comparable(seed, letters.IdentityOf(m))
		if seen[key] {
			return nil
		}
		seen[key] = true
		s.Stopped = len(seen) > maxLettersRead
		return use(m)
	})
}

// scan calls use with each wanted letter that a search of the nodes finds. It may find a letter twice.
func (s *letterSearch) scan(ctx context.Context, p *Pages, filters url.Values, use func(*api.FoundMessage) error) error {
	q := maps.Clone(filters)
	q.Set("state", api.Dead)
	q.Set("max", "1000")
	for _, name := range []string{"next", "error", "group", "in"} {
		q.Del(name)
	}
	s.Missing = map[string]string{}
	for !s.Stopped {
		found, err := p.find(ctx, q)
		if err != nil {
			return err
		}
		s.Withheld = s.Withheld || found.Withheld
		for _, m := range found.Missing {
			s.Missing[m.Node] = m.Reason
		}
		for i := range found.Messages {
			m := &found.Messages[i]
			if !s.wants(m) {
				continue
			}
			if err := use(m); err != nil {
				return err
			}
		}
		if found.Next == "" {
			s.Stopped = false
			break
		}
		q.Set("next", found.Next)
		isOverdue := !s.deadline.IsZero() && time.Now().After(s.deadline)
		s.Stopped = s.Stopped || isOverdue
	}
	return nil
}

var errIncompleteSearch = errors.New("the search is incomplete")

// Incomplete reports whether the search may have missed letters that the user may see.
func (s *letterSearch) Incomplete() bool { return s.Stopped || len(s.Missing) > 0 }

// letterErrors is the page that counts dead letters by origin and error.
type letterErrors struct {
	letters.Counts
	Search *letterSearch

	// IsLimited is set if the user may consume only a part of what the filter covers.
	IsLimited bool

	// Topic and Channel are set if the filter names one queue, and Others describes the rest of it, apart from Error.
	Topic, Channel, Others string

	// Error is the part of an error that the letters must have. Kept has the other filters, for its form.
	Error string
	Kept  []choice

	Rows    []letterGroup
	Bar     []link
	Problem string
}

// IsPartial reports whether letters may pass the filter that were not counted.
func (e *letterErrors) IsPartial() bool {
	return e.Search.Incomplete() || e.Search.Withheld || e.IsLimited
}

type letterGroup struct {
	letters.Group
	Cell errorCell

	// Path leads to the letters themselves.
	Path string

	// HasOrigin is set if the channel that has given them up still exists.
	HasOrigin bool

	Actions []link
}

// letterErrors shows the counts. The page does not update itself, because it reads every letter.
func (p *Pages) letterErrors(v *visit) error {
	s, err := newLetterSearch(v)
	s.deadline = time.Now().Add(countTime)
	body := newLetterErrors(s)
	v.Title, v.Body = "Dead letters by error", body
	if err != nil {
		body.Problem = capital(err.Error()) + "."
		return nil
	}
	body.IsLimited = isLimited(v, s.filter)
	var tally letters.Tally
	channels := map[string]string{} // for each dead-letter topic, a channel in which letters wait
	err = s.each(v.ctx(), p, func(m *api.FoundMessage) error {
		tally.Add(m)
		for _, where := range m.Places {
			channels[m.Topic] = where.Channel
		}
		return nil
	})
	if why, bad := admin.BadSearch(err); bad {
		body.Problem = capital(why) + "."
		return nil
	} else if err != nil {
		return err
	}
	body.Bar = []link{{Label: "View the letters", Path: p.lettersLink(s, s.filter.Get("group"))}}
	body.Counts = tally.Largest(groupsShown)
	for _, g := range body.Groups {
		view := link{Label: "View", Path: p.lettersLink(s, g.Key), Of: describeGroup(&g)}
		actions := append([]link{view}, p.groupActions(v, s, &g, channels[g.In])...)
		body.Rows = append(body.Rows, letterGroup{Group: g, Path: view.Path, HasOrigin: v.mesh.HasChannel(g.Topic, g.Channel), Actions: actions})
	}
	for _, kind := range groupKinds {
		mayAct := func(g letters.Group) bool { return mayActOn(v, kind, &g, channels[g.In]) }
		if len(s.filter) > 0 && len(body.Groups) > 1 && slices.ContainsFunc(body.Groups, mayAct) {
			body.Bar = append(body.Bar, p.actOnAllLink(kind, s))
		}
	}
	p.addTraces(v, s, body.Rows)
	return nil
}

func newLetterErrors(s *letterSearch) *letterErrors {
	e, others := &letterErrors{Search: s, Error: s.filter.Get("error")}, maps.Clone(s.filter)
	others.Del("error")
	for _, name := range slices.Sorted(maps.Keys(others)) {
		for _, value := range others[name] {
			e.Kept = append(e.Kept, choice{Name: name, Value: value})
		}
	}
	if e.Topic, e.Channel = exactQueue(others); e.Topic != "" {
		others.Del("topic")
		others.Del("channel")
	}
	e.Others = strings.TrimSpace(formatFilter(others))
	return e
}

// groupActions returns the links to what the user can do with a group, whose letters wait in a channel of g.In.
func (p *Pages) groupActions(v *visit, s *letterSearch, g *letters.Group, channel string) (all []link) {
	for _, kind := range groupKinds {
		if mayActOn(v, kind, g, channel) {
			all = append(all, link{Label: groupLabels[kind], Path: p.groupLink(kind, s, "group", g.Key), Of: describeGroup(g)})
		}
	}
	return all
}

func mayActOn(v *visit, kind admin.Kind, g *letters.Group, channel string) bool {
	fitsOrigin := kind == admin.DropWaiting // letters of unknown origin cannot go back
	if g.Topic != "" {
		fitsOrigin = v.MayOn(kind, g.Topic, g.Channel)
	}
	return fitsOrigin && v.MayOn(kind, g.In, channel)
}

// describeGroup tells a screen reader to which row a link belongs.
func describeGroup(g *letters.Group) string {
	return plural(g.Letters, "letter") + " in " + g.In + ": " + cmp.Or(g.Error, "no known error")
}

// lettersLink leads to the letters of a search or, with the key of a group, only to those.
func (p *Pages) lettersLink(s *letterSearch, group string) string {
	return p.BasePath + "/messages" + s.query("state", api.Dead, "group", group)
}

// letterErrorsLink leads to the counts of a topic or channel or, without a topic, of all dead letters.
func (p *Pages) letterErrorsLink(topic, channel string) link {
	return link{Label: "Dead letters by error", Path: p.BasePath + letterErrorsPath + admin.Query("topic", topic, "channel", channel)}
}
