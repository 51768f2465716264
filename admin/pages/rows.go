package pages

import (
	"cmp"
	"fmt"
	"html/template"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/admin/chart"
)

// sparklines holds a row's depth and messages per second in the last hour.
type sparklines struct{ DepthSpark, RateSpark []float64 }

// row is a line of a table of topics or channels, or of the nodes that have one.
type row struct {
	admin.Counts
	sparklines

	// Of names the history for the row's sparklines.
	Of admin.Of

	Name, Link string

	// Note is shown in grey behind the name.
	Note string

	Channels, Nodes int
	Growth          admin.Rate
	OldestMs        int64
	Backlog         int64
	Tags, Safety    []tag
	Latency         admin.Latency
	Zones           admin.Zones
	Actions         []link
}

// table holds rows and the settings for the table's header. With Bar it also serves as the body of a list page.
type table struct {
	*list

	// Caption names the table for screen readers.
	Caption string

	// Noun names a row: topic, channel, node, consumer or event.
	Noun string

	// Empty is shown if there are no rows even without the filter.
	Empty string

	// Rows and the next three fields hold the rows of this page. A table uses one of them.
	Rows    []row
	Clients []client
	Members []member
	Events  []*event

	// Total is the row of sums, or nil.
	Total *row

	// Nodes adds a column with the number of nodes.
	Nodes bool

	// Zones adds a column with the distance of deliveries.
	Zones bool

	// Safety adds the columns for durability, backlog and age.
	Safety bool

	// ShowChannel adds a column with each client's queue.
	ShowChannel bool

	// Actions adds a column with each row's actions.
	Actions bool

	// All counts the rows before filtering and paging.
	All int

	// Kinds holds the kinds of alerts that the filter can choose from.
	Kinds []choice

	// Bar holds the buttons beside the page's heading.
	Bar []link
}

// Count formats the number of rows and, with a filter, how many of them match.
func (t table) Count() string {
	if t.Query == "" || t.total == t.All {
		return plural(t.All, t.Noun)
	}
	return formatCount(t.total) + " of " + plural(t.All, t.Noun)
}

// None returns the text for a table without rows. It claims nothing about what the user may not see, or what nodes have not said.
func (t table) None() string {
	text := t.Empty
	if t.All > 0 {
		text = "No " + t.Noun + " matches the filter."
	}
	if t.visit == nil || t.Noun == "node" {
		return text
	}
	if t.visit.SeesOnlySome() && t.visit.pathName("topic") == "" { // she sees all or nothing of a topic
		if t.All == 0 {
			text = "None."
		}
		return text + " You see only what belongs to the topics to which you have a right."
	}
	if len(t.visit.Missing) > 0 && t.All == 0 {
		return "None is known, but not all nodes answer."
	}
	return text
}

// Quantiles returns the quantiles of all rows, one per latency column. Nodes may measure different quantiles.
func (t table) Quantiles() (all []float64) {
	for _, r := range t.Rows {
		for _, p := range r.Latency.Percentiles {
			all = append(all, p.Quantile)
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// latencies returns the cells of a row, one per quantile. A cell with Count 0 is unknown.
func latencies(quantiles []float64, l admin.Latency) []admin.Percentile {
	cells := make([]admin.Percentile, len(quantiles))
	for _, p := range l.Percentiles {
		cells[slices.Index(quantiles, p.Quantile)] = p
	}
	return cells
}

// quantile writes 0.99 as p99.
func quantile(q float64) string {
	return "p" + strings.TrimSuffix(strings.TrimRight(fmt.Sprintf("%.4f", q*100), "0"), ".")
}

// member is a line of a table of nodes.
type member struct {
	*admin.NodeRow
	sparklines
}

// tile is a number on top of a page.
type tile struct {
	Name, Value string

	// Note is small print that goes with the number.
	Note string

	Spark template.HTML

	// Bad gives a minor figure the colour of errors.
	Bad bool

	// Link makes a minor figure a link. Its Label is for screen readers.
	Link *link
}

func (p *Pages) topicRow(t *admin.TopicRow) row {
	return row{Counts: t.Counts, Of: admin.Of{Topic: t.Name}, Name: t.Name, Link: p.topicLink(t.Name), Tags: topicTags(t),
		Backlog: t.Backlog, Channels: t.Channels, Nodes: len(t.Nodes), Latency: t.Latency, OldestMs: t.OldestMs, Safety: safetyTags(t.Safety)}
}

func topicTags(t *admin.TopicRow) (tags []tag) {
	tags = append(refusalTag(t), pausedTag(t.Paused, len(t.Nodes))...)
	if t.Stuck == admin.DeadLetters {
		tags = append(tags, tag{admin.AlertLabel(t.Stuck), "note", "its messages were given up by other channels"})
	}
	if t.Schedule != nil {
		tags = append(tags, tag{"schedule", "note", "its policy publishes a message at each tick"})
	}
	if len(t.Tombstoned) > 0 {
		tags = append(tags, tag{"tombstoned", "warn", "hidden from lookups: " + joinNames(t.Tombstoned)})
	}
	return append(tags, awayTag(t.Away, len(t.Nodes))...)
}

// refusalTag returns a tag if a topic refuses publishes, may do so, or has lately.
func refusalTag(t *admin.TopicRow) []tag {
	isCurrent := func(r admin.PublishRefusal) bool { return len(r.Nodes) > 0 }
	switch {
	case t.Stuck == admin.NoHome, t.Stuck == admin.Restoring, slices.ContainsFunc(t.Refusals, isCurrent):
		return []tag{{admin.AlertLabel(admin.Refusing), "bad", t.Why}}
	case t.Safety.CopyState == admin.Halted: // only the nodes that have the topic report refusals
		return []tag{{"no quorum", "bad", "publishes may fail, and messages are not delivered"}}
	case len(t.Refusals) > 0:
		return []tag{{"refused publishes lately", "warn", t.Why}}
	}
	return nil
}

// awayTag returns a tag if only unreachable nodes have a topic or channel, or no node has it.
func awayTag(away []string, nodes int) []tag {
	switch {
	case len(away) > 0 && nodes == 0:
		return []tag{{"only on " + joinNames(away) + ", away", "bad", "the numbers are from when it was last seen"}}
	case nodes == 0:
		return []tag{{"on no node", "", "only its name is registered"}}
	}
	return nil
}

// pausedTag says on how many nodes something is paused.
func pausedTag(paused, nodes int) []tag {
	switch {
	case paused == 0:
		return nil
	case paused < nodes:
		return []tag{{fmt.Sprintf("paused on %d of %d", paused, nodes), "warn", ""}}
	}
	return []tag{{"paused", "warn", ""}}
}

func (p *Pages) channelRow(c *admin.ChannelRow) row {
	safety := c.Safety
	safety.RetainMs, safety.RetainBytes = 0, 0 // the list has no room for it
	return row{Counts: c.Counts, Of: admin.Of{Topic: c.Topic, Channel: c.Name}, Name: c.Topic + " / " + c.Name, Link: p.channelLink(c.Topic, c.Name),
		Tags: channelTags(c), Latency: c.Latency, Zones: c.Zones, Growth: c.Growth, OldestMs: c.OldestMs, Safety: safetyTags(safety)}
}

func channelTags(c *admin.ChannelRow) []tag {
	return append(stuckTags(c, len(c.Nodes)), awayTag(c.Away, len(c.Nodes))...)
}

// stuckTags returns the badges that say why a channel's messages do not get through: a pause, an alert or a throttle.
func stuckTags(c *admin.ChannelRow, nodes int) []tag {
	tags := pausedTag(c.Paused, nodes)
	if c.Stuck != "" && c.Stuck != admin.Paused {
		tags = append(tags, tag{admin.AlertLabel(c.Stuck), "warn", c.Why})
	}
	if c.Throttled != "" && c.Stuck != admin.Throttled {
		tags = append(tags, tag{"throttled", "note", c.HeldBack()})
	}
	return tags
}

// onNode makes the row of a node in the table of a topic or channel.
func (p *Pages) onNode(of admin.Of, o *admin.OnNode) row {
	of.Node = o.Node
	r := row{Counts: o.Counts, Of: of, Name: o.Node, Link: p.nodeLink(o.Node), Channels: o.Channels, Latency: o.Latency, Zones: o.Zones, OldestMs: o.OldestMs}
	if o.Address != o.Node {
		r.Note = o.Address
	}
	switch {
	case o.Away && o.SeenMs < 0:
		r.Tags = append(r.Tags, tag{"away, never seen", "bad", "its messages are unknown"})
	case o.Away:
		r.Tags = append(r.Tags, tag{"as of " + formatMs(o.SeenMs) + " ago", "bad", "the node does not answer"})
	}
	if o.Paused {
		r.Tags = append(r.Tags, tag{"paused", "warn", ""})
	}
	if o.Throttled != "" {
		r.Tags = append(r.Tags, tag{"throttled", "note", "held back by " + o.Throttled})
	}
	if o.Tombstoned {
		r.Tags = append(r.Tags, tag{"tombstoned", "warn", "hidden from lookups of this topic"})
	}
	return r
}

// localityBar draws the distances of consumers as a bar; nothing if they are unknown.
func localityBar(z admin.Zones) template.HTML {
	all := z.Zone + z.Region + z.Global
	if z.Zone+z.Region == 0 {
		return "" // consumers report no zone or region
	}
	share := func(n int64) int64 { return (100*n + all/2) / all }
	zone, region := share(z.Zone), share(z.Region)
	title := fmt.Sprintf("%d%% in the zone, %d%% in the region, %d%% elsewhere", zone, region, max(0, 100-zone-region))
	return template.HTML(fmt.Sprintf(`<svg class="bar-of" viewBox="0 0 100 8" preserveAspectRatio="none" role="img" aria-label="%s"><title>%[1]s</title>`+
		`<rect class="near" width="%d" height="8"/><rect class="region" x="%[2]d" width="%d" height="8"/></svg>`, title, zone, region))
}

// traffic holds the tiles that the mesh, a node, a topic and a channel all have.
type traffic struct{ in, out, depth, inFlight tile }

// trafficTiles returns the current figures of c, with sparklines from s.
func trafficTiles(c admin.Counts, s admin.Series) traffic {
	t := traffic{
		in:       tile{Name: "In", Value: chart.Rate.Text(float64(c.Rates.In)), Spark: sparkRate(s.In)},
		out:      tile{Name: "Out", Value: chart.Rate.Text(float64(c.Rates.Out)), Spark: sparkRate(s.Out)},
		depth:    tile{Name: "Depth", Value: formatCount(c.Depth), Spark: sparkCount(s.Depth)},
		inFlight: tile{Name: "In flight", Value: formatCount(c.InFlight), Spark: sparkCount(s.InFlight)},
	}
	if c.OnDisk > 0 {
		t.depth.Note = chart.Count.Short(float64(c.OnDisk)) + " on disk"
	}
	if c.Deferred > 0 {
		t.inFlight.Note = chart.Count.Short(float64(c.Deferred)) + " deferred"
	}
	return t
}

// ofQueue returns the headline figures for the page of a topic or channel.
func (t traffic) ofQueue(q *admin.Queue) []tile {
	deferred := countTile("Deferred", q.Deferred)
	if q.Deferred > 0 {
		deferred.Note = "due later, retries included"
	}
	return []tile{t.depth, {Name: "Oldest", Value: formatAge(q.OldestMs)}, t.in, t.out, deferred}
}

// minorTiles returns the numbers that the page of a topic or channel shows in small print.
func (p *Pages) minorTiles(v *visit, of admin.Of, c admin.Counts) []tile {
	consumers := countTile("Consumers", c.Clients)
	var lost []tile
	if v.HasNode { // a stock nsqd reports neither
		consumers.Note = "ready for " + formatCount(c.Ready)
		var letters *link
		if v.MayConsume(of.Topic, of.Channel) {
			letters = new(p.letterErrorsLink(of.Topic, of.Channel))
		}
		lost = append(lostTiles(c, v.mesh.CrashNote(of.Topic, of.Channel), letters), p.keptLettersTiles(v, of, letters)...)
	}
	return append([]tile{countTile("In flight", c.InFlight), consumers, countTile("Messages", c.Messages)}, lost...)
}

// keptLettersTiles show how many dead letters of a topic or channel are still stored. The queue's counters cannot tell
// that, because a restart resets them.
func (p *Pages) keptLettersTiles(v *visit, of admin.Of, letters *link) []tile {
	if letters == nil || v.mesh.IsDeadLetterTopic(of.Topic) { // its depth counts them
		return nil
	}
	n, err := p.Admin.CountLetters(v.ctx(), of.Topic, of.Channel)
	if err != nil || n.Most == 0 {
		return nil
	}
	return []tile{{Name: "Dead letters", Value: cmp.Or(formatLeast(n), formatBounds(n), "not counted"), Note: "kept now", Link: letters}}
}

// lostTiles say how many messages left without being finished, and why. Dead letters and filtered messages get tiles of their own.
// letters leads to the dead letters, and is nil if the user may not read them.
func lostTiles(c admin.Counts, crashNote string, letters *link) []tile {
	l := c.Lost
	var why []string
	for _, one := range []struct {
		n    int64
		word string
	}{{l.Expired, "expired"}, {l.Overflowed, "overflowed"}, {l.Discarded, "discarded"}, {l.Emptied, "emptied"}} {
		if one.n > 0 {
			why = append(why, formatCount(one.n)+" "+one.word)
		}
	}
	note := strings.Trim(joinNames(why)+"; "+crashNote, "; ")
	tiles := []tile{{Name: "Lost", Value: formatCount(c.LostForGood()), Note: note, Bad: c.LostForGood() > 0}}
	if l.DeadLettered > 0 {
		tiles = append(tiles, tile{Name: "Dead-lettered", Value: formatCount(l.DeadLettered), Link: letters})
	}
	if l.Filtered > 0 {
		tiles = append(tiles, countTile("Filtered out", l.Filtered))
	}
	return tiles
}

func countTile(name string, n any) tile { return tile{Name: name, Value: formatCount(n)} }

// number converts any numeric value to float64, for templates.
func number(n any) float64 { return reflect.ValueOf(n).Convert(reflect.TypeFor[float64]()).Float() }

func formatCount(n any) string { return chart.Count.Text(number(n)) }

func plural(n any, one string) string { return admin.Plural(int64(number(n)), one) }

var joinNames = admin.JoinNames

// formatMs formats a duration in milliseconds; a negative one is unknown.
func formatMs(ms int64) string {
	if ms < 0 {
		return chart.None
	}
	return admin.FormatDuration(time.Duration(ms) * time.Millisecond)
}

// formatAge formats the age of a message in milliseconds; 0 is unknown.
func formatAge(ms int64) string {
	if ms == 0 {
		return chart.None
	}
	return formatMs(ms)
}
