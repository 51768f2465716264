package homes

import (
	"testing"

	"github.com/nsqmesh/nsqmesh/node/policy"
)

func TestOnlyConfigFilesMakeSafetyDifferByNode(t *testing.T) {
	file := policy.Rule{Pattern: "orders", Policy: policy.Policy{"key": "/k", "durability": "disk"}, Source: policy.File}
	mesh := policy.Rule{Pattern: "orders", Policy: policy.Policy{"durability": "disk"}, Source: policy.Mesh}
	general := policy.Rule{Pattern: "*", Policy: policy.Policy{"replicas": "1"}, Source: policy.Mesh}
	const fsync = policy.Safety(policy.Synced)
	for name, c := range map[string]struct {
		rules  []policy.Rule
		safety policy.Safety
		want   bool
	}{
		"only a file":                   {[]policy.Rule{file}, fsync, true},
		"only the mesh":                 {[]policy.Rule{mesh}, 3, false},
		"the mesh overrides the file":   {[]policy.Rule{file, mesh}, fsync, false},
		"the mesh sets another setting": {[]policy.Rule{file, mesh}, 3, true},
		"a file may override the mesh":  {[]policy.Rule{file, general}, 3, true},
	} {
		if got := mayDifferByNode(policy.NewRules(c.rules), "orders", c.safety); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}
