package pages

import (
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/admin"
)

// found holds the search candidates of one kind and, after the search, the matches.
type found struct {
	Title string
	More  string // the page that lists all of them
	Links []link // the first ones
	All   int

	things []thing
}

// thing is a search candidate. names holds its space-separated names.
type thing struct {
	names string
	link
}

type search struct {
	Query string
	Found []found
}

// foundMost is the maximum number of matches shown per kind.
const foundMost = 10

// search redirects to the only exact match, or lists everything whose name contains the text.
func (p *Pages) search(v *visit) error {
	text := strings.TrimSpace(v.asked("q"))
	if text == "" {
		return redirect(p.BasePath + "/")
	}
	v.covered(v.mesh.Coverage)
	kinds := p.named(v.mesh)
	for _, kind := range kinds {
		named := slices.DeleteFunc(slices.Clone(kind.things), func(t thing) bool {
			return !slices.Contains(strings.Fields(t.names), strings.ReplaceAll(text, " / ", "/"))
		})
		if len(named) == 1 {
			return redirect(named[0].Path)
		}
		if len(named) > 1 {
			break
		}
	}
	others, err := p.mentioned(v, text)
	if err != nil {
		return err
	}
	body := search{Query: text}
	for _, kind := range append(kinds, others...) {
		for _, t := range kind.things {
			if !strings.Contains(strings.ToLower(t.names), strings.ToLower(text)) {
				continue
			}
			if kind.All++; kind.All <= foundMost {
				kind.Links = append(kind.Links, t.link)
			}
		}
		if kind.All > 0 {
			body.Found = append(body.Found, kind)
		}
	}
	v.Title, v.Body = "Search", body
	return nil
}

// named lists the things that have pages of their own.
func (p *Pages) named(mesh *admin.MeshState) []found {
	return []found{
		{Title: "Topics", More: "/topics", things: convert(mesh.Topics, func(t admin.TopicRow) thing {
			return thing{t.Name, link{Word: t.Name, Path: p.topicLink(t.Name)}}
		})},
		{Title: "Channels", More: "/channels", things: convert(mesh.Channels, func(c admin.ChannelRow) thing {
			return thing{c.Name + " " + c.Topic + "/" + c.Name, link{Word: c.Topic + " / " + c.Name, Path: p.channelLink(c.Topic, c.Name)}}
		})},
		{Title: "Nodes", More: "/nodes", things: convert(mesh.Nodes, func(n admin.NodeRow) thing {
			return thing{strings.Join([]string{n.Name, n.ID, n.Hostname, n.Address, n.TCPAddress}, " "), link{Word: n.Name, Path: p.nodeLink(n.Name)}}
		})},
	}
}

// mentioned lists consumers, events and, if text is a message id, the places of that message.
func (p *Pages) mentioned(v *visit, text string) ([]found, error) {
	clients, err := p.Admin.Clients(v.ctx())
	if err != nil {
		return nil, err
	}
	log, err := p.Admin.Audit(v.ctx())
	if err != nil {
		return nil, err
	}
	places, err := p.Admin.Find(v.ctx(), text)
	if err != nil {
		return nil, err
	}
	return []found{
		{Title: "Consumers", More: "/consumers", things: convert(clients.Clients, func(c admin.ClientRow) thing {
			return thing{c.Hostname + " " + c.ClientID + " " + c.RemoteAddress,
				link{Word: c.Hostname + " " + c.RemoteAddress + " on " + c.Topic + " / " + c.Channel, Path: p.BasePath + "/consumers" + admin.Query("q", c.RemoteAddress)}}
		})},
		{Title: "Events", More: "/events", things: convert(log.Latest(), func(e admin.AuditEntry) thing {
			row := entry(e)
			return thing{row.On, link{Word: row.When + ": " + row.Happening, Path: p.BasePath + "/events" + admin.Query("q", text)}}
		})},
		{Title: "Messages", things: convert(places, func(m admin.Place) thing {
			path := p.BasePath + "/messages" + admin.Query("topic", m.Topic, "channel", m.Channel, "state", m.State, "node", m.Node)
			return thing{text, link{Word: m.Topic + " / " + m.Channel + " on " + m.Node + ", " + stateWord(admin.State(m.State)), Path: path}}
		})},
	}, nil
}
