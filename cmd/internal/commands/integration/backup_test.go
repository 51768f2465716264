package integration

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/cmd/server"
	"github.com/nsqmesh/nsqmesh/cmd/server/servertest"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
	"github.com/nsqmesh/nsqmesh/node/backup"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// consume answers the messages of a channel until the test ends.
func (m *mesh) consume(node int, topic, channel string, answer func(*nsq.Message)) {
	config := nsq.NewConfig()
	config.MaxInFlight = 100
	config.Logger = nil
	c, _ := nsq.NewConsumer(topic, channel, config)
	c.AddHandler(nsq.HandlerFunc(func(message *nsq.Message) error { answer(message); return nil }))
	if err := c.ConnectToNSQD(m.nodes[node].TCP); err != nil {
		m.t.Fatal(err)
	}
	m.t.Cleanup(c.Stop)
}

// expect consumes a channel, which must deliver these bodies first.
func (m *mesh) expect(topic, channel string, want ...string) {
	m.t.Helper()
	bodies := make(chan string, 100)
	m.consume(0, topic, channel, func(message *nsq.Message) { bodies <- string(message.Body) })
	for i := range want {
		select {
		case body := <-bodies:
			if body != want[i] {
				m.t.Errorf("got %s, want %s", body, want[i])
			}
		case <-time.After(time.Minute):
			m.t.Fatalf("got only %d messages", i)
		}
	}
}

// awaitPlaces returns a backup once it has these messages.
func (m *mesh) awaitPlaces(want string) (file []byte) {
	m.t.Helper()
	testkit.Retry(m.t, func() error {
		if file = m.take(); bodiesByDestination(m.t, file) != want {
			return fmt.Errorf("got  %s\nwant %s", bodiesByDestination(m.t, file), want)
		}
		return nil
	})
	return file
}

func TestRestoredMeshEqualsTheOriginal(t *testing.T) {
	t.Parallel()
	m := startMesh(t, 2)
	m.create("orders", `{"durability":"fsync","retain":"1h","max-attempts":2,"dead-letter-topic":"dead"}`, "audit", "billing")
	m.create("held", `{"durability":"disk"}`, "c")
	m.create("clicks", `{"durability":"memory","max-depth":100}`, "c", "gone%23ephemeral")
	m.post(0, "/channel/pause?topic=orders&channel=audit", "")
	m.post(0, "/mpub?topic=orders", "done\nfailing\nretried")
	m.post(1, "/pub?topic=orders&defer=3600000", "deferred")
	m.post(1, "/pub?topic=held", "released")
	m.post(1, "/topic/pause?topic=held", "")
	m.post(1, "/pub?topic=held", "held")
	m.post(1, "/mpub?topic=clicks", "a\nb")
	m.consume(0, "orders", "billing", func(message *nsq.Message) {
		if delay, again := map[string]time.Duration{"failing": 0, "retried": time.Hour}[string(message.Body)]; again {
			message.RequeueWithoutBackoff(delay)
		}
	})
	var file []byte
	var want []copyOf
	var catalog backup.Catalog
	testkit.Retry(m.t, func() error {
		file = m.awaitPlaces("dead failing; held held; held:c released; orders#history deferred done failing retried; " +
			"orders:audit deferred done failing retried; orders:billing deferred retried")
		want, catalog = contents(t, file)
		letter, deferred, retried := want[0], want[len(want)-2], want[len(want)-1]
		if letter.Channel != "billing" || letter.Letter.Attempts != 2 || deferred.Due == 0 || retried.Due == 0 || retried.Progress.Attempts != 1 {
			return fmt.Errorf("got %+v, %+v and %+v", letter, deferred, retried)
		}
		return nil
	})
	const topics = "[{clicks false [{c false}] 2} {dead false [] 0} {held true [{c false}] 0} {orders false [{audit true} {billing false}] 0}]"
	if got := fmt.Sprint(catalog.Topics); got != topics {
		t.Errorf("got topics %s", got)
	}
	catalog.Topics[0].InMemory = 0

	for _, size := range []int{1, 3} {
		restored := startMesh(t, size)
		if done, err := restored.restore(t.Context(), file, false); err != nil || len(done.Notes) > 0 || done.MaybeTwice > 0 {
			t.Fatalf("got %+v, %v", done, err)
		}
		restored.nodes[0].Restart()
		got, gotCatalog := contents(t, restored.take())
		sameTime := func(a, b copyOf) bool { // a channel converts due times to its monotonic clock and back
			near := time.Duration(a.Due-b.Due).Abs() < time.Minute
			a.Due = b.Due
			return near && a == b
		}
		if !slices.EqualFunc(got, want, sameTime) || !reflect.DeepEqual(gotCatalog.Topics, catalog.Topics) || !reflect.DeepEqual(gotCatalog.Policies, catalog.Policies) {
			t.Errorf("on %d nodes:\ngot  %+v\n%+v\nwant %+v\n%+v", size, got, gotCatalog, want, catalog)
		}
		if _, err := restored.restore(t.Context(), file, true); !errors.Is(err, backup.ErrNotEmpty) {
			t.Errorf("a second restore: %v", err)
		}
	}
}

func TestHistoryOfSeveralNodesIsRestoredInOrder(t *testing.T) {
	t.Parallel()
	m := startMesh(t, 2)
	m.create("orders", `{"retain":"1h","max-depth":4,"when-full":"drop-oldest"}`, "c")
	for i := range 6 {
		m.post(i%2, "/pub?topic=orders", fmt.Sprint(i))
	}
	one := startMesh(t, 1)
	done, err := one.restore(t.Context(), m.take(), false)
	if err != nil || len(done.Notes) != 1 || !strings.Contains(done.Notes[0], "when-full=refuse") {
		t.Fatalf("got %+v, %v; want a note that max-depth drops nothing", done, err)
	}
	one.expect("orders", "c", "0", "1", "2", "3", "4", "5")
}

func TestTopicWithKeysIsRestoredInItsNewHome(t *testing.T) {
	t.Parallel()
	m := startMesh(t, 2)
	m.create("orders", `{"key":"bytes:0-1","dedupe":"body","max-attempts":9}`, "c")
	m.post(0, "/pub?topic=orders", "a1")
	m.post(1, "/pub?topic=orders", "a2")
	restored := startMesh(t, 3)
	if done, err := restored.restore(t.Context(), m.take(), false); err != nil || len(done.Notes) > 0 || done.MaybeTwice > 0 {
		t.Fatalf("got %+v, %v", done, err)
	}
	for i := range restored.nodes {
		restored.post(i, "/mpub?topic=orders", "a2\na3") // of which only a3 is new, once
	}
	restored.expect("orders", "c", "a1", "a2", "a3")
	restored.awaitPlaces("orders#history a1 a2 a3")
}

// The messages leave their node just before it is read, for one that has been read already.
func TestBackupFollowsADrain(t *testing.T) {
	t.Parallel()
	m := startMesh(t, 2)
	m.create("orders", `{"durability":"fsync"}`, "c")
	m.post(0, "/pub?topic=orders", "a")
	m.post(1, "/pub?topic=orders", "b")
	requests := 0
	m.before = func(address string, _ url.Values) {
		if requests++; requests == 2 {
			m.post(slices.IndexFunc(m.nodes, func(n *servertest.Node) bool { return n.HTTP == address }), "/drain?wait=0s&stay=true", "")
			testkit.Retry(m.t, func() error {
				var drain api.Drain
				if err := m.Client.Get(t.Context(), address, "/drain", nil, &drain); err != nil || drain.State != "drained" {
					return fmt.Errorf("the drain is %+v: %w", drain, err)
				}
				return nil
			})
		}
	}
	file := m.take()
	if got := bodiesByDestination(t, file); got != "orders:c a b" {
		t.Errorf("got %s", got)
	}
}

func TestBackupOutlivesATakeover(t *testing.T) {
	if testing.Short() {
		t.Skip("waits for several elections")
	}
	t.Parallel()
	m := startMesh(t, 3)
	m.create("orders", `{"replicas":3}`, "c")
	for i := range m.nodes {
		m.post(i, "/pub?topic=orders", fmt.Sprint(i))
	}
	m.before = func(address string, _ url.Values) {
		m.before = nil
		m.nodes[slices.IndexFunc(m.nodes, func(n *servertest.Node) bool { return n.HTTP == address })].Stop()
	}
	file := m.take()
	all, _ := contents(t, file)
	if all = slices.CompactFunc(all, func(a, b copyOf) bool { return a.body == b.body }); len(all) != 3 { // a publish may have been repeated
		t.Errorf("got %s", bodiesByDestination(t, file))
	}
	restored := startMesh(t, 3)
	if _, err := restored.restore(t.Context(), file, false); err != nil {
		t.Fatal(err)
	}
	restored.nodes[2].Stop()
	if got := bodiesByDestination(t, restored.take()); got != bodiesByDestination(t, file) {
		t.Errorf("two of three restored nodes have %s, want %s", got, bodiesByDestination(t, file))
	}
}

func TestBackupFailsWithoutANodeThatAloneHasMessages(t *testing.T) {
	t.Parallel()
	m := startMesh(t, 2)
	m.create("orders", `{"durability":"fsync"}`, "c")
	m.post(0, "/pub?topic=orders", "a")
	m.post(1, "/pub?topic=orders", "b")
	awaitView := func(has func(backup.Member) bool) {
		testkit.Retry(m.t, func() error {
			var state backup.State
			if err := m.Get(t.Context(), m.nodes[0].HTTP, "/backup", nil, &state); err != nil || !slices.ContainsFunc(state.Members, has) {
				return fmt.Errorf("the members are %+v: %w", state.Members, err)
			}
			return nil
		})
	}
	awaitView(func(member backup.Member) bool { return member.HTTP == m.nodes[1].HTTP && member.Local })
	m.nodes[1].Stop()
	awaitView(func(member backup.Member) bool { return !member.Alive })
	m.post(0, "/policy/set?pattern=orders", `{"durability":"memory"}`) // so that only the node's own word tells what it has

	var file bytes.Buffer
	if _, err := backup.Take(t.Context(), m.waiting(0), &file, false); !errors.Is(err, backup.ErrIncomplete) || !strings.Contains(err.Error(), "is down") {
		t.Errorf("got %v", err)
	}
	if got := bodiesByDestination(t, file.Bytes()); got != "orders:c a" {
		t.Errorf("the failed backup has %q", got)
	}
	if s, err := backup.Verify(&file); err != nil || len(s.Gaps) != 1 || !s.Failed {
		t.Errorf("the failed backup does not say so: %+v, %v", s, err)
	}
	if s, err := backup.Take(t.Context(), m.waiting(0), &file, true); err != nil || len(s.Gaps) != 1 || bodiesByDestination(t, file.Bytes()) != "orders:c a" {
		t.Fatalf("a partial backup: %+v, %v", s, err)
	}
	if _, err := m.restore(t.Context(), file.Bytes(), false); err == nil || !strings.Contains(err.Error(), "is down") {
		t.Errorf("a restore without that node: %v", err)
	}
}

func TestBackupFailsIfMessagesCannotBeRead(t *testing.T) {
	t.Parallel()
	m := startMesh(t, 1)
	for _, topic := range []string{"busy", "orders"} {
		m.create(topic, `{"durability":"disk"}`, "c")
		m.post(0, "/pub?topic="+topic, "a")
	}
	for cause, spoil := range map[string]func(*string) error{
		"are damaged": func(page *string) error {
			*page = string((&backup.Page{Next: 1000, Lost: 1, Batch: backup.Batch{Topic: "busy"}}).Encode())
			return nil
		},
		"cannot read topic orders": func(page *string) error {
			if !strings.Contains(*page, "orders") {
				return nil
			}
			m.post(0, "/pub?topic=busy", "so that each round finds something new")
			return errors.New("input/output error")
		},
	} {
		m.spoil = spoil
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		if _, err := backup.Take(ctx, m.waiting(100*time.Millisecond), io.Discard, false); !errors.Is(err, backup.ErrIncomplete) || !strings.Contains(err.Error(), cause) {
			t.Errorf("got %v, want that messages %s", err, cause)
		}
		cancel()
	}
}

func TestInterruptedRestoreStartsOver(t *testing.T) {
	t.Parallel()
	m := startMesh(t, 1)
	for _, topic := range []string{"a", "b"} {
		m.create(topic, `{"durability":"fsync"}`, "c")
		m.post(0, "/mpub?topic="+topic, "1\n2345")
	}
	file := m.take()
	small := startMesh(t, 1, func(o *server.Options) { o.MaxMsgSize = 3 })
	if _, err := small.restore(t.Context(), file, false); err == nil || errors.Is(err, backup.ErrUnfinished) || !strings.Contains(err.Error(), "--max-msg-size") {
		t.Errorf("a node for smaller messages: %v", err)
	}

	restored, requests := startMesh(t, 2), 0
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	restored.before = func(string, url.Values) {
		if requests++; requests == 2 {
			interrupt()
		}
	}
	if _, err := restored.restore(ctx, file, false); !errors.Is(err, backup.ErrUnfinished) {
		t.Fatalf("the interrupted restore: %v", err)
	}
	if _, err := restored.restore(t.Context(), m.take(), true); !errors.Is(err, backup.ErrNotEmpty) {
		t.Errorf("a restore of another backup: %v", err)
	}
	if _, err := backup.Take(t.Context(), restored.waiting(0), io.Discard, false); !errors.Is(err, backup.ErrIncomplete) {
		t.Errorf("a backup of the half restored mesh: %v", err)
	}
	if _, err := restored.restore(t.Context(), file, true); err != nil {
		t.Fatal(err)
	}
	if got := bodiesByDestination(t, restored.take()); got != "a:c 1 2345; b:c 1 2345" {
		t.Errorf("got %s", got)
	}
}

// A consumer overtakes the backup between two pages. A restart then takes the hold away.
func TestBackupIsOfOneMoment(t *testing.T) {
	t.Parallel()
	for restart, want := range map[bool]string{false: "abcde", true: "e"} {
		m := startMesh(t, 1)
		m.create("orders", `{"key":"topic"}`, "c")
		for _, letter := range "abcde" {
			m.post(0, "/pub?topic=orders", strings.Repeat(string(letter), 600_000))
		}
		m.before = func(_ string, query url.Values) {
			if query.Get("first") == "1" {
				return
			}
			m.before = nil
			m.consume(0, "orders", "c", func(message *nsq.Message) {
				if message.Body[0] == 'e' {
					message.RequeueWithoutBackoff(time.Hour)
				}
			})
			testkit.Retry(m.t, func() error {
				if c := m.stats(0, "orders").Channels[0]; c.Deferred != 1 {
					return fmt.Errorf("the channel has %+v", c)
				}
				return nil
			})
			if restart {
				m.nodes[0].Restart()
			}
		}
		restored := startMesh(t, 1)
		done, err := restored.restore(t.Context(), m.take(), false)
		all, _ := contents(t, restored.take())
		got := ""
		for _, c := range all {
			got += c.body[:1]
		}
		if err != nil || got != want || done.Messages != int64(len(want)) {
			t.Errorf("restart %v: got %q, want %q: %+v, %v", restart, got, want, done, err)
		}
	}
}

func TestRestoreDropsNothingUnderAnyPolicy(t *testing.T) {
	t.Parallel()
	m := startMesh(t, 2)
	m.post(0, "/policy/set?pattern=*", `{"durability":"disk","max-depth":2}`)
	topics := map[string]string{"split": `{"when-full":"drop-oldest"}`, "file": `{"relay":true}`, "lifted": `{"max-depth":0}`, "strict": `{"relay":true}`}
	for topic, settings := range topics {
		m.create(topic, settings, "c")
		m.post(0, "/mpub?topic="+topic, "1\n2")
		m.post(1, "/mpub?topic="+topic, "3\n4")
	}
	one := startMesh(t, 1, func(o *server.Options) {
		full := policy.Policy{"max-depth": "2", "when-full": "drop-oldest"}
		o.Policies = []policy.Rule{
			{Pattern: "file", Policy: full, Source: policy.File},
			{Pattern: "lif*", Policy: full, Source: policy.File},
			{Pattern: "str*:c", Policy: policy.Policy{"message-ttl": "1ns", "filter": "body=1"}, Source: policy.File},
		}
	})
	done, err := one.restore(t.Context(), m.take(), false)
	if err != nil || len(done.Notes) != 5 {
		t.Fatalf("got %+v, %v; want notes for split, file and three for strict", done, err)
	}
	if _, catalog := contents(t, one.take()); policy.NewRules(catalog.Policies).Of("lif*") != nil {
		t.Errorf("a limit that does no harm stays off: %v", catalog.Policies)
	}
	for topic := range topics {
		_ = one.Post(t.Context(), one.nodes[0].HTTP, "/pub", url.Values{"topic": {topic}}, []byte("5"), nil) // which a full queue refuses
		one.expect(topic, "c", "1", "2", "3", "4")
	}
}

func TestOnlyAsGoodABackupReplacesAnother(t *testing.T) {
	t.Parallel()
	m, other := startMesh(t, 1), startMesh(t, 1)
	empty := other.take()
	m.create("orders", `{"durability":"disk"}`)
	other.create("orders", `{"durability":"disk"}`)
	own, foreign := m.take(), other.take()
	taken, err := backup.Take(t.Context(), m.waiting(time.Minute), io.Discard, false)
	if err != nil {
		t.Fatal(err)
	}
	for i, file := range [][]byte{own, empty, foreign[:len(foreign)-1], []byte("text"), nil} {
		if err := taken.MayReplace(bytes.NewReader(file)); err != nil {
			t.Errorf("file %d: %v", i, err)
		}
	}
	if taken.MayReplace(bytes.NewReader(foreign)) == nil {
		t.Error("it replaces the backup of another mesh")
	}
	taken.Gaps = []string{"a node is down"}
	if taken.MayReplace(bytes.NewReader(own)) == nil {
		t.Error("a partial backup replaces a complete one")
	}
}

func TestNodeThatNeverReachedItsSeedsIsNoMesh(t *testing.T) {
	t.Parallel()
	seed := startMesh(t, 1, func(o *server.Options) { o.GossipSeeds = []string{o.GossipAddress} })
	file := seed.take() // being its own only seed is no obstacle
	seed.nodes[0].Stop()
	m := startMesh(t, 1, func(o *server.Options) { o.GossipSeeds = []string{seed.nodes[0].Gossip} })
	if _, err := backup.Take(t.Context(), m.waiting(0), io.Discard, false); err == nil || !strings.Contains(err.Error(), "never reached its seeds") {
		t.Errorf("got %v", err)
	}
	if done, err := m.restore(t.Context(), file, false); err != nil || !strings.Contains(fmt.Sprint(done.Notes), "never reached its seeds") {
		t.Errorf("a restore, after which the seeds may be gone for good: %+v, %v", done, err)
	}
}
