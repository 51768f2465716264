package main

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
)

func TestConfigCheckKnowsTheFolderOfInit(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "secrets")
	check := func(more string, wantStatus int, want string) {
		t.Helper()
		status, out, errOut := nsqmesh("config", "check", tempFile(t, "secrets_dir = "+strconv.Quote(dir)+"\n"+more))
		if status != wantStatus || !strings.Contains(out+errOut, want) {
			t.Errorf("with %q: got %d, %s%s, want %q", more, status, out, errOut, want)
		}
	}
	check("", 0, "a start on this host would fail: --secrets-dir: "+dir+" has no secrets")
	if status, out, errOut := nsqmesh("init", dir); status != 0 {
		t.Fatal(out, errOut)
	}
	check(`gossip_seeds = ["192.0.2.1:4155"]`, 0, "all fine")
	os.Remove(filepath.Join(dir, "users"))
	check("", 1, "is incomplete (missing or empty: users)")
	check(`auth_file = ""`, 0, "fine")
}
