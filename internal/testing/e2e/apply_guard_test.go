package e2e

import (
	"encoding/json"
	"fmt"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// TestApplyGuard compares the CPU time that three nodes need for files of two sizes. make
// bench-guard runs it.
func TestApplyGuard(t *testing.T) {
	const few, many, limit = 100, 1000, 12.0
	for kind, section := range map[string]string{
		"schedules":      "[policy.report%d]\nschedule = \"@yearly\"\n",
		"crontabs":       `[policy.report%d]` + "\n" + `schedule = '@yearly {"job": %[1]d}; 0 0 1 7 * {"job": "all"}; off @daily'` + "\n",
		"ordered topics": "[topic.ordered%d]\nchannels = [\"c\"]\n",
	} {
		t.Run(kind, func(t *testing.T) {
			var ratios []float64
			for range 3 {
				ratios = append(ratios, costOfApply(t, section, many)/costOfApply(t, section, few))
			}
			ratio := median(ratios)
			t.Logf("%d %s take %.1f times the CPU of %d (limit %.0f; rounds %.1f)", many, kind, ratio, few, limit, ratios)
			if ratio > limit {
				t.Errorf("that is more than %.0f", limit)
			}
		})
	}
}

// costOfApply gives a new mesh a file with n sections, each of which makes a topic with a home. It
// returns the seconds of CPU that the nodes have used when all homes are chosen.
func costOfApply(t *testing.T, section string, n int) float64 {
	nodes := startGuarded(t, tempFile(t, guardPolicies))
	var file strings.Builder
	for i := range n {
		fmt.Fprintf(&file, section, i)
	}
	before := cpuOf(t, nodes)
	apply := startCommand(t, nodes[0], exec.Command(program, "apply", tempFile(t, file.String())))
	<-apply.exited // on a busy machine, that takes longer than wait allows
	if apply.wait() != 0 {
		t.Fatal(apply.err.String())
	}
	if !testkit.Poll(patience, time.Second, func() bool {
		var answer api.Policies
		return json.Unmarshal([]byte(get(t, nodes[0].nsqd("/policy"))), &answer) == nil && len(answer.Homes) == n
	}) {
		t.Fatal("some topics have no home")
	}
	used := cpuOf(t, nodes) - before
	for _, p := range nodes {
		p.Kill()
	}
	return used.Seconds()
}
