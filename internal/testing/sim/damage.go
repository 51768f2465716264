package sim

import (
	"bytes"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
	"github.com/nsqmesh/nsqmesh/internal/testing/model"
)

// rot damages a replica under a running node, if the mesh says that all is well. The node notices when it next reads that place.
func (w *world) rot(s Step) {
	if n := w.nodes[s.node()]; n != nil && w.mayLoseOne(s) {
		invariants.Sometimes("fault: damage under a running node")
		w.tell(func(m *model.Model) {
			m.Disk(n.number, true, false)
			m.Disk(n.number, false, false)
		})
		w.damage(n, s)
	}
}

func (w *world) damage(n *node, s Step) {
	var needed []string
	if s.text("aim", "needed") == "needed" {
		w.tell(func(m *model.Model) { needed = m.Needed() })
	}
	w.say("  the damage is in %s", n.disk.damage(s.text("damage", "bit"), needed))
}

// damage spoils a replica on the disk, and says where. It aims at one of the needed messages, because damage to what
// nobody reads shows nothing. Without one it strikes anything that was written.
func (d *disk) damage(how string, needed []string) string {
	d.mu.Lock()
	defer d.mu.Unlock()
	type spot struct {
		path string
		at   int
	}
	var aimed, spots []spot
	_ = filepath.WalkDir(filepath.Join(d.dir, "journal", "replicas"), func(path string, _ fs.DirEntry, _ error) error { // it may be missing
		content, _ := os.ReadFile(path)
		if written := len(bytes.TrimRight(content, "\x00")); written > 0 {
			spots = append(spots, spot{path, d.rng.IntN(written)})
		}
		for _, name := range needed {
			if at := bytes.Index(content, []byte(name)); at >= 0 {
				aimed = append(aimed, spot{path, at})
			}
		}
		return nil
	})
	if len(aimed) > 0 {
		invariants.Sometimes("fault: damage to a message that is needed")
		spots = aimed
	}
	if len(spots) == 0 {
		return "no file"
	}
	s := spots[d.rng.IntN(len(spots))]
	content, err := os.ReadFile(s.path)
	must(err)
	begin := s.at / sectorSize * sectorSize
	switch how {
	case "zeros":
		invariants.Sometimes("fault: a sector of zeros")
		clear(content[begin:min(begin+sectorSize, len(content))])
	case "unreadable":
		d.stateOf(s.path).unreadable[int64(begin)] = true
	default:
		invariants.Sometimes("fault: a flipped bit")
		content[s.at] ^= 1 << d.rng.IntN(8)
	}
	must(os.WriteFile(s.path, content, 0o600))
	return fmt.Sprint(strings.TrimPrefix(s.path, d.dir), " at ", s.at)
}

// dispensable are files that a node can do without, because it has a second copy or other nodes tell it the same.
var dispensable = []string{"nsqmesh.members", "nsqmesh.catalog", "nsqmesh.history", "journal/replicas/*/group"}

// spoil fills the files of a pattern with nonsense, on a node that is down. That excuses nothing.
func (w *world) spoil(s Step) {
	n := w.nodes[s.node()]
	if n == nil || n.process != nil || n.disk == nil {
		return
	}
	paths, err := filepath.Glob(filepath.Join(n.disk.dir, s.text("file", dispensable[0])))
	must(err)
	for _, path := range paths {
		invariants.Sometimes("fault: a dispensable file is spoilt")
		must(os.WriteFile(path, bytes.Repeat([]byte{0xdb}, 40), 0o600))
	}
}
