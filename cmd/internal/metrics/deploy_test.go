package metrics

import (
	"regexp"
	"strings"
	"testing"
)

// TestDeployedMetrics checks that alert rules and the dashboard use only existing metrics and labels.
func TestDeployedMetrics(t *testing.T) {
	labels := map[string]map[string]bool{}
	for _, m := range allMetrics() {
		labels[m.name] = map[string]bool{"instance": true, "job": true}
		for _, l := range m.labels {
			labels[m.name][l] = true
		}
		if m.series[0].Histogram != nil {
			labels[m.name+"_bucket"] = labels[m.name]
		}
	}
	name := regexp.MustCompile(`nsqmesh_[a-z_]+`)
	selector := regexp.MustCompile(`(nsqmesh_[a-z_]+)\{([^}]*)\}`)
	label := regexp.MustCompile(`([a-z_]+)[=!]~?"`)
	for file, least := range map[string]int{"prometheus/nsqmesh.rules.yml": 12, "grafana/nsqmesh.json": 20, "keda/scaledobject.yaml": 2} {
		t.Run(file, func(t *testing.T) {
			text := strings.ReplaceAll(readProjectFile(t, "deploy/"+file), `\"`, `"`)
			used := map[string]bool{}
			for _, metric := range name.FindAllString(text, -1) {
				used[metric] = true
				if labels[metric] == nil {
					t.Errorf("there is no metric %s", metric)
				}
			}
			if len(used) < least {
				t.Errorf("only %d metrics are used", len(used))
			}
			for _, at := range selector.FindAllStringSubmatch(text, -1) {
				for _, l := range label.FindAllStringSubmatch(at[2], -1) {
					if !labels[at[1]][l[1]] {
						t.Errorf("%s has no label %s", at[1], l[1])
					}
				}
			}
		})
	}
}
