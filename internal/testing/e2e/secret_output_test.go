package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

func TestASecretThatIsPrintedIntoAFileIsHiddenFromOtherUsers(t *testing.T) {
	node, users := startNode(t, t.TempDir()), "--file="+filepath.Join(t.TempDir(), "users")
	for _, c := range []struct {
		args []string
		want os.FileMode
	}{
		{[]string{"keyring", "generate"}, 0o600},
		{[]string{"user", "create", users, "--token", "root", "admin"}, 0o600},
		{[]string{"user", "create", users, "--token", "shop", "viewer", "-o", "json"}, 0o600},
		{[]string{"backup", "create", "-", "--address=" + node.addr.HTTP}, 0o600},
		{[]string{"user", "list", users}, 0o664},
	} {
		out, err := os.Create(filepath.Join(t.TempDir(), "out"))
		if err != nil {
			t.Fatal(err)
		}
		out.Chmod(0o664)
		cmd := exec.Command(program, c.args...)
		cmd.Stdout = out
		err = cmd.Run()
		if info, _ := out.Stat(); err != nil || info.Mode() != c.want || info.Size() == 0 {
			t.Errorf("%v: %v, and the file has the mode %v and %d bytes", c.args, err, info.Mode(), info.Size())
		}
		out.Close()
	}
}
