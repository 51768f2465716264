package api

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/internal/typed"
)

// Plan says what a change takes away. Every change has one, and that of a harmless change is empty.
type Plan struct {
	Drops []Drop `json:"drops,omitempty"`

	// Uncounted names the nodes that did not answer, whose messages are missing from Drops.
	Uncounted []string `json:"uncounted,omitempty"`

	// Ends describes the guarantees that the change ends, such as the order by key.
	Ends []string `json:"ends,omitempty"`

	// Doubts holds warnings that the change may be a mistake.
	Doubts []string `json:"doubts,omitempty"`

	// Notes describes other effects that a user may not expect. They need no confirmation.
	Notes []string `json:"notes,omitempty"`
}

// Drop counts messages that a change removes. A message counts once for each channel that has it.
type Drop struct {
	// Topic is absent if the messages belong to several topics.
	Topic string `json:"topic,omitempty"`

	// Channel is absent if the messages are not those of one channel.
	Channel string `json:"channel,omitempty"`

	// State is "waiting", "in_flight", "deferred", "retained" or "dead". It is absent if unknown.
	State string `json:"state,omitempty"`

	Messages int64 `json:"messages"`

	// Text describes the drop in a sentence, where the other fields do not say enough.
	Text string `json:"text,omitempty"`
}

// Dropped holds the reports of the nodes that have deleted or emptied a queue.
type Dropped struct {
	// Topics holds each node's counters at the moment of the change.
	Topics []Topic `json:"topics,omitempty"`

	// Retained counts the finished messages that a deleted topic kept for replay.
	Retained int64 `json:"retained,omitempty"`

	// Uncounted names the nodes that gave no report.
	Uncounted []string `json:"uncounted,omitempty"`

	// UncountedStores lists the stores whose messages Topics may lack.
	UncountedStores UncountedStores `json:"uncounted_stores,omitempty"`

	// KeptBy names the nodes that keep the topic or channel after a delete without a scope.
	KeptBy []string `json:"kept_by,omitempty"`
}

// Add adds the report of other nodes.
func (d *Dropped) Add(e Dropped) {
	d.Topics = append(d.Topics, e.Topics...)
	d.UncountedStores = append(d.UncountedStores, e.UncountedStores...)
	d.Retained += e.Retained
	d.Uncounted = union(d.Uncounted, e.Uncounted)
	d.KeptBy = union(d.KeptBy, e.KeptBy)
}

// AddDrop adds dropped messages to the plan. Drops without a text are summed by queue and state, and left out if they are 0.
func (p *Plan) AddDrop(d Drop) {
	i := slices.IndexFunc(p.Drops, func(e Drop) bool {
		return e.Topic == d.Topic && e.Channel == d.Channel && e.State == d.State && e.Text+d.Text == ""
	})
	switch {
	case i >= 0:
		p.Drops[i].Messages += d.Messages
	case d.Messages > 0 || d.Text != "":
		p.Drops = append(p.Drops, d)
	}
}

// Add adds the plan of another change, or of the same change on another node. Copies of p stay as they are.
func (p *Plan) Add(q Plan) {
	p.Drops = slices.Clone(p.Drops)
	for _, d := range q.Drops {
		p.AddDrop(d)
	}
	p.Uncounted = union(p.Uncounted, q.Uncounted)
	p.Ends = union(p.Ends, q.Ends)
	p.Doubts = union(p.Doubts, q.Doubts)
	p.Notes = union(p.Notes, q.Notes)
}

// union returns list with those texts of more that it lacks. It never writes to the array of list.
func union(list, more []string) []string {
	list = slices.Clip(list)
	for _, text := range more {
		if !slices.Contains(list, text) {
			list = append(list, text)
		}
	}
	return list
}

// Warnings returns what the change takes away, in sentences. A person is asked first if there are any.
func (p Plan) Warnings() (all []string) {
	byTopic := map[string][]Drop{}
	for _, d := range p.Drops {
		if d.Text == "" {
			byTopic[d.Topic] = append(byTopic[d.Topic], d)
		}
	}
	for _, d := range p.Drops {
		if d.Text != "" {
			all = append(all, d.Text)
		} else if drops := byTopic[d.Topic]; drops != nil {
			all = append(all, describeDrops(drops))
			delete(byTopic, d.Topic)
		}
	}
	if len(p.Uncounted) > 0 {
		all = append(all, "messages on "+strings.Join(p.Uncounted, ", ")+" could not be counted")
	}
	return slices.Concat(all, p.Doubts, p.Ends)
}

// describeDrops returns one sentence for the drops of one topic.
func describeDrops(drops []Drop) string {
	var total int64
	inState, queue := map[string]int64{}, strings.TrimSuffix(drops[0].Topic+"/"+drops[0].Channel, "/")
	for _, d := range drops {
		total += d.Messages
		inState[d.State] += d.Messages
		if d.Channel != drops[0].Channel {
			queue = d.Topic
		}
	}
	words := map[string]string{InFlight: "in flight", Retained: "retained for replay", Dead: "dead-lettered"}
	var parts []string
	for _, state := range []string{Waiting, InFlight, Deferred, Dead, Retained} {
		if n := inState[state]; n > 0 {
			parts = append(parts, typed.Grouped(n)+" "+cmp.Or(words[state], state))
		}
	}
	text := fmt.Sprintf("this drops %s of %s", typed.Plural(total, "message"), queue)
	if parts != nil {
		text += ": " + strings.Join(parts, ", ")
	}
	return text
}

// Plan returns what a change of a policy takes away: the messages that it drops, and the guarantees that it ends.
func (c PolicyChange) Plan() Plan {
	p := Plan{Uncounted: c.Uncounted, Doubts: c.Doubts, Notes: c.Notes}
	for _, l := range c.Losses {
		if l.Setting == "durability" || l.Setting == "dead-letter-topic" { // the messages stay for now
			p.Ends = append(p.Ends, l.Text)
			continue
		}
		d := Drop{Messages: l.Messages, Text: l.Text}
		if len(l.Topics) == 1 {
			d.Topic = l.Topics[0]
		}
		p.Drops = append(p.Drops, d)
	}
	p.Ends = append(p.Ends, c.Ends...)
	return p
}

// ReplayRevives is the note in the plan of a replay that redelivers messages.
const ReplayRevives = "a replay also brings back messages that were dropped, replaced or cancelled"

// SendBackRevives is the warning before dead letters return to a topic with replace or unique.
const SendBackRevives = "this runs each job even if it was cancelled or rescheduled meanwhile, also after its newer version"

// Plan returns the messages that a replay loses by skipping ahead. A node that does not answer is not moved, and loses
// none.
func (r Replay) Plan(topic, channel string) (p Plan) {
	if r.Again > 0 {
		p.Notes = []string{ReplayRevives}
	}
	if r.Skipped > 0 {
		text := fmt.Sprintf("this skips %s that %s/%s has not delivered", typed.Plural(r.Skipped, "message"), topic, channel)
		p.AddDrop(Drop{Topic: topic, Channel: channel, State: Waiting, Messages: r.Skipped, Text: text})
	}
	return p
}
