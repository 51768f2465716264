package sim

import (
	"archive/zip"
	"bytes"
	"flag"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

var saveDisks = flag.Bool("save-disks", false, "TestSaveDisks replaces the data in testdata/release with that of this version")

func TestStoredDisksAreOfTheLastRelease(t *testing.T) {
	all, err := os.ReadFile("../../../.ci/releases")
	must(err)
	madeBy, err := releases.ReadFile("testdata/release/made-by")
	must(err)
	lines := strings.Split(strings.TrimSpace(string(all)), "\n")
	if last, maker := lines[len(lines)-1], strings.TrimSpace(string(madeBy)); maker != last {
		t.Errorf("the disks in testdata/release are of %s, and the last release is %s: run .ci/renew-disks", maker, last)
	}
}

// .ci/renew-disks runs TestSaveDisks in the source of the last release, so that today's plans start on its data.
func TestSaveDisks(t *testing.T) {
	if !*saveDisks {
		t.Skip("needs -save-disks")
	}
	pasts, _ := filepath.Glob("testdata/release/*.txt")
	for _, past := range pasts {
		script, _ := readScript(t, past)
		disks := t.TempDir()
		inWorld(t, script, nil, func(w *world) {
			for _, s := range script {
				verbs[s.Verb].take(w, s)
			}
			for _, n := range w.members() {
				must(os.CopyFS(filepath.Join(disks, nodeName(n.number)), os.DirFS(n.disk.dir)))
			}
		})
		var packed bytes.Buffer
		archive := zip.NewWriter(&packed)
		must(archive.AddFS(os.DirFS(disks)))
		must(archive.Close())
		must(os.WriteFile(strings.TrimSuffix(past, ".txt")+".zip", packed.Bytes(), 0o600))
	}
}
