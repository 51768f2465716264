package queue

import (
	"context"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/testdisk"
)

func readMetadata(t testing.TB, o *Options) string {
	t.Helper()
	content, err := os.ReadFile(filepath.Join(o.DataPath, "nsqd.dat"))
	if err != nil {
		t.Fatal(err)
	}
	return string(content)
}

func persist(t testing.TB, b *Broker) {
	t.Helper()
	if err := b.Persist(); err != nil {
		t.Fatal(err)
	}
}

func TestMetadataMatchesStockNSQD(t *testing.T) {
	o := testOptions(t)
	o.Version = "1.3.0"
	b := loadBroker(t, o)
	expect := func(want string) {
		t.Helper()
		persist(t, b)
		if got := readMetadata(t, o); got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}
	expect(`{"topics":null,"version":"1.3.0"}`)
	topicOf(t, b, "t")
	topicOf(t, b, "u#ephemeral")
	expect(`{"topics":[{"name":"t","paused":false,"channels":null}],"version":"1.3.0"}`)
	channelOf(t, topicOf(t, b, "t"), "c").Pause(true)
	channelOf(t, topicOf(t, b, "t"), "d#ephemeral")
	channelOf(t, topicOf(t, b, "u#ephemeral"), "e")
	topicOf(t, b, "a").Pause(true)
	expect(`{"topics":[{"name":"a","paused":true,"channels":null},` +
		`{"name":"t","paused":false,"channels":[{"name":"c","paused":true}]}],"version":"1.3.0"}`)
	if err := b.DeleteTopic("a"); err != nil {
		t.Fatal(err)
	}
	if err := b.FindTopic("t").DeleteChannel("c"); err != nil {
		t.Fatal(err)
	}
	expect(`{"topics":[{"name":"t","paused":false,"channels":null}],"version":"1.3.0"}`)
	if tmp := filesLike(t, o, "*.tmp"); tmp != nil {
		t.Errorf("left over: %v", tmp)
	}
}

func TestLoadSkipsInvalidNames(t *testing.T) {
	o := testOptions(t)
	nsqdDat(`{"extra":1,"version":7.5,"topics":[{"name":"bad name","channels":[]},{"name":"t","unknown":null,` +
		`"channels":[{"name":"c"},{"name":"bad/name","paused":true}]},{"name":"u","paused":true}]}`)(o)
	b := loadBroker(t, o)
	if s := b.Stats("", ""); len(s) != 2 || s[0].Name != "t" || len(s[0].Channels) != 1 || !s[1].Paused {
		t.Errorf("got %+v", s)
	}
}

func TestRunWritesMetadataAfterChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := testOptions(t)
		b := loadBroker(t, o)
		go b.Run(t.Context())
		channelOf(t, topicOf(t, b, "t"), "c")
		time.Sleep(time.Second)
		if got, want := readMetadata(t, o), `{"topics":[{"name":"t","paused":false,"channels":[{"name":"c","paused":false}]}],"version":""}`; got != want {
			t.Errorf("got %s", got)
		}
	})
}

// countSyncs counts the syncs of files and directories from now on.
func (s *scene) countSyncs() *atomic.Int64 {
	synctest.Wait()
	var n atomic.Int64
	s.disk.Before(func(op testdisk.Op, _ string) error {
		if op == testdisk.Sync {
			n.Add(1)
		}
		return nil
	})
	return &n
}

func TestTopicForOneJobCostsOneSyncForEachAnswer(t *testing.T) {
	inScene(t, "durability=fsync", func(t *testing.T, s *scene) {
		go s.Run(t.Context())
		job := func() {
			s.topic()
			synctest.Wait()
			s.fill("job")
			synctest.Wait()
			succeed(t, s.DeleteTopic("t"))
			synctest.Wait()
		}
		job() // creates the journal
		syncs := s.countSyncs()
		for range 10 {
			job()
		}
		if n := syncs.Load(); n != 30 {
			t.Errorf("ten topics have taken %d syncs, want one each for the channel, the publish and the delete", n)
		}
	})
}

func TestMetadataLagsOnlyBehindAJournalThatSyncs(t *testing.T) {
	const listed, empty = `"name":"c"`, `"topics":null`
	for name, test := range map[string]struct {
		settings string
		then     func(*scene)
		want     string
	}{
		"in the journal":    {"durability=fsync", func(*scene) {}, empty},
		"after the delay":   {"durability=fsync", func(*scene) { time.Sleep(metadataDelay) }, listed},
		"in memory":         {"durability=memory", func(*scene) {}, listed},
		"without syncs":     {"durability=disk", func(*scene) {}, listed},
		"with a new policy": {"durability=fsync", (*scene).PoliciesChanged, listed},
		"born paused": {"durability=fsync", func(s *scene) {
			s.options.Paused = func(_, channel string) bool { return channel != "" }
			s.options.Creating = func(_, _ string) error { // lets a write come before the channel
				synctest.Wait()
				return nil
			}
			channelOf(s.t, s.topic(), "d")
		}, `"name":"d","paused":true`},
		"deleted once it is listed": {"durability=fsync", func(s *scene) {
			persist(s.t, s.Broker)
			succeed(s.t, s.DeleteTopic("t"))
		}, empty},
	} {
		t.Run(name, func(t *testing.T) {
			inScene(t, test.settings, func(t *testing.T, s *scene) {
				go s.Run(t.Context())
				synctest.Wait()
				s.channel()
				test.then(s)
				synctest.Wait()
				if got := readMetadata(t, &s.options); !strings.Contains(got, test.want) {
					t.Errorf("nsqd.dat is %s, want %s in it", got, test.want)
				}
				existed := s.FindTopic("t") != nil
				s.kill()
				if topic := s.FindTopic("t"); (topic != nil) != existed || (existed && topic.FindChannel("c") == nil) {
					t.Errorf("after a crash there is %+v", s.Stats("", ""))
				}
			})
		})
	}
}

func TestRunRetriesFailedMetadataWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		failures := 0
		m := newMetadata(nil, filepath.Join(dir, "later"), "", func() []metaTopic { return nil })
		go m.run(t.Context(), func(error) { failures++ })
		m.changed()
		time.Sleep(5*retryMetadata + retryMetadata/2)
		synctest.Wait()
		if failures < 4 || failures > 7 {
			t.Errorf("%d failures", failures)
		}
		if err := os.Mkdir(filepath.Join(dir, "later"), 0o700); err != nil {
			t.Fatal(err)
		}
		before := failures
		time.Sleep(2 * retryMetadata)
		synctest.Wait()
		if _, err := os.Stat(m.file.Path); err != nil || failures > before {
			t.Errorf("not written: %v, %d more failures", err, failures-before)
		}
	})
}

// TestPersistSharesWrites: any number of callers during a write are satisfied by the next one, and none by a write that began
// before its change.
func TestPersistSharesWrites(t *testing.T) {
	began, goOn := make(chan int), make(chan bool)
	writes := 0
	m := newMetadata(nil, t.TempDir(), "", func() []metaTopic {
		writes++
		began <- writes
		<-goOn
		return nil
	})
	var callers sync.WaitGroup
	call := func() {
		m.changed()
		callers.Go(func() {
			if err := m.persist(); err != nil {
				t.Error(err)
			}
		})
	}
	call()
	<-began
	for range 50 {
		call()
	}
	goOn <- true
	<-began
	goOn <- true
	callers.Wait()
	if writes != 2 {
		t.Errorf("%d writes, want 2", writes)
	}
}

// TestNothingIsWrittenAfterClose: a broker that is closing has no topics left, and nsqd.dat must not say so.
func TestNothingIsWrittenAfterClose(t *testing.T) {
	o := testOptions(t)
	b := New(*o)
	if err := b.Load(); err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	var run sync.WaitGroup
	run.Go(func() { b.Run(ctx) })
	topicOf(t, b, "t")
	channelOf(t, topicOf(t, b, "e#ephemeral"), "c")
	if err := b.Close(); err != nil {
		t.Fatal(err)
	}
	b.metadata.changed()
	persist(t, b)
	stop()
	run.Wait()
	if got := readMetadata(t, o); got != `{"topics":[{"name":"t","paused":false,"channels":null}],"version":""}` {
		t.Errorf("got %s", got)
	}
}

// TestPublishingDoesNotWaitForMetadata: while nsqd.dat is being written, topics are made and published to.
func TestPublishingDoesNotWaitForMetadata(t *testing.T) {
	b := loadBroker(t, testOptions(t))
	b.metadata.writing.Lock() // as a writer in its fsync
	topic := topicOf(t, b, "t")
	c := channelOf(t, topic, "c")
	publish(t, topic, "x")
	topic.Pause(true)
	if c.stats().Depth != 1 {
		t.Error("not published")
	}
	b.metadata.writing.Unlock()
}

func FuzzMetadata(f *testing.F) {
	f.Add([]byte(`{"topics":[{"name":"t","paused":true,"channels":[{"name":"c","paused":false}]}],"version":"1.3.0"}`))
	f.Add([]byte(`{"topics":null}`))
	f.Add([]byte(`null`))
	f.Fuzz(func(t *testing.T, content []byte) {
		file := newMetadata(nil, "", "", nil).file
		saved, err := file.Decode(content)
		if err != nil {
			return
		}
		again, err := file.Encode(saved.Value)
		if err != nil {
			t.Fatal(err)
		}
		if same, err := file.Decode(again); err != nil || len(same.Value.Topics) != len(saved.Value.Topics) {
			t.Errorf("%s became %s: %v", content, again, err)
		}
	})
}

func TestDiskQueuesNameTheirTopicsAndChannels(t *testing.T) {
	m := newMetadata(nil, t.TempDir(), "", nil)
	for _, queue := range []string{"a", "b;c", "b;c+flight", "b;d+flight"} {
		if err := m.file.Disk.Overwrite(filepath.Join(filepath.Dir(m.file.Path), queue+".diskqueue.meta.dat"), nil); err != nil {
			t.Fatal(err)
		}
	}
	want := []metaTopic{{Name: "a"}, {Name: "b", Channels: []metaChannel{{Name: "c"}, {Name: "d"}}}}
	if got, err := m.fromDiskQueues(); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %v and %v, want %v", got, err, want)
	}
}
