package sim

import "testing"

// The model checks that the key's next job waits for the cancelled one, that it then comes, and that the cancelled one
// never comes again.
func TestCancelledJobKeepsItsKeyUnderTheNextLeader(t *testing.T) {
	const (
		policy  = "policy node=1 topic=orders unique=/job key=/key "
		cancel  = "cancel node=3 topic=orders count=8\npublish node=3 topic=orders count=3\nwait for=1s\n"
		restart = "stop node=1 how=kill\nstart node=1\n"
		move    = policy + "home=node3\n"
	)
	for name, c := range map[string]struct{ settings, worker, steps string }{
		"handover":               {"", "node=1", cancel + move},
		"there and back":         {"", "node=2", cancel + move + "wait for=1s\n" + policy + "home=node1\n"},
		"more replicas":          {"", "node=2", cancel + policy + "home=node1 replicas=3\n"},
		"drain":                  {"", "node=2", cancel + "drain node=1 wait=0s then=leave\n"},
		"restart":                {"", "node=2", cancel + restart},
		"two restarts":           {"", "node=2", cancel + restart + "wait for=1s\n" + restart},
		"clean restart":          {"", "node=2", cancel + "stop node=1 how=cleanly\nstart node=1\n"},
		"failover":               {"replicas=3", "node=2", cancel + "stop node=1 how=kill\n"},
		"worker at the old home": {"", "node=1", cancel + restart},
		"cancel after a restart": {"", "node=1", restart + "wait for=1s\n" + cancel},
		"touched since":          {"", "node=2 answer=touch", cancel + "wait for=10s\n" + restart},
		"worker over HTTP":       {"", "node=2 by=http", cancel + move},
		"two in flight":          {"key-in-flight=2", "node=2", cancel + restart},
	} {
		t.Run(name, func(t *testing.T) {
			script, err := Parse("mesh nodes=3 jobs=4 keys=1\n" + policy + "durability=fsync home=node1 " + c.settings + `
create node=1 topic=orders channel=billing port=lookupd
wait for=6s
publish node=1 topic=orders count=1
consume id=1 topic=orders channel=billing ready=5 work=20s ` + c.worker + `
wait for=1s
consume id=2 node=3 topic=orders channel=billing ready=5 work=3s
` + c.steps + "wait for=5s")
			if err != nil {
				t.Fatal(err)
			}
			holds(t, script)
		})
	}
}
