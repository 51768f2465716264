package pages

import (
	"cmp"
	"context"
	"errors"
	"hash/maphash"
	"maps"
	"net/url"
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

// letterSearch reads the dead letters of a topic or channel, or all, and records what it has missed.
type letterSearch struct {
	Topic, Channel string

	// Missing has the reason for each node that was not searched.
	Missing map[string]string

	// Withheld is set if the user lacks the right to some letters.
	Withheld bool

	// Stopped is set if the search has ended at its deadline, or at maxLettersRead.
	Stopped bool

	// deadline is zero if there is none.
	deadline time.Time

	// wants selects the letters. Nil selects all.
	wants func(*api.FoundMessage) bool
}

// each calls use once with each wanted letter, which may lack its body.
func (s *letterSearch) each(ctx context.Context, a *admin.Admin, use func(*api.FoundMessage) error) error {
	seed, seen := maphash.MakeSeed(), map[uint64]bool{}
	return s.scan(ctx, a, admin.Params("topic", s.Topic, "channel", s.Channel, "no_bodies", "true"), func(m *api.FoundMessage) error {
		key := maphash.Comparable(seed, letters.IdentityOf(m))
		if seen[key] {
			return nil
		}
		seen[key] = true
		s.Stopped = len(seen) > maxLettersRead
		return use(m)
	})
}

// scan calls use with each wanted letter that passes the filters of a search. It may find a letter twice.
func (s *letterSearch) scan(ctx context.Context, a *admin.Admin, filters url.Values, use func(*api.FoundMessage) error) error {
	q := maps.Clone(filters)
	q.Set("state", api.Dead)
	q.Set("max", "1000")
	q.Del("next")
	s.Missing = map[string]string{}
	for !s.Stopped {
		found, err := a.Find(ctx, q)
		if err != nil {
			return err
		}
		s.Withheld = s.Withheld || found.Withheld
		for _, m := range found.Missing {
			s.Missing[m.Node] = m.Reason
		}
		for i := range found.Messages {
			m := &found.Messages[i]
			if s.wants != nil && !s.wants(m) {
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
		isLate := !s.deadline.IsZero() && time.Now().After(s.deadline)
		s.Stopped = s.Stopped || isLate
	}
	return nil
}

var errIncompleteSearch = errors.New("the search is incomplete")

// Incomplete reports whether the search may have missed letters that the user may see.
func (s *letterSearch) Incomplete() bool { return s.Stopped || len(s.Missing) > 0 }

// letterErrors is the page that counts dead letters by origin and error.
type letterErrors struct {
	letters.Counts
	Search  *letterSearch
	Rows    []letterGroup
	Bar     []link
	Problem string
}

type letterGroup struct {
	letters.Group
	Cell errorCell

	// Path leads to the letters themselves.
	Path string

	Actions []link
}

// letterErrors shows the counts. The page does not update itself, because it reads every letter.
func (p *Pages) letterErrors(v *visit) error {
	s := &letterSearch{Topic: v.param("topic"), Channel: v.param("channel"), deadline: time.Now().Add(countTime)}
	body := &letterErrors{Search: s}
	v.Title, v.Body = "Dead letters by error", body
	var tally letters.Tally
	channels := map[string]string{} // for each dead-letter topic, a channel in which letters wait
	err := s.each(v.ctx(), p.Admin, func(m *api.FoundMessage) error {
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
	body.Bar = []link{{Label: "View the letters", Path: p.lettersLink(s, "")}}
	body.Counts = tally.Largest(groupsShown)
	for _, g := range body.Groups {
		view := link{Label: "View", Path: p.lettersLink(s, g.Key), Of: describeGroup(&g)}
		actions := append([]link{view}, p.groupActions(v, s, &g, channels[g.In])...)
		body.Rows = append(body.Rows, letterGroup{Group: g, Path: view.Path, Actions: actions})
	}
	p.addTraces(v, s, body.Rows)
	return nil
}

// groupActions returns the links to what the user can do with a group, whose letters wait in a channel of g.In.
func (p *Pages) groupActions(v *visit, s *letterSearch, g *letters.Group, channel string) (all []link) {
	for _, kind := range []admin.Kind{admin.SendBack, admin.DropWaiting} {
		fitsOrigin := kind == admin.DropWaiting // letters of unknown origin cannot go back
		if g.Topic != "" {
			fitsOrigin = v.MayOn(kind, g.Topic, g.Channel)
		}
		if fitsOrigin && v.MayOn(kind, g.In, channel) {
			all = append(all, link{Label: groupLabels[kind], Path: p.groupLink(kind, s.Topic, s.Channel, g.Key), Of: describeGroup(g)})
		}
	}
	return all
}

// describeGroup tells a screen reader to which row a link belongs.
func describeGroup(g *letters.Group) string {
	return plural(g.Letters, "letter") + " in " + g.In + ": " + cmp.Or(g.Error, "no known error")
}

// lettersLink leads to the letters of a search or, with the key of a group, only to those.
func (p *Pages) lettersLink(s *letterSearch, group string) string {
	return p.BasePath + "/messages" + admin.Query("state", api.Dead, "topic", s.Topic, "channel", s.Channel, "group", group)
}

// letterErrorsLink leads to the counts of a topic or channel or, without a topic, of all dead letters.
func (p *Pages) letterErrorsLink(topic, channel string) link {
	return link{Label: "Dead letters by error", Path: p.BasePath + letterErrorsPath + admin.Query("topic", topic, "channel", channel)}
}
