package integration

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/cmd/server"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
	"github.com/nsqmesh/nsqmesh/node/backup"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// meddler is a client that interferes with a restore.
type meddler struct {
	*mesh
	recipient string // the address that gets all messages
	state     func(*backup.State)
	posted    func(path string, content []byte) error // is called after each success, and may lose the answer
}

func (m meddler) Get(ctx context.Context, address, path string, query url.Values, into any) error {
	err := m.mesh.Get(ctx, address, path, query, into)
	if state, ok := into.(*backup.State); ok && err == nil && m.state != nil {
		m.state(state)
	}
	return err
}

func (m meddler) Post(ctx context.Context, address, path string, query url.Values, content []byte, into any) error {
	if path == "/restore" && m.recipient != "" {
		address = m.recipient
	}
	if err := m.mesh.Post(ctx, address, path, query, content, into); err != nil || m.posted == nil {
		return err
	}
	return m.posted(path, content)
}

type topics = map[string]string

func (m meddler) plan(file []byte, chosen topics) (*backup.Restorer, error) {
	summary, err := backup.Verify(bytes.NewReader(file))
	if err != nil {
		m.t.Fatal(err)
	}
	target := m.waiting(time.Minute)
	target.Client = m
	return backup.Plan(m.t.Context(), target, summary, bytes.NewReader(file), backup.Options{Topics: chosen})
}

func (m meddler) run(ctx context.Context, file []byte, chosen topics) (*backup.Restored, error) {
	r, err := m.plan(file, chosen)
	if err != nil {
		return nil, err
	}
	return r.Run(ctx)
}

func (m meddler) finish(file []byte, chosen topics) {
	m.t.Helper()
	done, err := m.run(m.t.Context(), file, chosen)
	if err != nil || done.MaybeTwice > 0 {
		m.t.Fatalf("got %+v, %v", done, err)
	}
}

// interrupt begins a restore, and stops it after the first request whose path or body has a text.
func (m *mesh) interrupt(file []byte, chosen topics, text string) {
	m.t.Helper()
	ctx, cancel := context.WithCancel(m.t.Context())
	defer cancel()
	stop := func(path string, content []byte) error {
		if strings.Contains(path+string(content), text) {
			cancel()
		}
		return nil
	}
	if _, err := (meddler{mesh: m, posted: stop}).run(ctx, file, chosen); !errors.Is(err, backup.ErrUnfinished) {
		m.t.Fatalf("interrupted at %s: %v", text, err)
	}
}

func (m *mesh) state() (s backup.State) {
	m.t.Helper()
	if err := m.Get(m.t.Context(), m.nodes[0].HTTP, "/backup", nil, &s); err != nil {
		m.t.Fatal(err)
	}
	return s
}

func TestOneTopicComesBackIntoARunningMesh(t *testing.T) {
	t.Parallel()
	m := startMesh(t, 2)
	m.post(0, "/policy/set?pattern=o*", `{"durability":"fsync","max-attempts":7}`)
	m.post(0, "/policy/set?pattern=o*:c*", `{"max-in-flight":9}`)
	m.create("orders", `{"key":"topic"}`, "c")
	m.create("other", `{"relay":true}`, "c")
	m.post(0, "/mpub?topic=orders", "1\n2")
	m.post(1, "/pub?topic=other", "old")
	file, plain := m.take(), meddler{mesh: m}
	m.post(1, "/pub?topic=other", "new")
	if _, err := plain.plan(file, topics{"orders": "orders"}); !errors.Is(err, backup.ErrNotEmpty) || strings.Contains(err.Error(), "mesh") {
		t.Errorf("into a topic with messages: %v", err)
	}
	was := policy.NewRules(m.state().Policies)
	plain.finish(file, topics{"orders": "copy"})

	m.post(0, "/topic/delete?topic=orders&scope=mesh", "")
	m.post(0, "/policy/change?pattern=o*", `{"filter":"body=old,new"}`)
	m.create("orders", `{"key":"topic"}`, "c", "late")
	m.consume(1, "orders", "c", func(message *nsq.Message) { t.Errorf("a consumer of the empty topic got %s", message.Body) })
	testkit.Wait(t, "the consumer", func() bool { return m.stats(1, "orders").Channels[0].ClientCount == 1 })
	other := policy.NewRules(m.state().Policies).Effective("other")
	plain.finish(file, topics{"orders": "orders"})

	m.post(0, "/pub?topic=orders", "3")
	m.awaitPlaces("copy:c 1 2; orders:c 1 2 3; orders:late 3; other:c new old")
	m.expect("orders", "c", "1", "2", "3")
	now := policy.NewRules(m.state().Policies)
	if !reflect.DeepEqual(now.ForChannel("copy", "c2"), was.ForChannel("orders", "c2")) || !slices.Equal(now.Effective("other"), other) {
		t.Errorf("the policies were %v, and are %v", was, now)
	}
}

// inBatches returns a backup of the topics a and b. Each of the three messages of a fills a batch.
func inBatches(t *testing.T) []byte {
	m := startMesh(t, 1)
	m.create("a", `{"durability":"fsync"}`, "c")
	m.create("b", `{"durability":"fsync"}`, "c")
	for _, letter := range "xyz" {
		m.post(0, "/pub?topic=a", strings.Repeat(string(letter), 600_000))
	}
	m.post(0, "/pub?topic=b", "1")
	return m.take()
}

func (m *mesh) mustEqual(file []byte) {
	m.t.Helper()
	want, _ := contents(m.t, file)
	if got, _ := contents(m.t, m.take()); !slices.Equal(got, want) {
		m.t.Errorf("the %d restored messages are not the %d of the backup", len(got), len(want))
	}
}

func TestInterruptedRestoreGoesOn(t *testing.T) {
	t.Parallel()
	file := inBatches(t)
	for _, chosen := range []topics{nil, {"a": "a", "b": "b"}} {
		m, batches := startMesh(t, 1), 0
		for _, at := range []string{"restoring", `/1"`, "fsync", "/topic/create", "/restore"} {
			m.interrupt(file, chosen, at)
		}
		m.nodes[0].Restart()
		err := m.Post(t.Context(), m.nodes[0].HTTP, "/pub", url.Values{"topic": {"a"}}, []byte("early"), nil)
		if !strings.Contains(fmt.Sprint(err), "being restored") || !m.stats(0, "a").Restoring {
			t.Errorf("a publish to the half restored topic: %v", err)
		}
		loseAnswers := func(path string, _ []byte) error {
			if path != "/restore" {
				return nil
			}
			batches++
			return errors.New("connection reset")
		}
		meddler{mesh: m, posted: loseAnswers}.finish(file, chosen)
		if batches != 3 {
			t.Errorf("%d batches were sent, and 3 were missing", batches)
		}
		m.mustEqual(file)
	}
}

func TestRestoreBeginsAgainIfItsPartHasChanged(t *testing.T) {
	t.Parallel()
	file, m, both := inBatches(t), startMesh(t, 1), topics{"a": "a", "b": "b"}
	m.interrupt(file, both, "/restore")
	_, _, _ = backup.Read(bytes.NewReader(file), func(b backup.Batch) error {
		m.post(0, "/restore", string(b.Append(nil)))
		return errors.New("only the first batch arrives twice")
	})
	m.interrupt(file, both, `/policy/change{"restoring":null}`) // a is open, and b is not
	meddler{mesh: m}.finish(file, both)
	m.mustEqual(file)
}

func TestPublishAfterThePlanIsKept(t *testing.T) {
	t.Parallel()
	file, m := inBatches(t), startMesh(t, 1)
	r, err := meddler{mesh: m}.plan(file, topics{"b": "b"})
	if err != nil {
		t.Fatal(err)
	}
	m.post(0, "/pub?topic=b", "before")
	if _, err := r.Run(t.Context()); !errors.Is(err, backup.ErrNotEmpty) {
		t.Fatalf("got %v", err)
	}
	m.post(0, "/pub?topic=b", "after")
	m.expect("b", "c", "before", "after")
}

func TestChannelsOfEarlyConsumersDoNotBlockARestore(t *testing.T) {
	t.Parallel()
	file, m := inBatches(t), startMesh(t, 1)
	for _, topic := range []string{"a", "newer"} {
		m.post(0, "/topic/create?topic="+topic, "")
		m.post(0, "/channel/create?channel=c&topic="+topic, "")
	}
	meddler{mesh: m}.finish(file, nil)
	m.mustEqual(file)
}

func TestRestoreCountsOnNoDefaultThatANodeLacks(t *testing.T) {
	t.Parallel()
	m := startMesh(t, 1)
	m.post(0, "/topic/create?topic=jobs", "")
	m.post(0, "/channel/create?topic=jobs&channel=c", "")
	m.post(0, "/mpub?topic=jobs", "1\n2")
	m.post(0, "/pub?topic=early", "3")
	inMemory := func(o *server.Options) {
		o.Policies = []policy.Rule{{Pattern: "*", Policy: policy.Policy{"durability": "memory"}, Source: policy.File}}
	}
	old := meddler{mesh: startMesh(t, 1, inMemory), state: func(s *backup.State) { // as a node of release 1.2 answers
		s.HasDefaults = false
		s.Policies = slices.DeleteFunc(s.Policies, func(r policy.Rule) bool { return r.Source == policy.File })
	}}
	old.finish(m.take(), nil)
	old.expect("jobs", "c", "1", "2")
	old.expect("early", "c", "3")
}

func TestRestoreThatLeftOnlyAMarkerStartsOver(t *testing.T) {
	t.Parallel()
	file, m := inBatches(t), startMesh(t, 1)
	summary, err := backup.Verify(bytes.NewReader(file))
	if err != nil {
		t.Fatal(err)
	}
	m.post(0, "/pub?topic=a", "from the first run")
	m.post(0, "/policy/set?pattern=nsqmesh-restore-"+summary.Began.Format("20060102-150405.000"), `{"auto-create":false}`)
	_, continued := m.restore(t.Context(), file, false)
	_, startedOver := m.restore(t.Context(), file, true)
	if !errors.Is(continued, backup.ErrInterrupted) || startedOver != nil {
		t.Fatalf("got %v and %v", continued, startedOver)
	}
	m.mustEqual(file)
}

func TestPlanKnowsLimitsAndDisks(t *testing.T) {
	t.Parallel()
	file := inBatches(t)
	m := startMesh(t, 1, func(o *server.Options) { o.MaxTopics = 2 })
	m.post(0, "/policy/set?pattern=few*", `{"max-topics":1}`)
	m.post(0, "/policy/set?pattern=small*", `{"max-bytes":"1MB"}`)
	m.post(0, "/topic/create?topic=few1", "")
	small := meddler{mesh: m, state: func(s *backup.State) { s.Target.Room = 1e6 }}
	small.posted = func(path string, _ []byte) error {
		t.Errorf("the plan posts to %s", path)
		return nil
	}
	for want, chosen := range map[string]topics{
		"--max-topics": {"a": "a", "b": "b"}, "max-topics=1": {"b": "few2"}, "max-bytes": {"a": "small"}, "need 1.8 MB": {"a": "a"}, "<nil>": {"b": "small"},
		"has no topic": {"x": "x"}, "cannot both": {"a": "x", "b": "x"}, "not a valid topic name": {"a": "a*"},
	} {
		if _, err := small.plan(file, chosen); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%v: got %v, want %s", chosen, err, want)
		}
	}
}

func TestNodeThatTakesTheShareOfAnotherDropsNothing(t *testing.T) {
	t.Parallel()
	m := startMesh(t, 2)
	m.create("orders", `{"durability":"disk","max-depth":2,"when-full":"drop-oldest"}`, "c")
	m.post(0, "/mpub?topic=orders", "1\n2")
	m.post(1, "/mpub?topic=orders", "3\n4")
	meddler{mesh: m, recipient: m.nodes[0].HTTP}.finish(m.take(), topics{"orders": "copy"})
	_ = m.Post(t.Context(), m.nodes[0].HTTP, "/pub", url.Values{"topic": {"copy"}}, []byte("5"), nil) // which a full queue refuses
	m.awaitPlaces("copy:c 1 2 3 4; orders:c 1 2 3 4")
}

func TestDeadLettersFollowTheCopyOfTheirTopic(t *testing.T) {
	t.Parallel()
	m := startMesh(t, 1)
	m.create("dead", `{"durability":"disk"}`, "c")
	m.create("orders", `{"durability":"disk","max-attempts":1,"dead-letter-topic":"dead"}`, "c")
	m.post(0, "/pub?topic=orders", "order")
	m.consume(0, "orders", "c", func(message *nsq.Message) { message.RequeueWithoutBackoff(0) })
	m.awaitPlaces("dead:c order")
	file := m.take()
	meddler{mesh: m}.finish(file, topics{"orders": "copy", "dead": "together"})
	meddler{mesh: m}.finish(file, topics{"dead": "alone"})

	origins := map[string]string{}
	letters, _ := contents(t, m.take())
	for _, letter := range letters {
		origins[letter.destination] = letter.Topic
	}
	if want := map[string]string{"dead:c": "orders", "together:c": "copy", "alone:c": "orders"}; !maps.Equal(origins, want) {
		t.Errorf("got %v, want %v", origins, want)
	}
}

func TestDefaultDeadLettersComeBackWithTheirOriginsAndNoPolicy(t *testing.T) {
	t.Parallel()
	m := startMesh(t, 1)
	m.create("orders", `{"max-attempts":1}`, "c")
	m.post(0, "/pub?topic=orders", "order")
	m.consume(0, "orders", "c", func(message *nsq.Message) { message.RequeueWithoutBackoff(0) })
	file, restored := m.awaitPlaces("nsqmesh_dead order"), startMesh(t, 1)
	if single, err := (meddler{mesh: restored}).plan(file, topics{"orders": "orders"}); err != nil || !strings.Contains(fmt.Sprint(single.Planned().Notes), "left out") {
		t.Errorf("a restore of the topic alone does not say that its letters are left out: %v", err)
	}
	restored.interrupt(file, nil, "/restore")
	meddler{mesh: restored}.finish(file, nil)
	restored.mustEqual(file)
	if _, catalog := contents(t, restored.take()); len(catalog.Policies) != 1 {
		t.Errorf("the policies are %v, want only that of orders", catalog.Policies)
	}
	restored.post(0, "/topic/waiting/return?topic=nsqmesh_dead", "")
	restored.expect("orders", "c", "order")
}

func TestTopicWithKeysComesBackUnderAPatternWithoutRelay(t *testing.T) {
	t.Parallel()
	m := startMesh(t, 1)
	m.create("orders", `{"key":"topic"}`, "c")
	m.post(0, "/policy/set?pattern=o*", `{"relay":false}`)
	m.post(0, "/pub?topic=orders", "a")
	file, plain := m.take(), meddler{mesh: m}
	for _, name := range []string{"copy", "other"} {
		plain.finish(file, topics{"orders": name})
		m.expect(name, "c", "a")
	}
}
