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
	"time"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/internal/testing/model"
)

// emptyFolder removes the contents of a directory but not the directory, which may be a mount point.
func emptyFolder(dir string) error {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		err = errors.Join(err, os.RemoveAll(filepath.Join(dir, e.Name())))
	}
	return err
}

// strikeDamage kills a node and corrupts one of its message files before the restart. The node must start, deliver the readable messages,
// and invent none.
func strikeDamage(t *torture, ctx context.Context, n *node, d time.Duration, rng *rand.Rand) error {
	return t.crash(ctx, n, model.Wipe, d/10, func() error { return t.spoil(n, rng) })
}

// spoil truncates a file of a disk queue or a journal, or flips a bit in it. It does nothing if the node has no such file.
func (t *torture) spoil(n *node, rng *rand.Rand) error {
	var files []string
	for _, pattern := range []string{"*.diskqueue.*.dat", "journal/*/log/*.wal", "journal/*/data/*"} {
		some, err := filepath.Glob(filepath.Join(n.dir, pattern))
		if err != nil {
			return err
		}
		files = append(files, some...)
	}
	if len(files) == 0 {
		return nil
	}
	path := files[rng.IntN(len(files))]
	b, err := os.ReadFile(path)
	used := len(bytes.TrimRight(b, "\x00")) // log files are preallocated
	if err != nil || used == 0 {
		return err
	}
	at := rng.IntN(used)
	if rng.IntN(2) == 0 {
		t.cfg.logf("truncated %s at byte %d of %d", filepath.Base(path), at, len(b))
		return os.Truncate(path, int64(at))
	}
	b[at] ^= 1 << rng.IntN(8)
	t.cfg.logf("flipped a bit in %s at byte %d of %d", filepath.Base(path), at, len(b))
	return os.WriteFile(path, b, 0o600)
}

const (
	diskSize       = 256 << 20
	copiesDiskSize = 1536 << 20 // with the journals of other nodes, each of which reserves 64 MB or more
)

// mount gives a node the disks that the chosen faults need: a small tmpfs that can be filled, and a FUSE disk that can fail.
func (t *torture) mount(n *node) error {
	if os.Geteuid() != 0 {
		return nil
	}
	folder := n.dir
	cuts := slices.Contains(t.cfg.faults, "powercut") && settings[t.cfg.setting].synced()
	if slices.Contains(t.cfg.faults, "ioerror") || cuts {
		folder += ".disk"
		if err := os.MkdirAll(folder, 0o700); err != nil {
			return err
		}
	}
	if slices.Contains(t.cfg.faults, "full") || slices.Contains(t.cfg.faults, "crumbs") {
		size := diskSize
		if settings[t.cfg.setting].replicated() {
			size = copiesDiskSize
		}
		if err := command("mount", "-t", "tmpfs", "-o", fmt.Sprint("size=", size), "torture", folder); err != nil {
			t.cfg.logf("cannot simulate full disks: %v", err)
		} else {
			n.small = folder
		}
	}
	if folder != n.dir {
		var err error
		if n.disk, err = mountDisk(folder, n.dir); err != nil {
			t.cfg.logf("cannot simulate disk errors: %v", err)
			n.disk = nil
			return nil
		}
		n.disk.cuts, n.disk.lies = cuts, t.cfg.liar
	}
	return nil
}

func (n *node) unmount() {
	if n.disk != nil {
		n.disk.unmount()
	}
	if n.small != "" {
		_ = exec.Command("umount", "--lazy", n.small).Run()
	}
	n.disk, n.small = nil, ""
}

// breakage is the set of disk operations that fail with an I/O error.
type breakage uint32

const (
	reads breakage = 1 << iota
	writes
	syncs
	speed // operations are slow instead
)

// strikeIOError makes the disk of a node fail for a while. All acknowledged messages must still be there afterwards.
func strikeIOError(t *torture, ctx context.Context, n *node, d time.Duration, rng *rand.Rand) error {
	if n.disk == nil {
		return nil
	}
	what := []breakage{reads, writes, syncs, reads | writes | syncs, speed}[rng.IntN(5)]
	t.cfg.logf("the disk of %v fails: reads %t, writes %t, syncs %t, speed %t", n, what&reads != 0, what&writes != 0, what&syncs != 0,
		what&speed != 0)
	defer t.ledger.diskFails(n, false)()
	n.disk.set(what)
	sleep.For(ctx, d)
	n.disk.set(0)
	return nil
}

// strikePowerCut kills a node, and restarts it on a disk that has lost some of its unsynced writes.
func strikePowerCut(t *torture, ctx context.Context, n *node, d time.Duration, rng *rand.Rand) error {
	if n.disk == nil {
		return nil
	}
	return t.crash(ctx, n, model.PowerCut, d/10, func() error {
		lost, err := n.disk.cutPower(rng)
		t.cfg.logf("the disk of %v has lost %d writes", n, lost)
		return err
	})
}

// disksFail reports whether the faults of this run can make a node's writes fail.
func (t *torture) disksFail() bool {
	return slices.ContainsFunc(t.cfg.faults, func(name string) bool { return name == "full" || name == "crumbs" || name == "ioerror" })
}

// strikeFull fills the disk of a node for a while. That must not lose acknowledged messages.
func strikeFull(t *torture, ctx context.Context, n *node, d time.Duration, _ *rand.Rand) error {
	defer t.ledger.diskFails(n, true)()
	free, err := n.fillDisk(0)
	if err == nil {
		sleep.For(ctx, d)
		free()
	}
	return err
}

// For strikeCrumbs: the bytes left free, the messages per batch, and the most messages in all.
const crumbsRoom, crumbsBatch, crumbsMax = 256 << 10, 200, 20_000

// strikeCrumbs fills the last free space of a disk by publishing messages of a few bytes, so that the node's files end at arbitrary bytes.
func strikeCrumbs(t *torture, ctx context.Context, n *node, d time.Duration, rng *rand.Rand) error {
	defer t.ledger.diskFails(n, true)()
	free, err := n.fillDisk(crumbsRoom)
	if err != nil {
		return err
	}
	defer free()
	p := &producer{run: t, conns: map[int]*wire{}}
	end := time.Now().Add(max(d, time.Second))
	for sent := 0; sent < crumbsMax && time.Now().Before(end) && ctx.Err() == nil; sent += crumbsBatch {
		p.send(p.overTCP, n, rng.IntN(topics), crumbsBatch, 0, func() int { return 0 })
	}
	for _, w := range p.conns {
		w.Close()
	}
	sleep.For(ctx, time.Until(end))
	return nil
}

// fillDisk fills a node's small disk except for room bytes, until free is called. It does nothing if the node has no small disk.
func (n *node) fillDisk(room int64) (free func(), err error) {
	if n.small == "" {
		return func() {}, nil
	}
	ballast := filepath.Join(n.dir, "ballast")
	f, err := os.Create(ballast)
	if err != nil {
		return nil, err
	}
	block, size := make([]byte, 1<<20), int64(0)
	for written := 0; err == nil; size += int64(written) {
		written, err = f.Write(block)
	}
	_ = f.Truncate(max(0, size-room))
	_ = f.Close()
	return func() { _ = os.Remove(ballast) }, nil
}
