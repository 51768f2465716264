package commands

import (
	"bufio"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

func TestToFileHasWrittenWhatItFinishes(t *testing.T) {
	for _, flag := range []string{"--max-in-flight=2", "--sync-interval=5ms"} {
		node, dir := startNsqd(t, nil, "a", "b"), t.TempDir()
		run := start(t, ToFile(), silent, "t", flag, node.flag(), "--output-dir="+dir, "--filename-format=<TOPIC>")
		node.await(t, "FIN a", "FIN b")
		checkContent(t, filepath.Join(dir, "t"), "a\nb\n") // as a kill would leave it
		run.interrupt()
		run.wantSuccess(t, true)
	}
}

func TestToFileShowsALineBeforeItsSync(t *testing.T) {
	node, dir := startNsqd(t, nil, "a", "b"), t.TempDir()
	run := start(t, ToFile(), silent, "t", "--sync-interval=1h", node.flag(), "--output-dir="+dir, "--filename-format=<TOPIC>")
	testkit.Wait(t, "the lines", func() bool {
		content, _ := os.ReadFile(filepath.Join(dir, "t"))
		return string(content) == "a\nb\n"
	})
	node.want(t)
	run.interrupt()
	run.wantSuccess(t, true)
	node.await(t, "FIN a", "FIN b")
	checkContent(t, filepath.Join(dir, "t"), "a\nb\n")
}

func TestStoppedToFileHandsOverItsLastFile(t *testing.T) {
	node, dir := startNsqd(t, nil, "a", "b"), t.TempDir()
	run := start(t, ToFile(), silent, "t", node.flag(), "--output-dir="+dir, "--work-dir="+t.TempDir(), "--filename-format=t<REV>", "--rotate-size=1")
	testkit.Wait(t, "the rotation", func() bool { return len(node.all()) > 0 })
	run.interrupt()
	run.wantSuccess(t, true)
	node.await(t, "FIN a", "FIN b")
	checkContent(t, filepath.Join(dir, "t-000000"), "a\n")
	checkContent(t, filepath.Join(dir, "t-000001"), "b\n")
}

func TestToFileFailsIfItCannotCreateAFile(t *testing.T) {
	node, dir := startNsqd(t, nil, "a", "b"), t.TempDir()
	succeed(t, os.WriteFile(filepath.Join(dir, "t"), nil, 0o600))
	start(t, ToFile(), silent, "t", node.flag(), "--output-dir="+dir, "--filename-format=t/log").wantSuccess(t, false)
	node.want(t)
}

func TestArchiveFinishesNothingThatIsNotOnDisk(t *testing.T) {
	for _, step := range []func(*archive) error{(*archive).sync, (*archive).close, (*archive).tick} {
		for _, failing := range []string{"write", "sync"} {
			file, err := os.Create(filepath.Join(t.TempDir(), "t"))
			succeed(t, err)
			t.Cleanup(func() { file.Close() })
			var got answers
			a := archive{tool: new(toFileTool), pending: []*nsq.Message{got.message("a"), got.message("b")}}
			a.file = &archiveFile{layout: &a.tool.layout, file: file, out: bufio.NewWriter(new(flakyOutput))}
			if failing == "sync" {
				a.file.out.Reset(io.Discard)
				succeed(t, file.Close())
			}
			succeed(t, a.file.write([]byte("b")))
			if step(&a) == nil {
				t.Errorf("the failed %s is not reported", failing)
			}
			got.want(t)
		}
	}
}

func TestToFileAcceptsTheLogFlagsOfStock(t *testing.T) {
	node := startNsqd(t, nil, "a")
	run := start(t, ToFile(), silent, "t", node.flag(), "--output-dir="+t.TempDir(), "--max-in-flight=1", "-log-level=warn", "-log-prefix", "[a] ")
	node.await(t, "FIN a")
	run.interrupt()
	run.wantSuccess(t, true)
}
