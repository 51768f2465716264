package admin

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

// Disk says what fills the data directories of the nodes that answer, in bytes. The topics and the rest add up to Total.
type Disk struct {
	Coverage
	Total int64 `json:"total"`

	// Topics has each topic's sum over the nodes, the largest first.
	Topics []api.TopicDisk `json:"topics"`

	// Rest is the space that belongs to no topic. It is zero for a user who may see only some topics.
	Rest api.DiskRest `json:"rest"`

	Nodes []NodeDisk `json:"nodes"`

	// Untold names the stock nsqds, which do not report their disks.
	Untold []string `json:"untold"`
}

// NodeDisk is the data directory of one node.
type NodeDisk struct {
	Node string `json:"node"`

	// Total is the size of the directory in bytes, as du counts it.
	Total int64 `json:"total"`

	// Waiting counts the bytes of unfinished messages.
	Waiting int64 `json:"waiting"`

	// Retained counts the bytes of finished messages that are kept for replay.
	Retained int64 `json:"retained"`

	// Copies counts the bytes of replicas of other nodes' messages.
	Copies int64 `json:"copies"`

	// Rest counts the bytes that belong to no topic.
	Rest int64 `json:"rest"`

	// Free counts the free bytes of its file system, or is -1 if that is unknown.
	Free int64 `json:"free"`
}

// RestPart is a line for space that belongs to no topic.
type RestPart struct {
	Name, Help string
	Bytes      int64
}

// RestParts returns the parts of the rest that take any space.
func (d *Disk) RestParts() []RestPart {
	return slices.DeleteFunc([]RestPart{
		{"journals", "logs, reserved space, and finished messages that are not freed yet", d.Rest.Journals},
		{"delivered", "parts of disk queues that go when their file is read to its end", d.Rest.Delivered},
		{"other files", "metadata, graphs, the catalog, and files that are not the node's", d.Rest.Other},
	}, func(p RestPart) bool { return p.Bytes == 0 })
}

// Sum returns the shares of all topics together.
func (d *Disk) Sum() (sum api.TopicDisk) {
	for _, t := range d.Topics {
		sum.Add(t)
	}
	return sum
}

// Disk returns the use of the disks of all nodes, or of the one with a name, id or address.
func (a *Admin) Disk(ctx context.Context, node string) (*Disk, error) {
	if a.onlyStock() {
		return nil, errOnlyStock
	}
	members, err := a.members(ctx)
	if err != nil {
		return nil, err
	}
	if node != "" {
		m := members.named(node)
		if m == nil {
			return nil, fmt.Errorf("node %s does not exist: %w", node, errNoNode)
		}
		members = memberList{m}
	}
	d := &Disk{Topics: []api.TopicDisk{}, Nodes: []NodeDisk{}, Untold: []string{}}
	replies := slices.DeleteFunc(askAll[api.Disk](ctx, a, members, "/disk"), func(r reply[api.Disk]) bool {
		lacksRoute := hasStatus(r.err, http.StatusNotFound) // a stock nsqd has no /disk, and does not count as missing
		if lacksRoute {
			d.Untold = append(d.Untold, r.member.Name)
		}
		return lacksRoute
	})
	d.Coverage = replies.coverage("")
	sees, index := topicFilterOf(ctx), map[string]int{}
	d.Limited = sees != nil
	for m, answer := range replies.answered() {
		var sum api.TopicDisk
		for _, t := range visible(sees, answer.Topics, func(t api.TopicDisk) string { return t.Topic }) {
			if _, listed := index[t.Topic]; !listed {
				index[t.Topic] = len(d.Topics)
				d.Topics = append(d.Topics, api.TopicDisk{Topic: t.Topic})
			}
			d.Topics[index[t.Topic]].Add(t)
			sum.Add(t)
		}
		rest := answer.Rest
		if d.Limited { // the user may see only some topics
			rest = api.DiskRest{}
		}
		n := NodeDisk{
			Node: m.Name, Total: sum.Bytes() + rest.Bytes(), Free: answer.Free,
			Waiting: sum.Waiting, Retained: sum.Retained, Copies: sum.Copies, Rest: rest.Bytes(),
		}
		d.Nodes = append(d.Nodes, n)
		d.Total += n.Total
		d.Rest.Journals += rest.Journals
		d.Rest.Delivered += rest.Delivered
		d.Rest.Other += rest.Other
	}
	slices.SortFunc(d.Topics, func(a, b api.TopicDisk) int {
		return cmp.Or(cmp.Compare(b.Bytes(), a.Bytes()), strings.Compare(a.Topic, b.Topic))
	})
	return d, nil
}

// addDisk asks the nodes for a topic's disk use and sums it in d.Disk. d.DiskWithout lists its nodes that gave no
// figure.
func (a *Admin) addDisk(ctx context.Context, members memberList, d *TopicDetail) {
	d.DiskWithout = slices.Concat([]string{}, d.Nodes, d.Away)
	for m, answer := range askAll[api.Disk](ctx, a, members.answering().withoutStock(), "/disk"+Query("topic", d.Name)).answered() {
		d.Disk = cmp.Or(d.Disk, &api.TopicDisk{Topic: d.Name})
		for _, t := range answer.Topics {
			d.Disk.Add(t)
		}
		d.DiskWithout = slices.DeleteFunc(d.DiskWithout, func(node string) bool { return node == m.Name })
	}
}

// DiskColumns are the sort columns of the topics of a Disk.
var DiskColumns = Columns[api.TopicDisk]{func(t *api.TopicDisk) string { return t.Topic }, map[string]func(*api.TopicDisk) any{
	"name":     func(t *api.TopicDisk) any { return t.Topic },
	"total":    func(t *api.TopicDisk) any { return float64(t.Bytes()) },
	"waiting":  func(t *api.TopicDisk) any { return float64(t.Waiting) },
	"retained": func(t *api.TopicDisk) any { return float64(t.Retained) },
	"copies":   func(t *api.TopicDisk) any { return float64(t.Copies) },
}}
