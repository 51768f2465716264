//go:build !windows

package commands

import (
	"context"
	"os/exec"
	"syscall"
)

// shellCommand prefers a shell with pipefail. In any other, "zstd | store" succeeds if zstd fails and nothing is stored.
func shellCommand(ctx context.Context, command string) *exec.Cmd {
	command = "trap exit TERM; " + command // a shell runs the trap when its current programs have ended
	for _, shell := range []string{"sh", "bash"} {
		err := exec.CommandContext(ctx, shell, "-o", "pipefail", "-c", ":").Run()
		if err == nil {
			return exec.CommandContext(ctx, shell, "-o", "pipefail", "-c", command)
		}
	}
	return exec.CommandContext(ctx, "sh", "-c", command)
}

// endAfterStep makes a shell of shellCommand start no further program.
func endAfterStep(shell *exec.Cmd) { _ = shell.Process.Signal(syscall.SIGTERM) }
