package e2e

import (
	"flag"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"
)

var backupFigures = flag.Int("backup-figures", 0, "measure in TestBackupFigures a backup of this many MB; wants 2.5 times that on a quiet disk")

// TestBackupFigures measures what docs/limits.md has about backups. Three channels need all messages, and one needs none.
func TestBackupFigures(t *testing.T) {
	if *backupFigures == 0 {
		t.Skip("only with -backup-figures")
	}
	dir, file := t.TempDir(), filepath.Join(t.TempDir(), "backup")
	node := startNode(t, dir, "--log-level=warn")
	post(t, node.lookupd("/policy/change?pattern=orders"), `{"durability":"fsync"}`)
	post(t, node.nsqd("/topic/create?topic=orders"), "")
	post(t, node.nsqd("/channel/create?topic=orders&channel=audit"), "")
	post(t, node.nsqd("/channel/create?topic=orders&channel=mail"), "")
	fillBacklog(t, node, *backupFigures<<20, 1000)
	post(t, node.nsqd("/channel/create?topic=orders&channel=late"), "")
	node.Kill() // so that the memory for publishing does not count
	node.start()
	t.Logf("backup: %s; the node has %d MB on disk, the file %d MB", measureTool(t, node, "backup", file), megabytesIn(dir), megabytesIn(file))
	os.RemoveAll(dir)

	dir = t.TempDir()
	node = startNode(t, dir, "--log-level=warn")
	t.Logf("restore: %s; the node has %d MB on disk", measureTool(t, node, "backup", "restore", file), megabytesIn(dir))
}

// measureTool runs a command, however long it takes, and then ends the node.
func measureTool(t *testing.T, node *process, args ...string) string {
	begin := time.Now()
	p := startTool(t, node, args...)
	<-p.exited
	state := p.cmd.ProcessState
	if !state.Success() {
		t.Fatal(p.err.String())
	}
	took := time.Since(begin).Round(100 * time.Millisecond)
	node.Kill()
	return fmt.Sprintf("%v; the command takes %s, the node %s", took, describeUsage(state), describeUsage(node.Cmd.ProcessState))
}

func describeUsage(p *os.ProcessState) string {
	return fmt.Sprintf("%.1f s of CPU and %d MB", (p.UserTime() + p.SystemTime()).Seconds(), p.SysUsage().(*syscall.Rusage).Maxrss>>10)
}

func megabytesIn(path string) int64 {
	var bytes int64
	filepath.Walk(path, func(_ string, info fs.FileInfo, err error) error {
		if err == nil {
			bytes += info.Size()
		}
		return nil
	})
	return bytes >> 20
}
