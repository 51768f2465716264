package admin

import (
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/nodehttp"
)

// An expired certificate makes a running node look down, or its port closed. The usual advice would do
// harm then, because a restart also ends the connections that still work.
const renewAdvice = "Replace the files of the expired certificate or CA, which `nsqmesh config check` names on each node: " +
	"nodes read them within seconds. If none has expired, check the clocks."

// adviseRenewal gives renewAdvice to the alerts that an expired certificate explains.
func (s *MeshState) adviseRenewal(alerts []Alert) {
	linksExpired := slices.ContainsFunc(s.weaknesses, func(w api.Weakness) bool {
		return w.Kind == "expires" && w.Grave && strings.HasPrefix(w.Option, "cluster-tls-")
	})
	allRun := !slices.ContainsFunc(s.members, func(m *member) bool { return !m.Sidecar && !m.reachable() })
	for i, a := range alerts {
		var explained bool
		switch a.Kind {
		case "node", "unchecked":
			explained = nodehttp.SaysExpired(a.Text)
		case linkProblem, "sidecar", unreachable:
			explained = linksExpired
		default:
			missesNodes := a.Kind == "raft" || a.Kind == NoHome || a.Refuses == api.RefusedNoQuorum || a.Refuses == api.RefusedNoHome
			explained = linksExpired && missesNodes && allRun
		}
		if explained {
			alerts[i].Next = renewAdvice
		}
	}
}
