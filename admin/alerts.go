package admin

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

// alertDiskFree is the fraction of free disk space below which a node raises an alert.
const alertDiskFree = 0.1

// findAlerts returns all alerts, grave ones first.
func (s *MeshState) findAlerts() []Alert {
	list := []Alert{}
	if text, grave := RaftProblem(s.raft); text != "" {
		list = append(list, Alert{Grave: grave, Kind: "raft", Text: text})
	}
	for _, m := range s.members {
		if m.isolated {
			list = append(list, Alert{Grave: true, Kind: "isolated", Node: m.Name, Text: "it cannot reach any other member, so all this may be out of date"})
		}
		if m.clockAhead != 0 {
			text := "its clock differs by " + FormatDuration(m.clockAhead.Abs()) + " from that of " + s.members.self().Name
			list = append(list, Alert{Kind: "clock", Node: m.Name, Text: text})
		}
		if m.outdated {
			list = append(list, Alert{Grave: true, Kind: "release", Node: m.Name, Text: "it " + errOutdated.Error()})
		} else if m.Answers {
			list = append(list, nodeAlerts(&m.NodeRow)...)
		} else if n := s.riskOf(m); m.Status != "left" || n.OnDisk > 0 {
			list = append(list, Alert{Grave: m.Status != "left", Kind: "node", Node: m.Name, Text: m.Why + "; " + n.Summary()})
		}
	}
	list = append(list, copyAlerts(s.stoppedTopics(), s.topicsIn(AtRisk))...)
	if short := s.topicsIn(Short); len(short) > 0 {
		list = append(list, Alert{Kind: "replicas", Text: "replicas of " + theTopics(short) + " are missing; one more failure is survived"})
	}
	list = slices.Concat(list, s.stuckAlerts(), s.weakerNodeAlerts())
	list = withNextSteps(slices.Concat(list, s.journalAlerts(list), s.uncreatedTopicAlerts()))
	grave := slices.DeleteFunc(slices.Clone(list), func(x Alert) bool { return !x.Grave })
	return append(grave, slices.DeleteFunc(list, func(x Alert) bool { return x.Grave })...)
}

// weakerNodeAlerts returns the alerts about nodes that are guarded differently, and about their certificates and files.
func (s *MeshState) weakerNodeAlerts() (list []Alert) {
	for _, w := range s.weaknesses {
		list = append(list, Alert{Grave: w.Grave, Kind: "security", Text: w.Text, Next: w.Next})
	}
	return list
}

// nodeAlerts returns the alerts of a node that answers.
func nodeAlerts(n *NodeRow) (list []Alert) {
	if n.Health != "" && n.Health != "OK" {
		list = append(list, Alert{Grave: true, Kind: "health", Node: n.Name, Text: n.Health})
	}
	if v := n.Vitals; v != nil && v.Drain != nil && v.Drain.State == "failed" {
		list = append(list, Alert{Kind: "drain", Node: n.Name, Text: fmt.Sprintf("draining failed, %s remaining: %s", Plural(v.Drain.Left(), "message"), v.Drain.Error)})
	}
	if v := n.Vitals; v != nil && v.Exposure != "" {
		list = append(list, Alert{Grave: true, Kind: "security", Node: n.Name, Text: v.Exposure})
	}
	if v := n.Vitals; len(v.Refused().ByDisk) > 0 {
		list = append(list, Alert{Grave: true, Kind: "disk", Node: n.Name, Text: "its disk is nearly full, so it refuses " + theTopics(v.Refused().ByDisk)})
	} else if v != nil && v.DiskTotal > 0 && v.DiskFree >= 0 {
		if free := float64(v.DiskFree) / float64(v.DiskTotal); free < alertDiskFree {
			list = append(list, Alert{Grave: free < alertDiskFree/4, Kind: "disk", Node: n.Name, Text: fmt.Sprintf("%.1f%% of its disk is free", 100*free)})
		}
	}
	return list
}

// String returns the alert's text after its subject.
func (a Alert) String() string {
	switch {
	case a.Channel != "":
		return "channel " + a.Topic + "/" + a.Channel + ": " + a.Text
	case a.Topic != "":
		return "topic " + a.Topic + ": " + a.Text
	case a.Node != "":
		return "node " + a.Node + ": " + a.Text
	case a.Kind == "raft":
		return "the catalog group: " + a.Text
	}
	return a.Text
}

// FailsPublishers reports whether the mesh is at fault for refused publishes. A topic at its limit works as its policy asks.
func (a Alert) FailsPublishers() bool { return a.Refuses != "" && a.Refuses != api.RefusedFull }

// JournalAlerts returns an alert for each replicated journal that has not all its copies in step.
func JournalAlerts(all []api.Journal) (list []Alert) {
	for i := range all {
		if j := &all[i]; len(j.Warnings) > 0 {
			text := "the journal of " + cmp.Or(j.Owner, "a removed node") + ": " + j.Warnings[len(j.Warnings)-1]
			list = append(list, Alert{Kind: "replicas", Text: text})
		}
	}
	return list
}

// journalAlerts leaves the journals out while a node that is down has an alert about copies, which each of them would repeat.
func (s *MeshState) journalAlerts(others []Alert) []Alert {
	explained := len(s.members.answering()) < len(s.members) && slices.ContainsFunc(others, func(a Alert) bool { return a.Kind == "replicas" })
	if explained || s.Limited {
		return nil
	}
	return JournalAlerts(s.safeties.journals)
}
