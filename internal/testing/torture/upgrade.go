package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
)

// onlyUpgrades reports whether upgrade is the only fault. The mesh then begins with the other version, as a user's does,
// and nothing excuses a mesh of two versions that does not pass its check.
func (t *torture) onlyUpgrades() bool {
	return t.cfg.other != "" && slices.Equal(t.cfg.faults, []string{"upgrade"})
}

// strikeUpgrade takes all nodes back to the other version of the program, one of them after a kill, and later forward
// again. A mesh that has begun with the other version is upgraded first.
func strikeUpgrade(t *torture, ctx context.Context, victim *node, d time.Duration, _ *rand.Rand) error {
	if t.members()[0].other != "" {
		if err := t.changeVersion(ctx, "", nil); err != nil {
			return err
		}
	}
	err := t.changeVersion(ctx, t.cfg.other, victim)
	if err == nil {
		t.cfg.logf("all nodes run the other version")
		sleep.For(ctx, d)
	}
	return errors.Join(err, t.changeVersion(ctx, "", nil))
}

// changeVersion restarts all nodes, one after the other, with another program, or with their own if that is empty.
// It kills the victim, which may be nil, and stops the others cleanly.
func (t *torture) changeVersion(ctx context.Context, program string, victim *node) error {
	for _, n := range t.members() {
		err := t.withNode(n, func() error {
			n.other = program
			if n == victim {
				return strikeKill(t, ctx, n, 0, nil)
			}
			return t.restart(ctx, n, 0)
		})
		if err == nil && t.onlyUpgrades() {
			err = t.checkMesh(ctx, n)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// checkMesh runs the check that docs/install.md has between two restarts, and leaves the mesh to the traffic for a while.
func (t *torture) checkMesh(ctx context.Context, restarted *node) error {
	out, err := exec.CommandContext(ctx, t.cfg.bin, "mesh", "--check", fmt.Sprint("--expect=", len(t.members())), "--wait=2m",
		"--address="+restarted.where().http).CombinedOutput()
	if err != nil {
		return fmt.Errorf("check the mesh after the restart of %v: %w: %s", restarted, err, bytes.TrimSpace(out))
	}
	sleep.For(ctx, messageTimeout)
	return nil
}

// otherKnowsPolicy reports whether the other version supports the policy of the run. A version that does not keeps the messages of such
// topics in memory, and ignores those that are in a journal.
func (t *torture) otherKnowsPolicy() bool {
	policy := settings[t.cfg.setting].policy
	if policy == nil {
		return true
	}
	var file strings.Builder
	file.WriteString("[policy.x]\n")
	for name, value := range policy {
		fmt.Fprintf(&file, "%s = %q\n", name, value)
	}
	path := filepath.Join(t.cfg.dir, "policy.toml")
	return os.WriteFile(path, []byte(file.String()), 0o600) == nil && exec.Command(t.cfg.other, "config", "check", path).Run() == nil
}
