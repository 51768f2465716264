package sim

import (
	"strings"
	"testing"
)

func podScript(settings, args string) Script {
	lines := "mesh nodes=2; policy " + settings + "; create channel=billing; create channel=audit; wait for=6s; end-pod " + args
	script, err := Parse(strings.ReplaceAll(lines, "; ", "\n"))
	must(err)
	return script
}

func TestSidecarGetsItsJobsOutByItsDeadline(t *testing.T) {
	long(t)
	for _, settings := range []string{"durability=memory", "durability=fsync"} {
		for _, args := range []string{
			"killed=node timeout=5m", "killed=sidecar timeout=5m", "killed=sidecar hung=node", "hung=sidecar",
			"by=stop", "by=stop killed=sidecar hung=node", "by=stop killed=node hung=sidecar",
		} {
			t.Run(settings+" "+args, func(t *testing.T) { holdsWith(t, podScript(settings, args), func(*world) {}) })
		}
	}
}

// This shows that a drain needs its timeout, and that the model notices what stays on the disk.
func TestHungWorkersJobsAreLostWithoutADrainTimeout(t *testing.T) {
	long(t)
	if breach, _ := Run(t, podScript("durability=memory", "hung=node timeout=5m"), nil); breach == nil || breach.Promise != "depth" {
		t.Errorf("got %v, want that messages are missing", breach)
	}
}
