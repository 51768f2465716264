package pages

import (
	"fmt"
	"html/template"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/admin/chart"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

type disk struct {
	*admin.Disk

	// Node names the only node that is shown, or is empty for all.
	Node string

	Tiles []tile

	// List provides the header and the pager for Rows.
	List table

	Rows []*api.TopicDisk
}

// disk shows what fills the data directories of all nodes, or of one.
func (p *Pages) disk(v *visit) error {
	node := v.param("node")
	d, err := p.Admin.Disk(v.ctx(), node)
	if err != nil {
		return err
	}
	v.addCoverage(d.Coverage)
	l, sum := v.list("total"), d.Sum()
	size := func(name string, bytes int64, note string) tile {
		return tile{Name: name, Value: chart.Bytes.Text(float64(bytes)), Note: note}
	}
	v.Title = "Disk"
	v.JSON = "/api/v1/disk" + admin.Query("node", node)
	v.Body = disk{Disk: d, Node: node, Rows: arrange(l, d.Topics, admin.DiskColumns),
		List: table{list: l, Caption: "Topics", Noun: "topic", All: len(d.Topics), Empty: "No topic has messages on disk."},
		Tiles: []tile{
			size("Used", d.Total, "on "+plural(len(d.Nodes), "node")), size("Waiting", sum.Waiting, "not finished yet"),
			size("Retained", sum.Retained, "finished, kept for replay"), size("Replicas", sum.Copies, "of other nodes' messages"),
			size("The rest", d.Rest.Bytes(), "belongs to no topic"),
		}}
	return nil
}

// Bar draws the shares of a topic, in proportion to the largest topic.
func (d disk) Bar(t *api.TopicDisk) template.HTML {
	width := func(bytes int64) float64 { return 100 * float64(bytes) / float64(max(d.Topics[0].Bytes(), 1)) }
	waiting, retained := width(t.Waiting), width(t.Retained)
	return template.HTML(fmt.Sprintf(`<svg class="bar-of" viewBox="0 0 100 8" preserveAspectRatio="none" aria-hidden="true">`+
		`<rect class="waiting" width="%.1f" height="8"/><rect class="retained" x="%.1[1]f" width="%.1f" height="8"/><rect class="copies" x="%.1f" width="%.1f" height="8"/></svg>`,
		waiting, retained, waiting+retained, width(t.Copies)))
}
