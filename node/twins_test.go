package node

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
	"github.com/nsqmesh/nsqmesh/node/internal/transfer"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// caseBlindDisk finds a file in lower case by any spelling, as on Windows.
type caseBlindDisk struct{ files.OS }

func (d caseBlindDisk) Stat(path string) (files.Entry, error) {
	return d.OS.Stat(filepath.Join(filepath.Dir(path), strings.ToLower(filepath.Base(path))))
}

// exactDisk finds a file only as it is listed, on any system, because it hides the method Stat.
type exactDisk struct{ files.System }

func TestNewNamesThatWouldShareFilesAreRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, n, other := t.Context(), newNodeOn(t, caseBlindDisk{}, 1, t.TempDir(), nil), newNode(t, 2)
		subscribe := func(topic, channel string) error {
			_, err := n.Channel(topic, channel)
			return err
		}
		must(t, errors.Join(subscribe("t", "c"), subscribe("t", "e#ephemeral"), subscribe("e#ephemeral", "c"), other.CreateTopic(ctx, "far")))
		syncRegistries(t, n, other)
		_, publish := n.Topic("T")
		_, replay := n.Replay(ctx, Replay{Topic: "t", Channel: "C"})
		_, move := n.Withdraw(ctx, n.broker.FindTopic("t"), nil, queue.Withdrawal{To: "T"})
		for name, err := range map[string]error{
			"a publish": publish, "a replay": replay, "a move": move,
			"a consumer's topic":              subscribe("T", "d"),
			"a consumer's channel":            subscribe("t", "C"),
			"a channel of an ephemeral topic": subscribe("E#ephemeral", "c"),
			"a created topic":                 n.CreateTopic(ctx, "T"),
			"a created channel":               n.CreateChannel(ctx, "t", "C"),
			"a topic at the lookup port":      n.Lookup().CreateTopic(ctx, "T"),
			"a channel at the lookup port":    n.Lookup().CreateChannel(ctx, "t", "C"),
			"a twin of another node's topic":  n.CreateTopic(ctx, "Far"),
		} {
			if !errors.Is(err, queue.ErrNameConflict) {
				t.Errorf("%s: %v", name, err)
			}
		}
		must(t, errors.Join(subscribe("t", "c"), subscribe("u", "C"), subscribe("t", "E#ephemeral"), subscribe("E#ephemeral", "d")))
		must(t, errors.Join(n.DeleteChannel(ctx, "t", "c"), subscribe("t", "C"), n.DeleteTopic(ctx, "t"), n.CreateTopic(ctx, "T")))
	})
}

func TestOnlyOneOfTwoSimultaneousTwinsIsCreated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		arrived := make(chan struct{}) // holds a publisher between the check of its name and the create
		n := newNodeOn(t, caseBlindDisk{}, 1, t.TempDir(), nil, func(o *Options) { o.Arrived = arrived })
		go n.Topic("t")
		go n.Topic("T")
		synctest.Wait()
		close(arrived)
		synctest.Wait()
		if got := len(n.broker.Topics()); got != 1 {
			t.Errorf("%d topics", got)
		}
	})
}

func TestTwinsFromDiskOrOtherNodesAreUsedWithAWarning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log testkit.Log
		logged := func(o *Options) { o.Log = slog.New(slog.NewTextHandler(&log, nil)) }
		dir := t.TempDir()
		must(t, os.WriteFile(filepath.Join(dir, "nsqd.dat"), []byte(`{"topics":[{"name":"old","channels":[{"name":"c"},{"name":"C"}]}]}`), 0o600))
		n := newNodeOn(t, caseBlindDisk{}, 1, dir, nil, logged)
		linux := newNodeOn(t, exactDisk{files.OS{}}, 2, t.TempDir(), nil, logged)
		for _, at := range []*testNode{linux, n} {
			must(t, errors.Join(at.CreateTopic(t.Context(), "far"), at.CreateTopic(t.Context(), "Far")))
			syncRegistries(t, n, linux)
		}
		must(t, errors.Join(n.CreateChannel(t.Context(), "old", "c"), n.CreateChannel(t.Context(), "old", "C")))
		n.receiveForwarded(transfer.Batch{Topic: "Old", Messages: []message.Message{{Body: "ahead of gossip"}}})
		for _, want := range []string{"channel old/C", "topic Far", "topic Old"} {
			if strings.Count(log.String(), want) != 1 {
				t.Errorf("want one warning of %s:\n%s", want, &log)
			}
		}
		if without := newNodeOn(t, caseBlindDisk{}, 3, t.TempDir(), nil); !n.SharesFiles() || linux.SharesFiles() || without.SharesFiles() {
			t.Error("the wrong nodes report shared files")
		}
	})
}

func TestOnlyATwinWaitsForTheFirstSync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, synced, result := t.TempDir(), make(chan struct{}), make(chan error)
		must(t, os.WriteFile(filepath.Join(dir, "nsqd.dat"), []byte(`{"topics":[{"name":"t"}]}`), 0o600))
		n, other := newNodeOn(t, caseBlindDisk{}, 1, dir, synced), newNode(t, 2)
		_, err := n.Channel("t", "c")
		must(t, errors.Join(err, other.CreateTopic(t.Context(), "T")))
		go func() { result <- n.CreateTopic(t.Context(), "T") }()
		synctest.Wait()
		syncRegistries(t, n, other)
		close(synced)
		must(t, <-result)
	})
}

func TestARestoreMayCreateTwins(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNodeOn(t, caseBlindDisk{}, 1, t.TempDir(), nil)
		_, err := n.ChangePolicy(t.Context(), policy.Change{Verb: policy.Merge, Pattern: "*", Set: policy.Policy{"restoring": "backup"}})
		must(t, err)
		must(t, errors.Join(n.CreateTopic(t.Context(), "t"), n.CreateTopic(t.Context(), "T")))
	})
}

// foldingDisk stores each file under its name in lower case, so that twins really share theirs.
type foldingDisk struct{ files.OS }

func folded(path string) string {
	return filepath.Join(filepath.Dir(path), strings.ToLower(filepath.Base(path)))
}

func (d foldingDisk) Open(path string, flags int) (files.Handle, error) {
	return d.OS.Open(folded(path), flags)
}
func (d foldingDisk) Stat(path string) (files.Entry, error) { return d.OS.Stat(folded(path)) }
func (d foldingDisk) Rename(from, to string) error          { return d.OS.Rename(folded(from), folded(to)) }
func (d foldingDisk) Remove(path string) error              { return d.OS.Remove(folded(path)) }

func TestTwinsInAJournalKeepTheirMessages(t *testing.T) {
	dir, depths := t.TempDir(), map[string]int64{"t": 300, "T": 200} // more than a queue has in memory
	must(t, os.WriteFile(filepath.Join(dir, "nsqd.dat"), []byte(`{"topics":[{"name":"t","channels":[{"name":"c"},{"name":"C"}]},`+
		`{"name":"T","channels":[{"name":"c"},{"name":"C"}]}]}`), 0o600))
	synctest.Test(t, func(t *testing.T) {
		n := newNodeOn(t, foldingDisk{}, 1, dir, nil)
		n.ApplyRegistry()
		for name, depth := range depths {
			for range depth / 100 {
				must(t, n.Publish(n.broker.FindTopic(name), slices.Repeat([]message.Message{{Body: name}}, 100)))
			}
		}
		must(t, n.DeleteChannel(t.Context(), "t", "C"))
	})
	synctest.Test(t, func(t *testing.T) {
		n := newNodeOn(t, foldingDisk{}, 1, dir, nil)
		n.ApplyRegistry()
		synctest.Wait()
		for _, q := range [][2]string{{"t", "c"}, {"T", "c"}, {"T", "C"}} {
			if got := n.broker.FindTopic(q[0]).FindChannel(q[1]).Depth(); got != depths[q[0]] {
				t.Errorf("%v has %d messages", q, got)
			}
		}
	})
}
