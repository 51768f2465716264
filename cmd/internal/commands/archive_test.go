package commands

import (
	"compress/gzip"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
)

var testTime = time.Date(2026, time.November, 8, 15, 4, 5, 0, time.FixedZone("CET", 3600))

func TestStrftime(t *testing.T) {
	for format, want := range map[string]string{
		"%Y-%m-%d_%H": "2026-11-08_15", "%A %a %B %b %I %M %p %S %y %Z %z": "Sunday Sun November Nov 03 04 PM 05 26 CET +0100",
		"100%%": "100%", "%": "%", "%Q%": "%Q%", "2006 Jan 01": "2006 Jan 01", "": "",
	} {
		if got := strftime(format, testTime); got != want {
			t.Errorf("%q: got %q, want %q", format, got, want)
		}
	}
}

func TestArchiveNames(t *testing.T) {
	standard := "<TOPIC>.<HOST><REV>.<DATETIME>.log"
	for name, c := range map[string]struct {
		a    archiveLayout
		want string
	}{
		"plain":                   {archiveLayout{format: standard}, "t#ephemeral.h.2026-11-08_15.log"},
		"with a revision":         {archiveLayout{format: standard, revision: true}, "t#ephemeral.h-000007.2026-11-08_15.log"},
		"compressed":              {archiveLayout{format: standard, revision: true, gzip: true}, "t#ephemeral.h-000007.2026-11-08_15.log.gz"},
		"compressed and named so": {archiveLayout{format: "<TOPIC><REV>.gz", revision: true, gzip: true}, "t#ephemeral-000007.gz"},
		"in a folder, with a pid": {archiveLayout{format: "<TOPIC>/<PID>"}, "t#ephemeral/" + strconv.Itoa(os.Getpid())},
	} {
		c.a.datetime, c.a.host = "%Y-%m-%d_%H", "h"
		if got := withRevision(c.a.nameAt("t#ephemeral", testTime), 7); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}

func TestHostIdentifier(t *testing.T) {
	hostname, _ := os.Hostname()
	short, _, _ := strings.Cut(hostname, ".")
	for identifier, want := range map[string]string{"": short, "x": "x", "<SHORT_HOST>-<HOSTNAME>": short + "-" + hostname} {
		if got, err := hostIdentifier(identifier); got != want || err != nil {
			t.Errorf("%q: got %q, %v", identifier, got, err)
		}
	}
}

// writeArchive opens a file, writes lines and finishes it.
func writeArchive(t *testing.T, p *archiveLayout, name string, lines ...string) (path string) {
	t.Helper()
	a, err := p.open(name, 0, testTime)
	if err != nil {
		t.Fatal(err)
	}
	for _, line := range lines {
		if err := a.write([]byte(line)); err != nil {
			t.Fatal(err)
		}
		if err := a.sync(); err != nil {
			t.Fatal(err)
		}
	}
	if path, err = a.finish(); err != nil {
		t.Fatal(err)
	}
	return path
}

func checkContent(t *testing.T, path, want string) {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil || string(b) != want {
		t.Errorf("%s holds %q, %v, want %q", path, b, err, want)
	}
}

func TestArchiveAppendsToExistingFile(t *testing.T) {
	dir := t.TempDir()
	p := &archiveLayout{work: dir, output: dir}
	path := writeArchive(t, p, "a/b.log", "one", "two")
	if writeArchive(t, p, "a/b.log", "three") != path {
		t.Error("a new file was created, want an append")
	}
	checkContent(t, path, "one\ntwo\nthree\n")
	if err := os.WriteFile(path, []byte("one\ncut o"), 0o600); err != nil {
		t.Fatal(err)
	}
	writeArchive(t, p, "a/b.log", "two")
	checkContent(t, path, "one\ncut o\ntwo\n")
}

func TestArchiveWritesWholeLines(t *testing.T) {
	dir := t.TempDir()
	a, err := (&archiveLayout{work: dir, output: dir}).open("shared.log", 0, testTime)
	if err != nil {
		t.Fatal(err)
	}
	var want strings.Builder
	for _, size := range []int{archiveBuffer, 9, archiveBuffer - 10, archiveBuffer / 2, archiveBuffer - 1, 1, 3 * archiveBuffer, 1} {
		body := strings.Repeat("x", size)
		want.WriteString(body + "\n")
		if err := a.write([]byte(body)); err != nil {
			t.Fatal(err)
		}
		if text, _ := os.ReadFile(a.file.Name()); len(text) > 0 && text[len(text)-1] != '\n' {
			t.Errorf("after a message of %d bytes, another archive would append inside a line", size)
		}
	}
	path, err := a.finish()
	if err != nil {
		t.Fatal(err)
	}
	checkContent(t, path, want.String())
}

func TestArchiveStartsNewRevision(t *testing.T) {
	for name, p := range map[string]*archiveLayout{
		"with an interval":     {rotateInterval: time.Hour},
		"compressed":           {gzip: true, gzipLevel: 6},
		"larger than the size": {rotateSize: 3},
	} {
		t.Run(name, func(t *testing.T) {
			p.work, p.output = t.TempDir(), ""
			p.output = p.work
			first, second := writeArchive(t, p, "a<REV>", "one"), writeArchive(t, p, "a<REV>", "two")
			if filepath.Base(first) != "a-000000" || filepath.Base(second) != "a-000001" {
				t.Errorf("got %s and %s, want revisions 0 and 1", first, second)
			}
		})
	}
}

func TestCompressedArchivesAreReadableAfterEverySync(t *testing.T) {
	dir := t.TempDir()
	p := &archiveLayout{gzip: true, gzipLevel: 1, work: dir, output: dir}
	a, err := p.open("a<REV>.gz", 0, testTime)
	if err != nil {
		t.Fatal(err)
	}
	for range 3 {
		if err := a.write([]byte("line")); err != nil {
			t.Fatal(err)
		}
		if err := a.sync(); err != nil {
			t.Fatal(err)
		}
	}
	if got := gunzip(t, a.file.Name()); got != "line\nline\nline\n" {
		t.Errorf("before it is finished: %q", got)
	}
	if path, err := a.finish(); err != nil || gunzip(t, path) != "line\nline\nline\n" {
		t.Errorf("after it: %v", err)
	}
	if got := gunzip(t, writeArchive(t, p, "empty<REV>.gz")); got != "" {
		t.Errorf("an empty one: %q", got)
	}
}

func gunzip(t *testing.T, path string) string {
	t.Helper()
	f, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	z, err := gzip.NewReader(f)
	if err != nil {
		t.Fatalf("%s: %v", path, err)
	}
	b, err := io.ReadAll(z)
	if err != nil {
		t.Fatalf("%s: %v", path, err)
	}
	return string(b)
}

func TestFinishedArchivesMoveAndOverwriteNothing(t *testing.T) {
	root := t.TempDir()
	p := &archiveLayout{work: filepath.Join(root, "work"), output: filepath.Join(root, "done")}
	a, err := p.open("x/a<REV>", 0, testTime)
	if err != nil {
		t.Fatal(err)
	}
	if err := a.write([]byte("mine")); err != nil {
		t.Fatal(err)
	}
	if err := os.MkdirAll(filepath.Join(p.output, "x"), 0o700); err != nil {
		t.Fatal(err)
	}
	taken := filepath.Join(p.output, "x", "a-000000")
	if err := os.WriteFile(taken, []byte("theirs"), 0o600); err != nil {
		t.Fatal(err)
	}
	path, err := a.finish()
	if err != nil || filepath.Base(path) != "a-000001" {
		t.Fatalf("moved to %s, %v, want a-000001", path, err)
	}
	checkContent(t, path, "mine\n")
	checkContent(t, taken, "theirs")
	if left := filesIn(t, p.work); len(left) > 0 {
		t.Errorf("left behind: %v", left)
	}
	if path = writeArchive(t, p, "x/a<REV>", "next"); filepath.Base(path) != "a-000002" {
		t.Errorf("the next file is %s, want a-000002", path)
	}
}

// filesIn returns the relative paths of all files below dir.
func filesIn(t *testing.T, dir string) (all []string) {
	t.Helper()
	err := filepath.WalkDir(dir, func(path string, d os.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			rel, _ := filepath.Rel(dir, path)
			all = append(all, rel)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	slices.Sort(all)
	return all
}

func TestArchiveRotation(t *testing.T) {
	p := &archiveLayout{rotateSize: 10, rotateInterval: time.Minute}
	for name, c := range map[string]struct {
		name string
		size int64
		age  time.Duration
		due  bool
	}{
		"as it was":      {"a", 10, time.Minute, false},
		"another name":   {"b", 0, 0, true},
		"too large":      {"a", 11, 0, true},
		"open too long":  {"a", 0, time.Minute + 1, true},
		"just been made": {"a", 0, 0, false},
	} {
		a := &archiveFile{layout: p, name: "a", size: c.size, opened: testTime}
		if a.needsRotation(c.name, testTime.Add(c.age)) != c.due {
			t.Errorf("%s: needsRotation is %v, want %v", name, !c.due, c.due)
		}
	}
	a := &archiveFile{layout: &archiveLayout{}, name: "a", size: 1 << 40, opened: testTime}
	if a.needsRotation("a", testTime.Add(1000*time.Hour)) {
		t.Error("a file without limits needs rotation")
	}
}

func TestArchiveFailsIfDirectoryIsAFile(t *testing.T) {
	dir := t.TempDir()
	blocked := filepath.Join(dir, "file")
	if err := os.WriteFile(blocked, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	p := &archiveLayout{work: blocked, output: blocked}
	if _, err := p.open("a", 0, testTime); err == nil {
		t.Error("open succeeded although the directory is a file")
	}
}

func TestUnusableDirectoryIsReportedAtStart(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "file")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, flag := range []string{"--output-dir=", "--work-dir="} {
		var errOut strings.Builder
		args := []string{"--topic=t", "--nsqd-tcp-address=127.0.0.1:1", "--output-dir=" + dir, "--filename-format=<TOPIC><REV>", flag + filepath.Join(file, "x")}
		if status := ToFile().Run(args, cli.Stdio{Err: &errOut}); status != cli.ExitFault || !strings.Contains(errOut.String(), "prepare --output-dir") {
			t.Errorf("%s: ended with %d: %s", flag, status, errOut.String())
		}
	}
	p := archiveLayout{work: filepath.Join(dir, "work"), output: filepath.Join(dir, "out")}
	if err := p.checkWritable(); err != nil {
		t.Fatal(err)
	}
	for _, folder := range []string{p.work, p.output} {
		if left, err := os.ReadDir(folder); err != nil || len(left) > 0 {
			t.Errorf("%s holds %v, %v", folder, left, err)
		}
	}
}

func BenchmarkArchiveFile(b *testing.B) {
	for _, gz := range []bool{false, true} {
		b.Run("gzip "+strconv.FormatBool(gz), func(b *testing.B) {
			dir := b.TempDir()
			p := &archiveLayout{gzip: gz, gzipLevel: 6, work: dir, output: dir}
			a, err := p.open("a<REV>", 0, testTime)
			if err != nil {
				b.Fatal(err)
			}
			body := []byte(strings.Repeat("0123456789", 10))
			b.ReportAllocs()
			for b.Loop() {
				if err := a.write(body); err != nil {
					b.Fatal(err)
				}
			}
			if _, err := a.finish(); err != nil {
				b.Fatal(err)
			}
		})
	}
}

func TestArchivesArePrivateAndInTheCurrentFolder(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("files have no modes")
	}
	t.Chdir(t.TempDir())
	path := writeArchive(t, &archiveLayout{output: defaultOutputDir, work: defaultOutputDir}, "orders.log", "card")
	if info, err := os.Stat("orders.log"); err != nil || info.Mode()&0o007 != 0 {
		t.Errorf("got %s: %v, %v", path, info, err)
	}
}
