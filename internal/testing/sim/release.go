package sim

import (
	"archive/zip"
	"bytes"
	"embed"
	"fmt"
	"io/fs"
	"os"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
	"github.com/nsqmesh/nsqmesh/internal/testing/model"
)

// releases holds, by the number of nodes, a script and the disks that the last release has left after it. A plan takes the same steps, so that
// the model knows them, and then swaps the disks.
//
//go:embed testdata/release
var releases embed.FS

// pastOf returns the steps that the last release has taken with a number of nodes, or nil. They end with all nodes down.
func pastOf(nodes int) Script {
	text, err := releases.ReadFile(fmt.Sprintf("testdata/release/%d.txt", nodes))
	if err != nil {
		return nil
	}
	script, err := Parse(string(text))
	must(err)
	return script[1:]
}

// upgrade takes the steps of the last release, and starts the nodes on the data that it has left. It has to follow the step "mesh".
func (w *world) upgrade(Step) {
	past := pastOf(len(w.nodes))
	if past == nil {
		return
	}
	invariants.Sometimes("fault: a start on data of the last release")
	since := time.Since(w.began)
	for _, s := range past {
		verbs[s.Verb].take(w, s)
	}
	packed, err := releases.ReadFile(fmt.Sprintf("testdata/release/%d.zip", len(w.nodes)))
	must(err)
	disks, err := zip.NewReader(bytes.NewReader(packed), int64(len(packed)))
	must(err)
	time.Sleep(time.Second) // the release may have taken a little longer
	w.tell(func(m *model.Model) { m.Reenacted(since) })
	for _, n := range w.members() {
		data, err := fs.Sub(disks, nodeName(n.number))
		must(err)
		n.disk = newDisk(w.newDir(), n.disk.drive, w.script.seed())
		must(os.CopyFS(n.disk.dir, data))
		w.start(stepf("start node=%d", n.number))
	}
}

// It takes steps itself, so it cannot be in the literal of verbs.
func init() { verbs["upgrade"] = verb{(*world).upgrade, ""} }
