package pages

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

// searchGroup holds the search candidates of one kind and, after the search, the matches.
type searchGroup struct {
	Title string

	// More is the path of the page that lists all matches.
	More string

	// Links holds the first maxMatches matches.
	Links []link

	// All counts the matches.
	All int

	candidates []candidate
}

// candidate is a search candidate. names holds its space-separated names.
type candidate struct {
	names string
	link
}

type search struct {
	Query string
	Found []searchGroup

	Messages []messageMatch

	// AllMessages is the URL of a full search for the text in messages. It is empty if the user may
	// not see messages.
	AllMessages string

	// InErrors is the URL of a search for the text in the errors of dead letters.
	InErrors string

	// Partial is set if not all messages were searched, and Withheld if some match that the user may not read.
	Partial, Withheld bool

	// IsLimited is set if the user may consume only some topics.
	IsLimited bool
}

// maxMatches is the maximum number of matches shown per kind.
const maxMatches = 10

// search lists everything whose name or body contains the text. It redirects to the only exact match of a name, unless that
// might hide a message.
func (p *Pages) search(v *visit) error {
	text := strings.TrimSpace(v.param("q"))
	if text == "" {
		return redirect(p.BasePath + "/")
	}
	v.addCoverage(v.mesh.Coverage)
	groups := p.pageCandidates(v.mesh)
	body := search{Query: text}
	p.findMessages(v, &body)
	named := exactMatches(groups, text)
	if len(named) == 1 && len(body.Messages) == 0 && !body.Partial && !body.Withheld {
		return redirect(named[0].Path)
	}
	others, err := p.otherCandidates(v, text)
	if err != nil {
		return err
	}
	for _, group := range append(groups, others...) {
		for _, c := range group.candidates {
			if slices.Contains(named, c) {
				group.Links = slices.Insert(group.Links, 0, c.link)
			} else if strings.Contains(strings.ToLower(c.names), strings.ToLower(text)) {
				group.Links = append(group.Links, c.link)
			}
		}
		if group.All = len(group.Links); group.All > 0 {
			group.Links = group.Links[:min(group.All, maxMatches)]
			body.Found = append(body.Found, group)
		}
	}
	v.Title, v.Body = "Search", &body
	return nil
}

// exactMatches returns the candidates that have text as a name, from the first group that has any.
func exactMatches(groups []searchGroup, text string) []candidate {
	name := strings.ReplaceAll(text, " / ", "/") // channels are shown as "topic / channel"
	lacksName := func(c candidate) bool { return !slices.Contains(strings.Fields(c.names), name) }
	for _, group := range groups {
		if named := slices.DeleteFunc(slices.Clone(group.candidates), lacksName); len(named) > 0 {
			return named
		}
	}
	return nil
}

// pageCandidates lists the things that have pages of their own.
func (p *Pages) pageCandidates(mesh *admin.MeshState) []searchGroup {
	return []searchGroup{
		{Title: "Topics", More: "/topics", candidates: mapSlice(mesh.Topics, func(t admin.TopicRow) candidate {
			return candidate{t.Name, link{Label: t.Name, Path: p.topicLink(t.Name)}}
		})},
		{Title: "Channels", More: "/channels", candidates: mapSlice(mesh.Channels, func(c admin.ChannelRow) candidate {
			return candidate{c.Name + " " + c.Topic + "/" + c.Name, link{Label: c.Topic + " / " + c.Name, Path: p.channelLink(c.Topic, c.Name)}}
		})},
		{Title: "Nodes", More: "/nodes", candidates: mapSlice(mesh.Nodes, func(n admin.NodeRow) candidate {
			return candidate{strings.Join([]string{n.Name, n.ID, n.Hostname, n.Address, n.TCPAddress}, " "),
				link{Label: n.Name, Path: p.nodeLink(n.Name)}}
		})},
	}
}

// otherCandidates lists consumers and events.
func (p *Pages) otherCandidates(v *visit, text string) ([]searchGroup, error) {
	clients, err := p.Admin.Clients(v.ctx())
	if err != nil {
		return nil, err
	}
	log := new(admin.Audit)
	if v.HasNode { // stock daemons keep no events
		if log, err = p.Admin.Audit(v.ctx()); err != nil {
			return nil, err
		}
	}
	return []searchGroup{
		{Title: "Consumers", More: "/consumers", candidates: mapSlice(clients.Clients, func(c admin.ClientRow) candidate {
			worker := c.Name() + " (" + c.RemoteAddress + ")"
			return candidate{c.Hostname + " " + c.ClientID + " " + worker,
				link{Label: worker + " in " + c.Topic + " / " + c.Channel,
					Path: p.BasePath + "/consumers" + admin.Query("q", c.RemoteAddress)}}
		})},
		{Title: "Events", More: "/events", candidates: mapSlice(log.Latest(), func(e admin.AuditEntry) candidate {
			row := eventRow(e)
			return candidate{row.On, link{Label: v.shortTime(row.When) + ": " + row.Summary, Path: p.BasePath + "/events" + admin.Query("q", text)}}
		})},
	}, nil
}

// findMessages adds the message or job that has the query as its id, and the first messages that have it in their body.
// Each search takes a second at most.
func (p *Pages) findMessages(v *visit, body *search) {
	if !v.HasNode || !v.User.May(readsMessages(v.req)) {
		return
	}
	body.AllMessages = p.BasePath + "/messages" + admin.Query("text", body.Query)
	body.InErrors = p.BasePath + letterErrorsPath + admin.Query("error", body.Query)
	body.IsLimited = isLimited(v, nil)
	for _, by := range []string{"id", "text"} {
		found, err := p.find(v.ctx(), admin.Params(by, body.Query, "attempts", "true", "max", strconv.Itoa(maxMatches), "timeout", "1s"))
		if err != nil { // names can still be found
			_, isRefused := admin.BadSearch(err)
			body.Partial = body.Partial || by == "text" || !isRefused // not every text can be an id
			continue
		}
		body.Partial = body.Partial || !admin.SearchedAll(found)
		body.Withheld = body.Withheld || found.Withheld
		if len(found.Attempts) > 0 && by == "id" {
			label := body.Query + " was not found in a queue, but has " + plural(len(found.Attempts), "attempt") + " on record"
			body.Messages = append(body.Messages, messageMatch{link: link{Label: label, Path: p.BasePath + "/messages" + admin.Query("id", body.Query)}})
		}
		for _, m := range mapSlice(found.Messages, p.messageMatch) {
			if !slices.ContainsFunc(body.Messages, func(other messageMatch) bool { return other.Path == m.Path }) {
				body.Messages = append(body.Messages, m)
			}
		}
	}
}

// HasSearchedAll reports whether all messages of the mesh were searched.
func (s *search) HasSearchedAll() bool {
	return s.AllMessages != "" && !s.Partial && !s.Withheld && !s.IsLimited
}

// messageMatch is a message among the results of the search box.
type messageMatch struct {
	link
	Excerpt excerpt

	// Due is zero unless the message is deferred.
	Due time.Time
}

func (p *Pages) messageMatch(m api.FoundMessage) messageMatch {
	name := m.ID + " of " + m.Topic
	switch {
	case m.Letter != nil:
		name = "Dead letter " + m.ID + " in " + m.Topic + ", from " + queueName(m.Letter.Topic, m.Letter.Channel)
	case m.JobID != "":
		name = "Job " + admin.OneLine(m.JobID) + " of " + m.Topic
	}
	return messageMatch{
		link: link{
			Label: name + ": " + strings.Join(mapSlice(m.Places, admin.DescribePlace), "; "),
			Path:  p.BasePath + "/messages" + admin.Query("topic", admin.TopicToSearch(&m), "id", m.ID),
		},
		Excerpt: excerptOf(m.Bytes()), Due: soonestDue(m, time.Now()),
	}
}
