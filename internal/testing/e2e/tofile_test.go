package e2e

import (
	"compress/gzip"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// archived returns the sorted lines of all files in a directory.
func archived(t *testing.T, dir string) (all []string) {
	t.Helper()
	for _, name := range filesIn(t, dir) {
		b, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, strings.Fields(string(b))...)
	}
	slices.Sort(all)
	return all
}

// postNumbers publishes the numbers below n, with as many digits each, and returns them.
func postNumbers(t *testing.T, node *process, topic string, n int) (all []string) {
	t.Helper()
	for i := range n {
		all = append(all, fmt.Sprintf("%06d", i))
	}
	post(t, node.nsqd("/mpub?topic="+topic), strings.Join(all, "\n"))
	return all
}

// avoidFullHour waits for the next hour if that is near, because to-file then starts another file.
func avoidFullHour() {
	if now := time.Now(); now.Minute() == 59 && now.Second() >= 40 {
		time.Sleep(time.Duration(60-now.Second()) * time.Second)
	}
}

func TestToFile(t *testing.T) {
	t.Parallel()
	node := startNode(t, t.TempDir())
	quick := []string{"--consumer-opt=lookupd_poll_interval,50ms", "--consumer-opt=lookupd_poll_jitter,0", "--channel=f"}
	start := func(t *testing.T, dir string, args ...string) *toolProcess {
		t.Helper()
		return startTool(t, node, append(append([]string{"to-file", "--output-dir=" + dir}, quick...), args...)...)
	}
	state := func(topic string) channelStats { return node.topic(topic).channel("f") }
	// got returns how many messages the channel has received. A depth of 0 would not show those that the topic is still copying.
	got := func(topic string) (n int) {
		var all struct {
			Topics []struct {
				Channels []struct {
					Messages int `json:"message_count"`
				}
			}
		}
		if err := json.Unmarshal([]byte(get(t, node.nsqd("/stats?format=json&topic="+topic))), &all); err != nil {
			t.Fatal(err)
		}
		for _, topic := range all.Topics {
			for _, c := range topic.Channels {
				n += c.Messages
			}
		}
		return n
	}

	t.Run("every message is in a file, and only then finished", func(t *testing.T) {
		dir := t.TempDir()
		avoidFullHour()
		want := postNumbers(t, node, "safe", 100)
		p := start(t, dir, "--topic=safe", "--sync-interval=1h", "--host-identifier=h")
		testkit.Wait(t, "the file", func() bool { return state("safe").InFlight == 100 && len(filesIn(t, dir)) == 1 })
		time.Sleep(100 * time.Millisecond) // lets a FIN arrive that was sent too early
		if held := state("safe").InFlight; held != 100 {
			t.Errorf("%d in flight, want all 100, which are too few for a sync", held)
		}
		// Timing decides after which of the next ones it syncs, so it may hold none in the end.
		want = append(want, postBodies(t, node, "safe", "more", 900)...)
		slices.Sort(want)
		testkit.Wait(t, "all to be taken", func() bool {
			if got("safe") != 1000 {
				return false
			}
			s := state("safe")
			return s.Clients == 1 && s.Depth == 0
		})
		testkit.Wait(t, "all but the last to be finished", func() bool { return state("safe").InFlight <= 200 })
		// What is finished after the first look is in files at the second.
		if held, written := state("safe").InFlight, len(archived(t, dir)); written+held < 1000 {
			t.Errorf("%d in files, %d in flight", written, held)
		}
		p.interrupt()
		if got := archived(t, dir); !slices.Equal(got, want) {
			t.Errorf("got %d lines in files, want the %d published", len(got), len(want))
		}
		testkit.Wait(t, "all to be finished", func() bool { s := state("safe"); return s.Depth+s.InFlight+s.Deferred == 0 })
		names := filesIn(t, dir)
		if len(names) != 1 || !regexp.MustCompile(`^safe\.h\.\d{4}-\d\d-\d\d_\d\d\.log$`).MatchString(names[0]) {
			t.Errorf("got files %q, want one named safe.h.DATE_HOUR.log", names)
		}
		if !strings.Contains(p.err.String(), "archived 1,000 messages of 1 topic in 1 file") {
			t.Errorf("unexpected stderr: %s", p.err.String())
		}
	})
	t.Run("a kill loses nothing", func(t *testing.T) {
		dir := t.TempDir()
		want := postNumbers(t, node, "killed", 5000)
		args := []string{"--topic=killed", "--gzip", "--consumer-opt=msg_timeout,1s"}
		p := start(t, dir, args...)
		testkit.Wait(t, "some to be finished", func() bool { s := state("killed"); return s.Clients == 1 && s.Depth < 3500 })
		p.signal(syscall.SIGKILL)
		p.wait()
		node.awaitConsumers("killed", "f", 0)
		p = start(t, dir, append(args, "--sync-interval=50ms")...)
		testkit.Wait(t, "all to be finished", func() bool {
			if got("killed") != 5000 {
				return false
			}
			s := state("killed")
			return s.Clients == 1 && s.Depth+s.Deferred+s.InFlight == 0
		})
		p.interrupt()
		got := map[string]bool{}
		for _, name := range filesIn(t, dir) {
			for _, line := range strings.Fields(readableGzip(t, filepath.Join(dir, name))) {
				got[line] = true
			}
		}
		for _, line := range want {
			if !got[line] {
				t.Fatalf("%s is lost", line)
			}
		}
	})
	t.Run("rotation by size, into another folder when a file is complete", func(t *testing.T) {
		work, dir := t.TempDir(), t.TempDir()
		want := postNumbers(t, node, "rotated", 1000)
		p := start(t, dir, "--topic=rotated", "--work-dir="+work, "--rotate-size=1000", "--output=json",
			"--filename-format=<TOPIC>/<DATETIME><REV>", "--datetime-format=%Y")
		testkit.Wait(t, "all to be taken", func() bool {
			if got("rotated") != 1000 {
				return false
			}
			s := state("rotated")
			return s.Clients == 1 && s.Depth == 0
		})
		p.interrupt()
		names, year := filesIn(t, dir), time.Now().Format("2006")
		if len(names) != 7 || names[0] != "rotated/"+year+"-000000" || names[6] != "rotated/"+year+"-000006" {
			t.Errorf("got files %q, want revisions 000000 to 000006", names)
		}
		if got := archived(t, dir); !slices.Equal(got, want) || len(filesIn(t, work)) > 0 {
			t.Errorf("%d lines; left behind: %v", len(got), filesIn(t, work))
		}
		if !strings.Contains(p.out.String(), `"messages":1000,"files":7,"topics":{"rotated":1000}`) {
			t.Errorf("unexpected stdout: %s", p.out.String())
		}
	})
	t.Run("SIGHUP closes files", func(t *testing.T) {
		dir := t.TempDir()
		postNumbers(t, node, "moved", 10)
		p := start(t, dir, "--topic=moved", "--sync-interval=1h", "--host-identifier=h")
		testkit.Wait(t, "the file", func() bool {
			s := state("moved")
			return s.Clients == 1 && s.Depth == 0 && len(filesIn(t, dir)) == 1
		})
		testkit.Wait(t, "the messages to be finished", func() bool {
			p.signal(syscall.SIGHUP)
			return state("moved").InFlight == 0
		})
		if err := os.Rename(filepath.Join(dir, filesIn(t, dir)[0]), filepath.Join(dir, "old")); err != nil {
			t.Fatal(err)
		}
		post(t, node.nsqd("/pub?topic=moved"), "next")
		testkit.Wait(t, "a file of the same name", func() bool { return len(filesIn(t, dir)) == 2 })
		p.interrupt()
		checkFileContent(t, filepath.Join(dir, filesIn(t, dir)[0]), "next\n")
	})
	t.Run("topics by pattern, also those that come later", func(t *testing.T) {
		dir := t.TempDir()
		post(t, node.nsqd("/pub?topic=audit.a"), "a")
		p := start(t, dir, "--topic-pattern=^audit", "--topic-refresh=100ms", "--sync-interval=50ms", "--filename-format=<TOPIC>")
		testkit.Wait(t, "the first", func() bool { return slices.Equal(filesIn(t, dir), []string{"audit.a"}) })
		post(t, node.nsqd("/pub?topic=audit.b"), "b")
		post(t, node.nsqd("/pub?topic=no.audit"), "c")
		testkit.Wait(t, "the second", func() bool { return slices.Equal(archived(t, dir), []string{"a", "b"}) })
		p.interrupt()
	})
	t.Run("files for times without messages, unless they are not wanted", func(t *testing.T) {
		dir, none := t.TempDir(), t.TempDir()
		post(t, node.nsqd("/topic/create?topic=quiet"), "")
		p := start(t, dir, "--topic=quiet", "--sync-interval=20ms", "--rotate-interval=30ms")
		q := start(t, none, "--topic=quiet", "--sync-interval=20ms", "--rotate-interval=30ms", "--skip-empty-files")
		testkit.Wait(t, "a few empty files", func() bool { return len(filesIn(t, dir)) > 2 })
		node.awaitConsumers("quiet", "f", 2) // a signal would kill a tool that is still starting
		p.interrupt()
		q.interrupt()
		if names := filesIn(t, none); len(names) > 0 {
			t.Errorf("files that were not wanted: %v", names)
		}
	})
	t.Run("a file that cannot be made is an error", func(t *testing.T) {
		postNumbers(t, node, "lost", 1)
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, "lost"), nil, 0o600); err != nil {
			t.Fatal(err)
		}
		p := start(t, dir, "--topic=lost", "--filename-format=<TOPIC>/log")
		if status := p.wait(); status != exitFault || !strings.Contains(p.err.String(), "archive topic lost") {
			t.Errorf("ended with %d: %s", status, p.err.String())
		}
		if s := state("lost"); s.Depth+s.InFlight != 1 {
			t.Errorf("the message: %+v", s)
		}
	})
}

// readableGzip returns the content of a gzip file, up to where a kill has cut it off.
func readableGzip(t *testing.T, path string) string {
	t.Helper()
	f, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	z, err := gzip.NewReader(f)
	if err != nil {
		return ""
	}
	b, _ := io.ReadAll(z)
	return string(b)
}

// filesIn lists the files in a folder and its folders, by their names within it.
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

func checkFileContent(t *testing.T, path, want string) {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil || string(b) != want {
		t.Errorf("%s holds %q, %v, want %q", path, b, err, want)
	}
}

func TestAnArchiverOfAllTopicsLeavesResultsAndDeadLettersAlone(t *testing.T) {
	t.Parallel()
	node, dir := startNode(t, t.TempDir()), t.TempDir()
	for pattern, settings := range map[string]string{
		"orders":   `{"dead-letter-topic":"failed"}`,
		"results*": `{"replace":"/id","alert-depth":"0"}`,
		"latest*":  `{"replace":"/id"}`,
	} {
		post(t, node.lookupd("/policy/change?pattern="+pattern), settings)
	}
	for _, topic := range []string{"orders", "failed", "nsqmesh_dead", "results", "results-archived", "latest", "latest-worked", "latest-archived"} {
		post(t, node.nsqd("/topic/create?topic="+topic), "")
		if channel, has := map[string]string{"results-archived": "f", "latest-archived": "f", "latest-worked": "work"}[topic]; has {
			post(t, node.nsqd("/channel/create?topic="+topic+"&channel="+channel), "")
		}
		post(t, node.nsqd("/pub?topic="+topic), `{"id":1}`)
	}
	p := startTool(t, node, "to-file", "--topic-pattern=.*", "--channel=f", "--output-dir="+dir)
	for _, topic := range []string{"orders", "latest-worked", "latest-archived"} {
		testkit.Wait(t, "the archive of "+topic, func() bool { return node.topic(topic).channel("f").Clients == 1 })
	}
	for _, topic := range []string{"failed", "nsqmesh_dead", "results", "results-archived", "latest"} {
		testkit.Wait(t, "a word on "+topic, func() bool { return strings.Contains(p.err.String(), "skipping the topic "+topic+":") })
		if node.topic(topic).channel("f").Clients > 0 {
			t.Errorf("%s is archived", topic)
		}
	}
	p.interrupt()
}
