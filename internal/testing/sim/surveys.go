package sim

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/seeded"
	"github.com/nsqmesh/nsqmesh/internal/testing/model"
)

// survey asks a node for the reports about a topic in the whole mesh.
func (w *world) survey(node int, topic string) {
	var s model.Survey
	w.tell(func(m *model.Model) { s = m.Survey(topic) })
	w.lookUpProducers(s, node, topic)
	w.search(s, node, topic)
	w.preview(s, node, topic)
}

func (w *world) lookUpProducers(s model.Survey, node int, topic string) {
	if a := w.call(node, lookupPort, "GET /lookup", "", "topic", topic); a.outcome != model.Unknown {
		w.tell(func(*model.Model) { s.Producers(w.listedIn(a)) })
	}
}

// listedIn returns the nodes in an answer of the lookup port.
func (w *world) listedIn(a answer) (listed []int) {
	for number := range w.nodes {
		if strings.Contains(a.text, fmt.Sprintf(`"broadcast_address":%q`, ip(number))) || seeded.Sometimes(outliveCrash, 1) {
			listed = append(listed, number)
		}
	}
	return listed
}

// findAll asks a node for all messages of a topic, and for the nodes that it could not search.
func (w *world) findAll(node int, topic string) (all []api.FoundMessage, missing []string, answered bool) {
	for next := ""; ; {
		var page api.Found
		if !w.call(node, nsqdPort, "GET /messages/find", "", "topic", topic, "max", "60", "next", next).into(&page) {
			return nil, nil, false
		}
		all = append(all, page.Messages...)
		for _, one := range page.Missing {
			missing = append(missing, one.Node)
		}
		if next = page.Next; next == "" {
			return all, missing, true
		}
	}
}

// storedElsewhere returns the bodies of a topic that only other nodes have, if the mesh is at rest.
func (w *world) storedElsewhere(node int, topic string) map[string]bool {
	var settled bool
	if w.tell(func(m *model.Model) { settled = m.Settled() }); !settled {
		return nil
	}
	all, _, _ := w.findAll(node, topic)
	bodies := map[string]bool{}
	for _, found := range all {
		isHere := slices.ContainsFunc(found.Places, func(p api.Location) bool { return p.Node == nodeName(node) })
		bodies[string(found.Bytes())] = len(found.Places) > 0 && !isHere
	}
	return bodies
}

func (w *world) search(s model.Survey, node int, topic string) {
	all, missing, answered := w.findAll(node, topic)
	if !answered {
		return
	}
	var bodies []string
	for _, found := range all {
		bodies = append(bodies, string(found.Bytes()))
	}
	if seeded.Sometimes(hideUnsearched, 1) {
		missing = nil
	}
	w.tell(func(*model.Model) { s.Found(bodies, w.numbersOf(missing)) })
}

// preview asks what a message-ttl would drop that is shorter than any in a plan.
func (w *world) preview(s model.Survey, node int, topic string) {
	var change api.PolicyChange
	if !w.call(node, nsqdPort, "POST /policy/preview", `{"message-ttl":"1s"}`, "pattern", topic, "action", "change").into(&change) {
		return
	}
	count := 0
	for _, loss := range change.Losses {
		count += int(loss.Messages)
	}
	if seeded.Sometimes(hideUncounted, 1) {
		change.Uncounted = nil
	}
	w.tell(func(*model.Model) { s.Expiring(time.Second, count, w.numbersOf(change.Uncounted)) })
}

// numbersOf returns the nodes that some names may stand for. A node knows only the id of one that it has not met since its start.
func (w *world) numbersOf(names []string) (numbers []int) {
	for _, name := range names {
		var number int
		if _, err := fmt.Sscanf(name, "node%d", &number); err != nil {
			return slices.Collect(maps.Keys(w.nodes))
		}
		numbers = append(numbers, number)
		for _, heir := range w.nodes {
			if heir.name == name {
				numbers = append(numbers, heir.number)
			}
		}
	}
	return numbers
}
