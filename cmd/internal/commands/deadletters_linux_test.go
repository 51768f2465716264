package commands

import (
	"fmt"
	"io"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
)

// terminalWith returns a new pseudo-terminal at which a line has been typed.
func terminalWith(t *testing.T, line string) *os.File {
	t.Helper()
	keyboard, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Skip("no pseudo-terminals: ", err)
	}
	t.Cleanup(func() { keyboard.Close() })
	succeed(t, unix.IoctlSetPointerInt(int(keyboard.Fd()), unix.TIOCSPTLCK, 0))
	n, err := unix.IoctlGetInt(int(keyboard.Fd()), unix.TIOCGPTN)
	succeed(t, err)
	terminal, err := os.OpenFile(fmt.Sprint("/dev/pts/", n), os.O_RDWR|unix.O_NOCTTY, 0)
	succeed(t, err)
	t.Cleanup(func() { terminal.Close() })
	fmt.Fprintln(keyboard, line)
	return terminal
}

func TestLettersAreDroppedOnlyIfTheUserAgrees(t *testing.T) {
	for answer, want := range map[string][]string{"y": {taking(admin.DropWaiting, "a", "1")}, "n": nil} {
		m := startMesh(t, map[string][]any{"find": {lettersOn("a", "1")}, "actions": {took(1)}})
		c, terminal := DeadLetters(), terminalWith(t, answer)
		std := cli.Stdio{In: terminal, Out: io.Discard, Err: terminal}
		if status := cli.RunTool(t.Context(), c.Name, c.Manual, c.Tool, []string{"drop", "t", "--all", m.flag()}, std); (status == cli.ExitOK) != (want != nil) {
			t.Errorf("after %s the status is %d", answer, status)
		}
		m.want(t, want...)
	}
}
