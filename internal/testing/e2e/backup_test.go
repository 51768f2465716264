package e2e

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestBackupAndRestoreByCommand(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	users, file := filepath.Join(t.TempDir(), "users"), filepath.Join(dir, "monday.backup")
	token := func(role string) string {
		_, token, _ := nsqmesh("", "user", "create", "--file="+users, "--token", role, role)
		return "--token-file=" + tempFile(t, token)
	}
	operator, admin := token("operator"), token("admin")
	old, fresh := startNode(t, t.TempDir(), "--auth-file="+users), startNode(t, t.TempDir(), "--auth-file="+users)
	expect := func(node *process, in string, want int, prints string, args ...string) string {
		t.Helper()
		status, out, errOut := runTool(t, node, in, args...)
		if status != want || !strings.Contains(out+errOut, prints) {
			t.Fatalf("%v: exit status %d, want %d with %q: %s%s", args, status, want, prints, out, errOut)
		}
		return out
	}
	expect(old, "", exitOK, "retain=168h", "policy", "set", "orders", "retain=7d", admin)
	expect(old, "", exitOK, "durability=memory", "policy", "set", "clicks", "durability=memory", admin)
	want := postBodies(t, old, "orders", "order", 3)
	postBodies(t, old, "clicks", "click", 2)

	expect(old, "", exitFault, "the right to", "backup", file, operator)
	if left, _ := os.ReadDir(dir); len(left) > 0 {
		t.Errorf("the failed backup has left %v", left)
	}
	expect(old, "", exitOK, "not in the backup: 2 messages of memory topics (clicks)", "backup", file, admin)
	expect(old, "", exitFault, "--overwrite", "backup", file, admin)
	piped := expect(old, "", exitOK, "backed up 3 messages", "backup", "-", admin)
	expect(fresh, piped, exitOK, "is intact: 3 messages", "backup", "verify", "-")

	expect(fresh, "", exitFault, "cut off", "backup", "restore", tempFile(t, piped[:len(piped)-1]), admin)
	expect(fresh, "", exitFault, "the right to", "backup", "restore", file, operator)
	expect(fresh, "", exitOK, "restored 3 messages", "backup", "restore", file, admin)
	expect(fresh, "", exitFault, "not empty", "backup", "restore", file, admin, "--start-over")
	expect(fresh, "", exitFault, "with --as", "backup", "restore", file, admin, "--topic=orders")
	expect(fresh, "", exitOK, "would restore 3 messages", "backup", "restore", file, admin, "--topic=orders", "--as=copy", "--dry-run")
	expect(fresh, "", exitOK, "restored 3 messages", "backup", "restore", file, admin, "--topic=orders", "--as=copy")
	expect(fresh, "", exitOK, "", "policy", "change", "copy", "restoring=monday", admin)
	expect(fresh, "", exitFault, "being restored", "mesh", "--check", admin)
	expect(fresh, "", exitOK, "being restored", "topic", "info", "copy", admin)
	fresh.Kill()
	fresh.start()
	if got := takeAll(t, fresh, "orders", 3); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
