package pages

import (
	"fmt"
	"strings"

	"github.com/nsqmesh/nsqmesh/admin"
)

// client is a line of a table of consumers.
type client struct {
	*admin.ClientRow
	Tags    []tag
	Actions []link
}

// clientTags says why a consumer gets less, and lists its negotiated features and its distance from the node.
func clientTags(c *admin.ClientRow) (tags []tag) {
	add := func(ok bool, label, title string) {
		if ok {
			tags = append(tags, tag{Label: label, Title: title})
		}
	}
	if c.Withheld != "" {
		tags = append(tags, tag{c.Withheld, "note", "why it gets fewer messages than it is ready for"})
	}
	add(c.SampleRate > 0, fmt.Sprintf("sampled %d%%", c.SampleRate), "receives this share of the messages")
	add(c.TLS, "TLS", strings.TrimSpace(c.TLSVersion+" "+c.CipherSuite+" "+c.ALPN))
	add(c.Deflate, "deflate", "")
	add(c.Snappy, "snappy", "")
	add(c.Authed, strings.TrimSpace("authed "+c.AuthIdentity), c.AuthIdentityURL)
	switch near := c.Zone != "" && c.Zone == c.NodeZone && c.Region == c.NodeRegion; {
	case near:
		tags = append(tags, tag{"same zone", "good", c.Zone})
	case c.Region != "" && c.Region == c.NodeRegion:
		tags = append(tags, tag{"same region", "", c.Region})
	case c.Zone != "" || c.Region != "":
		tags = append(tags, tag{strings.Trim(c.Region+" "+c.Zone, " "), "", "zone and region of the consumer"})
	}
	return tags
}

func (p *Pages) clients(v *visit, all []*admin.ClientRow) []client {
	rows := make([]client, len(all))
	for i, c := range all {
		rows[i] = client{ClientRow: c, Tags: clientTags(c)}
		if v.May(admin.Disconnect) {
			rows[i].Actions = []link{{Label: "Disconnect", Of: c.Name(),
				Path: p.actionLink(admin.Disconnect, "node", c.Node, "client", c.RemoteAddress, "topic", c.Topic, "channel", c.Channel)}}
		}
	}
	return rows
}

// consumers shows the list of all consumers.
func (p *Pages) consumers(v *visit) error {
	all, err := p.Admin.Clients(v.ctx())
	if err != nil {
		return err
	}
	v.addCoverage(all.Coverage)
	l := v.list("channel")
	t := table{list: l, Caption: "Consumers", Noun: "consumer", Clients: p.clients(v, arrange(l, all.Clients, admin.ClientColumns)),
		ShowChannel: true, Actions: v.May(admin.Disconnect), All: len(all.Clients), Empty: "No consumers are connected."}
	v.Title = "Consumers"
	v.JSON = "/api/v1/consumers"
	v.Body = t
	return nil
}
