package diskuse

import (
	"crypto/rand"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/journal"
)

const mb = 1 << 20

// dataDirectory returns a directory with a journal of 4 MB, and a disk queue of 2 MB of which a quarter was read.
func dataDirectory(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	noise := func(size int) []byte { // so that no file system compresses it
		b := make([]byte, size)
		_, _ = rand.Read(b)
		return b
	}
	for name, content := range map[string][]byte{
		"journal/fsync/log/1": noise(4 * mb), "raft/log": noise(mb), "nsqd.dat": []byte("{}"),
		"clicks:a.diskqueue.000003.dat": noise(mb), "clicks:a.diskqueue.000004.dat": noise(mb / 2),
		"clicks:a.delayed/000000000001.dat": noise(mb / 2),
		"clicks:a.diskqueue.meta.dat":       []byte("9\n3,524288\n4,524288\n"),
	} {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, content, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func TestSharesAddUpToWhatDuSays(t *testing.T) {
	dir := dataDirectory(t)
	own := []map[string]journal.Usage{{"orders": {Unfinished: mb + 100, Retained: mb / 2, RetainedMessages: 7}, "idle": {}}}
	d, err := Measure(nil, dir, "", own, []map[string]journal.Usage{{"orders": {Unfinished: mb / 2, Retained: mb / 2, RetainedMessages: 9}}})
	if err != nil {
		t.Fatal(err)
	}
	want := []api.TopicDisk{{Topic: "orders", Waiting: mb + 100, Retained: mb / 2, Copies: mb, RetainedMessages: 7}, {Topic: "clicks", Waiting: 3 * mb / 2}}
	if !slices.Equal(d.Topics, want) || d.Rest.Delivered < mb/2 || d.Rest.Journals < mb || d.Rest.Other < mb {
		t.Errorf("got %+v, want the topics %+v", d, want)
	}
	if one, err := Measure(nil, dir, "clicks", nil, nil); err != nil || !slices.Equal(one.Topics, want[1:]) {
		t.Errorf("for one topic got %+v, %v", one, err)
	}
	out, err := exec.Command("du", "-sk", dir).Output()
	if err != nil {
		t.Skip("no du to compare with:", err)
	}
	if kb, _ := strconv.ParseInt(strings.Fields(string(out))[0], 10, 64); (d.Total+1023)/1024 != kb {
		t.Errorf("got %d bytes, and du says %d KiB", d.Total, kb)
	}
}

func TestCompressedJournalIsSharedInProportion(t *testing.T) {
	d, err := Measure(nil, dataDirectory(t), "", []map[string]journal.Usage{{"a": {Unfinished: 30 * mb}, "b": {Retained: 10 * mb}}}, nil)
	if err != nil {
		t.Fatal(err)
	}
	if a := d.Topics[0]; a.Topic != "a" || a.Waiting/mb != 3 || d.Rest.Journals < 0 || d.Rest.Journals > 2 {
		t.Errorf("got %+v, want 3 of the journal's 4 MB for a, and no rest", d)
	}
}

func TestOnlyALinkToTheJournalsIsFollowed(t *testing.T) {
	dir, elsewhere := t.TempDir(), dataDirectory(t)
	for link, to := range map[string]string{"journal": "journal", "foreign": "raft/log"} {
		if err := os.Symlink(filepath.Join(elsewhere, to), filepath.Join(dir, link)); err != nil {
			t.Skip("no links:", err)
		}
	}
	if d, err := Measure(nil, dir, "", nil, nil); err != nil || d.Rest.Journals/mb != 4 || d.Rest.Other >= mb {
		t.Errorf("got %+v, %v, want 4 MB of journals and little else", d, err)
	}
}
