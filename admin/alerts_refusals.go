package admin

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

// Each node works out which publishes it refuses. This file only adds their answers up.

// PublishRefusal is one reason for which a topic refuses publishes, or has lately.
type PublishRefusal struct {
	// Reason is full, disk-full, disk-failed, no-quorum, home, restoring, draining, exiting,
	// unknown-topic, too-many-topics, missing-field, invalid or denied.
	Reason api.Reason `json:"reason"`

	// Text is the error that a publisher gets.
	Text string `json:"text"`

	// Nodes names those that would refuse any message now. Nodes without the topic may be left out.
	Nodes []string `json:"nodes"`

	// Lately counts the refused publishes. It starts again after a minute without any.
	Lately int64 `json:"lately"`
}

// isCurrent reports whether some node still refuses publishes for this reason.
func (r PublishRefusal) isCurrent() bool { return len(r.Nodes) > 0 }

// String describes the refusal for people.
func (r PublishRefusal) String() string {
	count := Grouped(r.Lately)
	switch {
	case !r.isCurrent():
		return "publishes were refused (" + count + " lately): " + r.Text
	case r.Lately > 0:
		return "publishes are refused on " + JoinNames(r.Nodes) + " (" + count + " lately): " + r.Text
	}
	return "publishes are refused on " + JoinNames(r.Nodes) + ": " + r.Text
}

// refusals returns the publish refusals of all nodes by topic, merged by reason. Current refusals come first.
func (l memberList) refusals() map[string][]PublishRefusal {
	all := map[string][]PublishRefusal{}
	for _, m := range l {
		for _, r := range m.Vitals.Refused().Topics {
			list := all[r.Topic]
			fresh := PublishRefusal{Reason: r.Reason, Text: r.Text, Nodes: []string{}}
			sum := findOrAdd(&list, fresh, func(sum PublishRefusal) bool { return sum.Reason == r.Reason })
			sum.Lately += r.Lately
			if r.Now {
				sum.Text = r.Text
				sum.Nodes = append(sum.Nodes, m.Name)
			}
			all[r.Topic] = list
		}
	}
	for _, list := range all {
		slices.SortStableFunc(list, func(a, b PublishRefusal) int {
			return cmp.Or(len(b.Nodes)-len(a.Nodes), cmp.Compare(b.Lately, a.Lately))
		})
	}
	return all
}

// explainRefusals puts a topic's refused publishes in front of its other problem in Why, which is often their cause.
// Ongoing refusals also become the kind of its alert, unless that is a handover.
func (t *TopicRow) explainRefusals() {
	if len(t.Refusals) == 0 || t.Stuck == Restoring || t.Stuck == NoHome { // these say the same, with more detail
		return
	}
	var texts []string
	for _, r := range t.Refusals {
		texts = append(texts, r.String())
	}
	if t.Why != "" {
		texts = append(texts, t.Why)
	}
	t.Why = strings.Join(texts, "; ")
	if t.Stuck == "" || (t.Stuck != Handover && t.refusesNow() != "") {
		t.Stuck = Refusing
	}
}

// refusesNow returns why some node would refuse any publish to the topic, or "".
func (t *TopicRow) refusesNow() api.Reason {
	switch {
	case t.Stuck == Restoring:
		return api.RefusedRestoring
	case t.Stuck == NoHome:
		return api.RefusedNoHome
	case len(t.Refusals) > 0 && t.Refusals[0].isCurrent():
		return t.Refusals[0].Reason
	}
	return ""
}

// alert returns the alert of a topic that is stuck.
func (t *TopicRow) alert() Alert {
	a := Alert{Kind: t.Stuck, Topic: t.Name, Text: t.Why, Refuses: t.refusesNow(), urgency: float64(t.Depth)}
	a.Grave = a.Refuses != "" || isLate(t.Schedule)
	if t.Stuck == Refusing || (t.Stuck == Deep && len(t.Refusals) > 0) { // a publisher's errors matter more than a depth
		a.Next = refusalAdvice[t.Refusals[0].Reason]
	}
	return a
}

// uncreatedTopicAlerts returns the alerts for topics that do not exist: their creation was refused, or a restore is pending.
func (s *MeshState) uncreatedTopicAlerts() (list []Alert) {
	all := s.members.refusals()
	for _, topic := range slices.Sorted(maps.Keys(all)) {
		r := all[topic][0]
		if s.topic(topic) == nil && (r.Reason == api.RefusedUnknownTopic || r.Reason == api.RefusedTooManyTopics) {
			list = append(list, Alert{Kind: Refusing, Text: "for the new topic " + topic + ", " + r.String(), Next: refusalAdvice[r.Reason]})
		}
	}
	reported := slices.ContainsFunc(s.Topics, func(t TopicRow) bool { return t.Stuck == Restoring })
	userSeesAllTopics := !s.Limited
	if closed := s.durability.rules.Restoring(); len(closed) > 0 && !reported && userSeesAllTopics {
		text := "topics are being restored, and are closed to clients: " + JoinNames(closed)
		list = append(list, Alert{Grave: true, Kind: Restoring, Text: text, Refuses: api.RefusedRestoring})
	}
	return list
}
