// Package recipes is the application around the Go blocks of docs/appendix/go-recipes.md. TestRecipesWork appends
// them to this file, which therefore has their imports too.
package recipes

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/node/client"
)

// This file runs outside the module, and so cannot import testkit.
const patience = time.Minute

var (
	node     = flag.String("node", "", "TCP address of a node with the policies of the page")
	producer *client.Producer
	db       = database{batches: make(chan bool)}
)

func TestMain(m *testing.M) {
	flag.Parse()
	var err error
	if producer, err = client.NewProducer(*node, nsq.NewConfig()); err != nil {
		log.Fatal(err)
	}
	defer producer.Stop()
	m.Run()
}

func TestOnlyCurrentRemindersAreSent(t *testing.T) {
	now := time.Now()
	soon, nextWeek := now.Add(1500*time.Millisecond), now.AddDate(0, 0, 7) // both beyond the inherited TTL
	must(t, setReminder("later", now))
	must(t, setReminder("later", nextWeek))
	must(t, setReminder("cancelled", now))
	if inTime, err := cancelReminder("cancelled"); !inTime {
		t.Errorf("the reminder was not cancelled: %v", err)
	}
	must(t, setReminder("earlier", nextWeek))
	must(t, setReminder("earlier", soon))

	sent := make(chan string, 5)
	work(t, "reminders", func(_ context.Context, m *nsq.Message) error {
		sent <- string(m.Body)
		return nil
	})
	if first := receive(t, sent); first != `{"id":"earlier"}` {
		t.Errorf("sent %s, want only the reminder that was moved to an earlier time", first)
	}
	if inTime, err := cancelReminder("earlier"); inTime || err != nil {
		t.Errorf("got %v and %v, want it to be too late for a cancel", inTime, err)
	}
}

func TestEachTickWritesItsReport(t *testing.T) {
	jobs, stop := work(t, "nightly", nightly)
	must(t, receive(t, jobs).err)
	must(t, receive(t, jobs).err)
	stop()
	if db.reports[0].IsZero() || db.reports[0].Equal(db.reports[1]) {
		t.Errorf("wrote reports for %v, want two different times", db.reports)
	}
}

func TestNodeAllowsAJobOfTwoHours(t *testing.T) {
	config := nsq.NewConfig()
	config.MsgTimeout = 2 * time.Hour // the node has one limit for this and for touches
	consumer, err := client.NewConsumer("idle", "work", config)
	must(t, err)
	defer consumer.Stop()
	consumer.AddHandler(nsq.HandlerFunc(func(*nsq.Message) error { return nil }))
	must(t, consumer.ConnectToNSQD(*node))
}

func TestLongJobOutlivesADeploy(t *testing.T) {
	must(t, producer.Publish("exports", []byte("17")))
	_, stop := work(t, "exports", export)
	receive(t, db.batches)
	stop()

	jobs, _ := work(t, "exports", export)
	for range batchesPerExport - 1 {
		receive(t, db.batches)
	}
	if j := receive(t, jobs); j.err != nil || j.attempt != 1 {
		t.Errorf("attempt %d ended with %v, want the first to succeed", j.attempt, j.err)
	}
}

func TestEachTenantHasItsOwnRate(t *testing.T) {
	calls := make(chan string, 100)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		event, _ := io.ReadAll(r.Body)
		calls <- r.URL.Path + " " + string(event)
		if r.URL.Path == "/broken" {
			http.Redirect(w, r, "/login", http.StatusFound)
		}
	}))
	defer server.Close()
	tenants := strings.Fields(strings.Repeat("busy ", 11) + "broken quiet")
	for _, tenant := range tenants {
		body := fmt.Appendf(nil, `{"tenant": %q, "url": %q, "event": 17}`, tenant, server.URL+"/"+tenant)
		must(t, producer.Publish("webhooks", body))
	}

	begin := time.Now()
	jobs, _ := work(t, "webhooks", callWebhook)
	var call string
	for range tenants {
		call = receive(t, calls)
		if err := receive(t, jobs).err; (err != nil) != (call == "/broken 17") {
			t.Errorf("the call %q ended with %v", call, err)
		}
	}
	if call != "/busy 17" {
		t.Errorf("the last call is %q, want the other tenants to overtake the busy one", call)
	}
	if took := time.Since(begin); took < 900*time.Millisecond { // a busy machine can only make it longer
		t.Errorf("a tenant got 11 calls in %v, want 10 a second", took)
	}
}

func TestEachAttemptLogsTheTraceID(t *testing.T) {
	var logged bytes.Buffer
	log.SetOutput(&logged)
	must(t, requestShipment(17, "4bf92f3577b34da6"))
	jobs, stop := work(t, "shipments", ship)
	receive(t, jobs)
	receive(t, jobs)
	stop()
	log.SetOutput(os.Stderr)
	for attempt := 1; attempt <= 2; attempt++ {
		want := fmt.Sprintf("trace=4bf92f3577b34da6 attempt=%d order=17", attempt)
		if !strings.Contains(logged.String(), want) {
			t.Errorf("missing %q in:\n%s", want, &logged)
		}
	}
}

// job is the outcome of one call of a handler.
type job struct {
	attempt uint16
	err     error
}

// work runs a worker with one handler, until stop is called or the test ends.
func work(t *testing.T, topic string, handle func(context.Context, *nsq.Message) error) (jobs chan job, stop func()) {
	worker := client.Worker{Topic: topic, Channel: "work", Nodes: []string{*node}}
	if topic == "exports" { // the only jobs that a stop must interrupt
		worker.StopTimeout = time.Millisecond
	}
	ctx, cancel := context.WithCancel(t.Context())
	jobs, ended := make(chan job, 100), make(chan error, 1)
	go func() {
		ended <- worker.Run(ctx, 1, func(ctx context.Context, m *nsq.Message) error {
			err := handle(ctx, m)
			jobs <- job{m.Attempts, err}
			return err
		})
	}()
	stop = sync.OnceFunc(func() {
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(stop)
	return jobs, stop
}

func receive[T any](t *testing.T, c <-chan T) (value T) {
	t.Helper()
	select {
	case value = <-c:
	case <-time.After(patience):
		t.Fatalf("received nothing in %v", patience)
	}
	return value
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

const batchesPerExport = 3

// database needs no lock, because a test uses it only while no worker runs.
type database struct {
	reports  []time.Time
	batches  chan bool // a batch lasts until the test receives from it
	exported int
}

func (d *database) WriteReport(_ context.Context, at time.Time) error {
	d.reports = append(d.reports, at)
	return nil
}

func (d *database) ExportNextBatch(ctx context.Context, _ string) (done bool, err error) {
	select {
	case d.batches <- true:
		d.exported++
		return d.exported == batchesPerExport, nil
	case <-ctx.Done():
		return false, ctx.Err()
	}
}

func bookCourier(_ context.Context, log *slog.Logger, order int) error {
	log.Info("booking a courier", "order", order)
	return errors.New("no courier")
}
