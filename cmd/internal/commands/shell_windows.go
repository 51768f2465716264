package commands

import (
	"context"
	"os/exec"
	"syscall"
)

// shellCommand passes a command to cmd.exe as it is. Go would escape its quotes with backslashes,
// which cmd does not know. With /S, cmd removes exactly the outer pair.
func shellCommand(ctx context.Context, command string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "cmd")
	cmd.SysProcAttr = &syscall.SysProcAttr{CmdLine: `cmd /S /C "` + command + `"`}
	return cmd
}

// endAfterStep makes a shell of shellCommand start no further program. Those that run outlive it.
func endAfterStep(shell *exec.Cmd) { _ = shell.Process.Kill() }
