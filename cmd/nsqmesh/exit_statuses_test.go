package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// Scripts rely on these numbers and codes (docs/stability.md), so rows may only be added.
func TestExitStatusesAreStable(t *testing.T) {
	o := startOperator(t)
	file := filepath.Join(t.TempDir(), "mesh.toml")
	if err := os.WriteFile(file, []byte("[topic.t]\nchannels = ['c']\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	expect := func(status int, code string, lines ...string) {
		t.Helper()
		if code != "" {
			code = `\{"error":\{"code":"` + code + `","message":".+"\}\}\n$`
		}
		for _, line := range lines {
			o.await(status, code, shellWords(strings.Replace(line, "FILE", "'"+file+"'", 1)+" -o json")...)
		}
	}
	expect(3, "", "apply FILE --preview")
	expect(0, "", "apply FILE", "apply FILE --preview", "topic delete t --preview", "message list t/c", "dead-letter list",
		"status", "mesh --check", "node list", "node risk", "topic list", "channel list", "channel lag", "journal status")
	expect(1, "not_found", "message find t x", "message list x", "topic info x", "channel info t/x", "channel lag x", "node info x")
	expect(1, "failed", "apply FILE.missing --preview", "mesh --check --expect=4")
	for _, c := range commandTable().Commands() {
		if c.Runs.Tool != nil {
			expect(2, "usage", c.Name+" --no-such-option")
		}
	}

	o.nodes[2].Crash()
	expect(1, "incomplete", "topic list", "channel list", "message find t x")
	expect(1, "failed", "status", "mesh --check", "node list", "node risk")
}
