package replicas

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// logs holds the answers of a journal's replicas by node, including this node's own. A drain and a recovery go by
// them, because a live node says nothing about the messages that its replica has.
type logs map[string]answer

// askForLogs asks the live nodes that announce a replica.
func (g *group) askForLogs(ctx context.Context) logs {
	all := g.r.answersOf(ctx, askTimeout, g.otherReplicaNodes(), request{Do: doAsk, ID: g.id})
	all[g.o.Node] = g.answer("")
	return all
}

// compareLogs orders two logs as raft does in an election. The newer one has every committed entry of the other.
func compareLogs(a, b answer) int {
	return cmp.Or(cmp.Compare(a.LastTerm, b.LastTerm), cmp.Compare(a.Last, b.Last))
}

// newest returns the node with the newest log. Among equals, all nodes choose the same.
func (l logs) newest() (node string) {
	return slices.MaxFunc(slices.Sorted(maps.Keys(l)), func(a, b string) int { return compareLogs(l[a], l[b]) })
}

// voters returns the voters according to the newest log that names any.
func (l logs) voters() []string {
	var newest answer
	for _, a := range l {
		if len(a.Voters) > 0 && compareLogs(a, newest) >= 0 {
			newest = a
		}
	}
	return newest.Voters
}

// hasLeader reports whether one of the replicas leads.
func (l logs) hasLeader() bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(l)), func(a answer) bool { return a.Leads })
}

// recoveryAdvice says on which node to recover the journal. A recovery from an older log would lose acknowledged
// messages, so it names no command before it has compared the logs of all live replicas.
func (g *group) recoveryAdvice(nodes map[string]Node) string {
	compared := g.r.closed.logsOf(g.id)
	live := logs{g.o.Node: g.answer("")}
	for _, node := range g.otherReplicaNodes() {
		a, answered := compared[node]
		if !answered {
			return "wait until its log has been compared with that on " + nodes[node].Name
		}
		live[node] = a
	}
	var places []string
	if newest := live.newest(); live[newest].isOpen() {
		places = append(places, fmt.Sprintf("on %s, which has the newest log", nodes[newest].Name))
	}
	for _, node := range slices.Sorted(maps.Keys(live)) {
		if a := live[node]; !a.isOpen() && a.Server != "" {
			places = append(places, fmt.Sprintf("on %s, whose closed replica may have messages that others lack", nodes[node].Name))
		}
	}
	return fmt.Sprintf("run %s: nsqmesh journal recover --data-path=DIR %s", strings.Join(places, ", and "), g.id)
}
