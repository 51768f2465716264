package pages

import (
	"html/template"
	"strings"

	"github.com/nsqmesh/nsqmesh/admin"
)

// risk shows what nodes that are down mean for messages. It omits the usual notice of missing nodes, since it names
// them.
func (p *Pages) risk(v *visit) error {
	v.Title = "Risk"
	v.JSON = "/api/v1/risk"
	v.Body = v.mesh.Risk()
	return nil
}

// exposureTiles returns the tiles for the replicated, on-disk and in-memory messages of a node that is down.
func exposureTiles(n admin.NodeRisk) []tile {
	outcomes := n.Fates()
	return []tile{countTile(capital(outcomes[0]), n.Replicated), countTile(capital(outcomes[1]), n.OnDisk), countTile(capital(outcomes[2]), n.InMemory)}
}

// firstTopics returns the topics that fit on a page. The API has all.
func firstTopics(all []admin.TopicStakes) []admin.TopicStakes { return all[:min(len(all), perPage)] }

// safetyTags returns the tags that say how safe a topic is: its durability, its replicas and its retention.
func safetyTags(s admin.Safety) (tags []tag) {
	if s.Durability == "" {
		return nil
	}
	level := tag{s.Durability, "note", "messages survive " + s.Survives()}
	if s.Durability == "memory" {
		level.Class = ""
	}
	if s.Label() != s.Durability {
		level = tag{s.Label(), "warn", strings.Join(s.Warnings(), "; ")}
	}
	tags = append(tags, level)
	if copies := s.CopiesText(); copies != "" {
		class := map[admin.CopyState]string{admin.Complete: "good", admin.Short: "warn", admin.AtRisk: "warn", admin.Halted: "bad"}[s.CopyState]
		tags = append(tags, tag{copies + " replicas", class, strings.Join(s.Warnings(), "; ")})
	}
	if retention := s.Retention(); retention != "" {
		tags = append(tags, tag{"retains " + retention, "note", "finished messages can be read or delivered again"})
	}
	return tags
}

// withCode returns a text with its parts in backquotes marked as commands.
func withCode(text string) template.HTML {
	parts := strings.Split(template.HTMLEscapeString(text), "`")
	for i := 1; i < len(parts); i += 2 {
		parts[i] = "<code>" + parts[i] + "</code>"
	}
	return template.HTML(strings.Join(parts, ""))
}
