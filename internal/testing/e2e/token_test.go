package e2e

import (
	"path/filepath"
	"strings"
	"testing"
)

func TestCommandsLogInWithAToken(t *testing.T) {
	long(t)
	users := filepath.Join(t.TempDir(), "users")
	_, token, _ := nsqmesh("", "user", "create", "--file="+users, "--token", "team", "--manage=orders*")
	_, admin, _ := nsqmesh("", "user", "create", "--file="+users, "--token", "root", "admin")
	nodes := startMesh(t, 2, "--auth-file="+users, "--auth-clients")
	for _, c := range []struct{ token, command, prints string }{
		{token, "topic create orders", "created"},
		{token, "pub orders", ""},
		{token, "topic list", "orders"},
		{token, "tail -n 1 orders", "an order"},
		{token, "channel lag", ""},
		{token, "node list", "OK"},
		{admin, "policy set orders max-depth=9", ""},
		{admin, "policy list", "max-depth=9"},
		{admin, "journal status", ""},
	} {
		words := strings.Fields(c.command)
		if status, out, errOut := runTool(t, nodes[0], "an order\n", append(words, "--token-file="+tempFile(t, c.token))...); status != exitOK || !strings.Contains(out, c.prints) {
			t.Errorf("%s: exit status %d, %s%s", c.command, status, out, errOut)
		}
		if status, out, errOut := runTool(t, nodes[0], "an order\n", words...); status != exitFault {
			t.Errorf("%s without a token: exit status %d, %s%s", c.command, status, out, errOut)
		}
	}
	for _, lacking := range []string{token, "wrong"} {
		status, _, errOut := nsqmesh("", "tail", "salaries", "--nsqd-tcp-address="+nodes[0].addr.TCP, "--token-file="+tempFile(t, lacking))
		if status != exitFault || !strings.Contains(errOut, "--token-file") {
			t.Errorf("tail without the right: exit status %d, %s", status, errOut)
		}
	}
}
