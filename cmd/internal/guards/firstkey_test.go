package guards

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

func TestFirstKeyNamesTheNodesToRestartNext(t *testing.T) {
	const (
		open      = `{"settings":{"tls-cert":"not set"},"plain_links":true}`
		accept    = `{"settings":{"gossip-key-file":"k","tls-cert":"set"},"key_step":"accept"}`
		wrongKey  = `{"settings":{"gossip-key-file":"x"},"key_step":"accept"}`
		use       = `{"settings":{"gossip-key-file":"k"},"key_step":"use"}`
		certified = `{"settings":{"gossip-key-file":"k"},"key_step":"use","certified_links":true}`
		closed    = `{"settings":{"gossip-key-file":"k"}}`
		users     = `{"settings":{"auth-file":"u"}}`
	)
	for _, c := range []struct {
		notes      []string
		text, next string
	}{
		{[]string{accept, open}, "anybody can still join: no key on n1; accept on n0", "restart n1 with the key and --gossip-key-step=accept"},
		{[]string{accept, accept}, "accept on n0, n1", "restart n0, n1 with the key and --gossip-key-step=use"},
		{[]string{use, accept}, "accept on n1; use on n0", "restart n1 with the key and --gossip-key-step=use"},
		{[]string{closed, use}, "use on n1; required on n0", "restart n1 with the key and without"},
		{[]string{closed, use, open}, "no key on n2", "restart n2 with the key and --gossip-key-step=use"},
		{[]string{closed, certified}, "links need a certificate", "restart n1 with the key and without"},
		{[]string{accept, wrongKey}, "accept on n0, n1", "First give all nodes the same"},
		{[]string{accept, users}, "no key on n1", "restart all nodes together"},
	} {
		nodes := nodesBy{}
		for i, note := range c.notes {
			nodes.add(note, []string{fmt.Sprint("n", i)})
		}
		all := Compare(nodes, time.Now())
		if len(all) == 0 || all[0].Kind != Unfinished || !strings.Contains(all[0].Text, c.text) || !strings.Contains(all[0].Next, c.next) {
			t.Errorf("got %v, want first %q and %q", all, c.text, c.next)
		}
		if slices.ContainsFunc(all, func(w api.Weakness) bool { return w.Kind == Plain || w.Grave }) {
			t.Errorf("got %v, want only warnings, and no advice to create a key", all)
		}
	}
	if all := Compare(nodesBy{closed: {"a", "b"}}, time.Now()); all != nil {
		t.Errorf("after the last step: %v", all)
	}
}
