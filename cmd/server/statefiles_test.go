package server

import (
	"bytes"
	"context"
	"io/fs"
	"log/slog"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/locked"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
	"github.com/nsqmesh/nsqmesh/node/access"
)

// reaction is what a start does about a damaged file.
type reaction int

const (
	refuses reaction = iota // it fails, names the file and leaves it as it is
	reports                 // it logs the file's name, and goes on
	goesOn                  // the file has no checksum, or a start does not need it
)

// smallFiles lists the small files of a data directory. After a start the node must have its id, its policies and its
// messages, whichever one is damaged or missing.
var smallFiles = []struct {
	pattern string
	want    reaction
	except  string // a kind of damage that cannot be noticed, and has a cost
}{
	{pattern: "nsqd.dat", want: refuses, except: "missing"},
	{pattern: "nsqmesh.id", want: reports, except: "missing"},
	{pattern: "nsqmesh.registry", want: reports},
	{pattern: "nsqmesh.registry.log", want: reports},
	{pattern: "nsqmesh.policies", want: goesOn},
	{pattern: "nsqmesh.mesh", want: reports},
	{pattern: "nsqmesh.members", want: goesOn},
	{pattern: "nsqmesh.mesh-users", want: reports},
	{pattern: "nsqmesh.logouts", want: reports},
	{pattern: "nsqmesh.last-backup", want: reports},
	{pattern: "nsqmesh.interruptions", want: reports},
	{pattern: "nsqmesh.clock", want: reports},
	{pattern: "nsqmesh.catalog", want: reports},
	{pattern: "nsqmesh.history", want: reports},
	{pattern: "nsqmesh.traces", want: reports},
	{pattern: "nsqmesh.audit", want: goesOn},
	{pattern: "nsqmesh.events", want: goesOn},
	{pattern: "nsqmesh.events-of-others", want: goesOn},
	{pattern: "nsqmesh.letters", want: goesOn},
	{pattern: "nsqmesh.letters.others", want: goesOn},
	{pattern: "raft/server-id", want: goesOn},
	{pattern: "raft/promise", want: goesOn},
	{pattern: "journal/replicas/*/group", want: reports},
	{pattern: "journal/replicas/*/group.copy", want: reports},
}

// otherFiles matches the files that no start reads, and those of the lease, a hand-back and the storage engines, which have their own
// tests.
var otherFiles = regexp.MustCompile(`^nsqmesh\.(addr|probe|sync-probe|space-probe|discarded|lock|owner|hand-back|handing-back)$|\.(diskqueue\.\w+|due)\.dat$|` +
	`^raft/(raft\.db|snapshots/)|^journal/.*/(log/|snapshots/|data/|spare$)`)

var damages = []struct {
	name   string
	change func([]byte) []byte // nil removes the file
}{
	{"cut", func(b []byte) []byte { return b[:10] }},
	{"zeroed", func(b []byte) []byte { return make([]byte, len(b)) }},
	{"empty", func([]byte) []byte { return nil }},
	{"one bit", func(b []byte) []byte {
		b[10] ^= 2 // in most files the format, which becomes a higher one
		return b
	}},
	{"missing", nil},
}

func TestStartWithADamagedSmallFile(t *testing.T) {
	intact, id := fillDataDirectory(t)
	wantAllFilesListed(t, intact.DataPath)
	for i, file := range smallFiles {
		for k, damage := range damages {
			if damage.name == file.except || (testing.Short() && k != i%(len(damages)-1)) {
				continue
			}
			t.Run(path.Base(file.pattern)+" "+damage.name, func(t *testing.T) {
				t.Parallel()
				opts, log := loopback(t), new(locked.Buffer)
				opts.AuthFile, opts.GossipKeyFile, opts.RaftExpect = intact.AuthFile, intact.GossipKeyFile, intact.RaftExpect
				opts.Log = slog.New(slog.NewTextHandler(log, nil))
				noError(t, os.CopyFS(opts.DataPath, os.DirFS(intact.DataPath)))
				name, damaged := damageFile(t, opts.DataPath, file.pattern, damage.change)
				s, err := tryStart(t, opts)
				if file.want == refuses {
					left, _ := os.ReadFile(name)
					if err == nil || !strings.Contains(err.Error(), name) || !bytes.Equal(left, damaged) {
						t.Errorf("got %v, and the file has %q", err, left)
					}
					return
				}
				noError(t, err)
				if file.want == reports && damage.change != nil {
					named := regexp.MustCompile(`level=(WARN|ERROR).*` + regexp.QuoteMeta(filepath.Base(name)) + `[:\s]`)
					testkit.Wait(t, "the file's name in the log", func() bool { return named.MatchString(log.String()) })
				}
				n := testNode{Server: s}
				memory, durable := n.depth("memory", "c"), n.depth("durable", "c")
				if s.id != id || len(s.registry.Policies.All()) != 2 || memory != 1 || durable != 1 {
					t.Errorf("got the id %s for %s, the policies %v and the depths %d and %d\n%s",
						s.id, id, s.registry.Policies.All(), memory, durable, log)
				}
			})
		}
	}
}

// fillDataDirectory returns the options and the id of a stopped node that has all small files.
func fillDataDirectory(t *testing.T) (Options, string) {
	m := newKeyedMesh(t)
	var opts Options
	n := startNode(t, func(o *Options) {
		o.AuthFile, o.GossipKeyFile, o.RaftExpect = filepath.Join(m.dir, "users"), filepath.Join(m.dir, "keys"), 1
		opts = *o
	})
	other, third := m.start("other", n.Addresses().Gossip), m.start("third", n.Addresses().Gossip)
	m.change(other, "create", "anna")
	noError(t, access.AddUser(opts.AuthFile, "bob", access.Viewer, ""))
	n.users.Reload()
	n.node.Users.LogOut(t.Context(), n.users.ByName("bob").Session(time.Now().Add(time.Hour)))
	at := n.Addresses().HTTP
	mustPost(t, m.admin, at+"/policy/set?pattern=durable", `{"durability":"fsync","message-ttl":"1h"}`)
	mustPost(t, m.admin, at+"/policy/set?pattern=replicated", `{"replicas":3}`)
	for _, topic := range []string{"memory", "durable"} {
		for _, route := range []string{"/topic/create", "/channel/create", "/pub"} {
			mustPost(t, m.admin, at+route+"?channel=c&topic="+topic, "x")
		}
	}
	job := receiveOne(t, m.admin, at+"/receive?topic=memory&channel=c")
	mustPost(t, m.admin, at+"/fail?body=trace&delay=0s&receipt="+job.Receipt, "a trace")
	mustPost(t, m.admin, at+"/pub?topic=interrupted", "x")
	job = receiveOne(t, m.admin, at+"/receive?topic=interrupted&channel=c")
	mustPost(t, m.admin, at+"/channel/waiting/drop?topic=interrupted&channel=c&interrupt=true&id="+job.ID, "")
	noError(t, n.node.LastBackup.Record(time.Minute))
	for _, pattern := range []string{
		meshFile, membersFile, catalogCache, "nsqmesh.events", "nsqmesh.events-of-others", "journal/replicas/*/group.copy",
	} {
		testkit.Wait(t, pattern, func() bool {
			found, _ := fs.Glob(os.DirFS(opts.DataPath), pattern)
			return len(found) > 0
		})
	}
	noError(t, n.registry.Persist())
	letter := []byte("0000000000000001 memory c 3 1 2 1\n")
	added := map[string][]byte{"nsqmesh.letters": letter, "nsqmesh.letters.others": letter}
	for _, name := range []string{"nsqmesh.registry", "nsqmesh.registry.log"} { // as after a crash: a stop merges them
		added[name], _ = os.ReadFile(n.file(name))
	}
	added["nsqmesh.audit"], _ = os.ReadFile(n.file("nsqmesh.events"))
	third.stop()
	other.stop()
	n.stop()
	for name, content := range added {
		noError(t, os.WriteFile(n.file(name), content, 0o600))
	}
	return opts, n.id
}

// wantAllFilesListed fails for an unknown file in a data directory, or in the source.
func wantAllFilesListed(t *testing.T, dir string) {
	names := filesBelow(t, dir)
	literal := regexp.MustCompile(`"(nsqmesh\.[a-z.-]+)"`)
	for _, top := range []string{".", "../../node", "../../gossip", "../../raftstore", "../../admin"} {
		for _, name := range filesBelow(t, top) {
			if path.Ext(name) == ".go" && !strings.HasSuffix(name, "_test.go") {
				source, _ := os.ReadFile(filepath.Join(top, name))
				for _, found := range literal.FindAllSubmatch(source, -1) {
					names = append(names, string(found[1]))
				}
			}
		}
	}
	for _, file := range smallFiles {
		names = slices.DeleteFunc(names, func(name string) bool {
			listed, _ := path.Match(file.pattern, name)
			return listed
		})
	}
	if names = slices.DeleteFunc(names, otherFiles.MatchString); len(names) > 0 {
		t.Errorf("smallFiles lacks %q", names)
	}
}

func filesBelow(t *testing.T, dir string) (names []string) {
	noError(t, fs.WalkDir(os.DirFS(dir), ".", func(name string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			names = append(names, name)
		}
		return err
	}))
	return names
}

// damageFile changes the first file that matches a pattern, and returns its path and its new content.
func damageFile(t *testing.T, dir, pattern string, change func([]byte) []byte) (name string, content []byte) {
	found, _ := fs.Glob(os.DirFS(dir), pattern)
	if len(found) == 0 {
		t.Fatal("fillDataDirectory leaves no such file")
	}
	name = filepath.Join(dir, found[0])
	content, err := os.ReadFile(name)
	noError(t, err)
	noError(t, os.Remove(name))
	if change != nil {
		content = change(content)
		noError(t, os.WriteFile(name, content, 0o600))
	}
	return name, content
}

// tryStart is startNode for a start that may fail.
func tryStart(t *testing.T, opts Options) (*Server, error) {
	s := New(opts)
	s.seedTimeout = time.Millisecond // the other members stay away
	running, ended := context.WithCancelCause(context.Background())
	go func() { ended(s.Run(t.Context())) }()
	t.Cleanup(func() { <-running.Done() })
	select {
	case <-s.Ready():
		return s, nil
	case <-running.Done():
		return nil, context.Cause(running)
	}
}
