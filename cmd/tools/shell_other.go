//go:build !windows

package tools

import (
	"context"
	"os/exec"
)

// shellCommand prefers a shell with pipefail. In any other, "zstd | store" succeeds if zstd fails and nothing is stored.
func shellCommand(ctx context.Context, command string) *exec.Cmd {
	for _, shell := range []string{"sh", "bash"} {
		err := exec.CommandContext(ctx, shell, "-o", "pipefail", "-c", ":").Run()
		if err == nil {
			return exec.CommandContext(ctx, shell, "-o", "pipefail", "-c", command)
		}
	}
	return exec.CommandContext(ctx, "sh", "-c", command)
}
