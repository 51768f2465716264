package admin

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

// StuckKinds are the kinds of alerts about topics and channels, the most urgent first.
var StuckKinds = func() (kinds []string) {
	for _, p := range queueProblems {
		kinds = append(kinds, p.kind)
	}
	return kinds
}()

var problemsByKind = func() map[string]problem {
	all := map[string]problem{}
	for _, p := range slices.Concat(meshProblems, strictProblems, queueProblems) {
		all[p.kind] = p
	}
	return all
}()

// AlertLabel names a kind of alert for people.
func AlertLabel(kind string) string { return cmp.Or(problemsByKind[kind].label, kind) }

// findAlerts returns all alerts, grave ones first.
func (s *MeshState) findAlerts() []Alert {
	var list []Alert
	for _, p := range meshProblems {
		list = append(list, p.find(s)...)
	}
	list = withNextSteps(slices.Concat(list, s.stuckAlerts(), s.uncreatedTopicAlerts(), s.uncreatedScheduleAlerts()))
	s.adviseRenewal(list)
	slices.SortStableFunc(list, func(a, b Alert) int { return oneIf(b.Grave) - oneIf(a.Grave) })
	return list
}

// find returns an alert for each occurrence of the problem.
func (p problem) find(s *MeshState) (list []Alert) {
	add := func(a Alert, node string) {
		if a.Text != "" {
			a.Kind = p.kind
			a.Node = node
			a.Grave = a.Grave || p.grave
			list = append(list, a)
		}
	}
	if p.ofNode != nil {
		for _, m := range s.members {
			add(p.ofNode(s, m), m.Name)
		}
	}
	if p.ofMesh != nil {
		for _, a := range p.ofMesh(s) {
			add(a, "")
		}
	}
	return list
}

// withNextSteps returns a copy of some alerts in which each has its own next step or that of its kind, with the subject filled in.
func withNextSteps(alerts []Alert) []Alert {
	list := make([]Alert, len(alerts))
	for i, a := range alerts {
		noun, queue := "topic", a.Topic
		if a.Channel != "" {
			noun, queue = "channel", a.Topic+"/"+a.Channel
		}
		a.Next = cmp.Or(a.Next, problemsByKind[a.Kind].next)
		for _, fill := range [][2]string{{"{topic}", a.Topic}, {"{queue}", queue}, {"{noun}", noun}, {"{node}", a.Node}} {
			a.Next = strings.ReplaceAll(a.Next, fill[0], fill[1])
		}
		list[i] = a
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

// failsCheck reports whether the alert fails mesh --check. A kind that only another release knows fails it if the alert is
// grave.
func (a Alert) failsCheck() bool {
	p, known := problemsByKind[a.Kind]
	return p.failsCheck || a.FailsPublishers() || (!known && a.Grave)
}

// checkAlerts returns the first alert that fails nsqmesh mesh --check as an error.
func checkAlerts(all []Alert) error {
	if i := slices.IndexFunc(all, Alert.failsCheck); i >= 0 {
		return all[i].asError()
	}
	return nil
}

// asError returns the alert with the advice what to do.
func (a Alert) asError() error { return errors.New(OneLine(a.String() + ". " + a.Next)) }

// CheckMembers returns the first problem that fails mesh --check and shows in the member list, which needs no rights.
func CheckMembers(mesh *api.Mesh) error {
	s := &MeshState{members: membersOf(mesh).present(), raft: mesh.Raft, durability: &Safeties{}}
	s.members.nameAndSort()
	return checkAlerts(s.findAlerts())
}

// Check returns the first problem that fails mesh --check, such as a live permanent member that could not be asked.
// skipped lists what was not checked, because the user lacks a right or a node has no HTTP port.
func (o *Overview) Check() (skipped []string, err error) {
	if o.Limited {
		skipped = append(skipped, "replicated journals, and the topics that you may not see")
	}
	for _, m := range o.Missing {
		needed := func(n NodeRow) bool { return n.Name == m.Node && n.Status == "alive" && !n.Sidecar && !n.Stock }
		portClosed := func(a Alert) bool { return a.Kind == linkProblem && a.Node == m.Node }
		switch i := slices.IndexFunc(o.NodeRows, needed); {
		case i < 0, slices.ContainsFunc(o.Alerts, portClosed): // that alert says more
		case m.Forbidden, m.Address == "" && !o.NodeRows[i].lacksDocument(): // the user lacks a right, or the node has no HTTP port
			skipped = append(skipped, "node "+m.Node+": "+m.Reason)
		default:
			return skipped, fmt.Errorf("node %s cannot be checked: %s", m.Node, m.Reason)
		}
	}
	return skipped, checkAlerts(o.Alerts)
}
