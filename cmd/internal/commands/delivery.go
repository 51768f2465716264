package commands

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/node/client"
)

// reportEvery is the minimum time between error reports about one destination.
const reportEvery = 10 * time.Second

// delivery sends messages to destinations. It finishes a message when one of them has accepted it, and requeues it if none does.
type delivery struct {
	mode         cli.Choice
	statusEvery  int // print the progress every n messages
	destinations *destinations
	console      *cli.Console
	started      time.Time

	delivered, dropped, requeued atomic.Int64

	mu        sync.Mutex
	latencies []time.Duration // latencies since the last report
}

// newDelivery declares the flags of the tools that pass messages on to several destinations: mirror and to-http.
func newDelivery(f *cli.Flags) *delivery {
	d := &delivery{mode: cli.OneOf(hostPool, roundRobin, epsilonGreedy), statusEvery: 250}
	f.Add(&d.mode, "mode", "spread messages over destinations by `mode`: hostpool (in turn, avoiding failed ones for a while), "+
		"round-robin (in turn, avoiding only those that hang) or epsilon-greedy (mostly to the fastest)")
	f.Add(&d.statusEvery, "status-every", "print latency statistics every `number` of messages; 0 turns them off")
	return d
}

// run passes the messages of all topics to handle until ctx ends, then prints the summary.
func (d *delivery) run(ctx context.Context, std cli.Stdio, from *source, handlers int, handle func(topic string, m *nsq.Message)) error {
	d.console, d.started = from.console, time.Now()
	endStatus := d.console.Follow(d.status)
	err := from.run(ctx, handlers, handle)
	endStatus()
	if err != nil {
		return err
	}
	return std.Show(d.summary(), func(cli.Stdio) { d.console.Say("%s", d.status()) })
}

var errNoDestination = errors.New("no destination is known")

// rejected wraps an error that is caused by the message, not by the destination.
type rejected struct{ error }

// crashed wraps an error for which the message or the destination may be to blame.
type crashed struct{ error }

// busy wraps the error of a destination that has said when to come back.
type busy struct {
	error
	delay time.Duration
}

func (b busy) Unwrap() error { return client.Postpone(b.delay) }

// mayBlameMessage reports whether the message may be the cause of an error. The client then tells a bad message from an
// outage by how the other messages fare.
func mayBlameMessage(err error) bool {
	_, isRejected := errors.AsType[rejected](err)
	_, isCrashed := errors.AsType[crashed](err)
	return isRejected || isCrashed
}

// drop finishes a message without delivering it.
func (d *delivery) drop(m *nsq.Message) {
	d.dropped.Add(1)
	client.Skip(m)
}

// deliver tries the destinations in turn until one accepts body, and finishes the message. If none does, it requeues it,
// and reports an outage unless one of them blames the message. In an outage, a busy destination postpones the message.
// The result says whether that has happened.
func (d *delivery) deliver(m *nsq.Message, body []byte, send func(destination string, body []byte) error) (postponed bool) {
	why := client.Outage(errNoDestination)
	var blamed bool
	for _, dest := range d.destinations.order(time.Now()) {
		begin := time.Now()
		err := send(dest.name, body)
		now := time.Now()
		if err == nil {
			d.destinations.recordSuccess(dest, now.Sub(begin))
			d.delivered.Add(1)
			m.Finish()
			d.recordLatency(now.Sub(begin))
			return false
		}
		switch _, isBusy := errors.AsType[busy](err); {
		case mayBlameMessage(err):
			why, blamed = err, true
		case !blamed && !postponed:
			why, postponed = client.Outage(err), isBusy
		}
		_, refused := errors.AsType[rejected](err)
		if d.destinations.recordFailure(dest, now, now.Sub(begin), !refused) {
			d.console.Say("%s: %v (attempt %d of message %s)", dest.name, err, m.Attempts, m.ID[:])
		}
	}
	d.requeued.Add(1)
	client.Fail(m, why)
	return postponed && !blamed
}

// recordLatency collects the duration of a delivery, and prints statistics after every --status-every deliveries.
func (d *delivery) recordLatency(took time.Duration) {
	if d.statusEvery <= 0 {
		return
	}
	d.mu.Lock()
	d.latencies = append(d.latencies, took)
	if len(d.latencies) < d.statusEvery {
		d.mu.Unlock()
		return
	}
	batch := d.latencies
	d.latencies = nil
	d.mu.Unlock()
	slices.Sort(batch)
	var sum time.Duration
	for _, t := range batch {
		sum += t
	}
	d.console.Say("finished %d - 99th: %s, 95th: %s, avg: %s", len(batch), cli.Brief(cli.Percentile(batch, 99)),
		cli.Brief(cli.Percentile(batch, 95)), cli.Brief(sum/time.Duration(len(batch))))
}

// deliverySummary is the result of a delivery.
type deliverySummary struct {
	Delivered    int64                      `json:"delivered"`
	Dropped      int64                      `json:"dropped"`
	Requeued     int64                      `json:"requeued"`
	Seconds      float64                    `json:"seconds"`
	PerSecond    float64                    `json:"messages_per_second"`
	Destinations map[string]deliveryOutcome `json:"destinations"`
}

type deliveryOutcome struct {
	Delivered int64 `json:"delivered"`
	Failed    int64 `json:"failed"`
}

func (d *delivery) summary() deliverySummary {
	elapsed := time.Since(d.started)
	s := deliverySummary{
		Delivered: d.delivered.Load(), Dropped: d.dropped.Load(), Requeued: d.requeued.Load(),
		Seconds: elapsed.Seconds(), PerSecond: cli.PerSecond(d.delivered.Load(), elapsed), Destinations: map[string]deliveryOutcome{},
	}
	d.destinations.mu.Lock()
	defer d.destinations.mu.Unlock()
	for _, dest := range d.destinations.all {
		s.Destinations[dest.name] = dest.outcome
	}
	return s
}

// status returns the progress line.
func (d *delivery) status() string {
	s := d.summary()
	line := fmt.Sprintf("%s delivered, %s/s on average", cli.Plural(s.Delivered, "message"), cli.Grouped(int64(s.PerSecond)))
	if s.Dropped > 0 {
		line += fmt.Sprintf(", %s dropped", cli.Grouped(s.Dropped))
	}
	if s.Requeued > 0 {
		line += fmt.Sprintf(", %s requeued", cli.Grouped(s.Requeued))
	}
	return line
}

const (
	roundRobin    = "round-robin"
	hostPool      = "hostpool"
	epsilonGreedy = "epsilon-greedy"
	inOrder       = "" // all to the first one, until it fails

	minBackoff = 30 * time.Second // after a destination fails; each further failure doubles it
	maxBackoff = 15 * time.Minute
	hungAfter  = 3 * time.Second // a destination that takes this long to fail is avoided in every mode

	exploreFraction = 0.1 // share of messages that epsilon-greedy sends round-robin, to keep measuring the other destinations
)

// destinations is a set of equivalent targets; each message needs to reach only one.
type destinations struct {
	mode string

	mu   sync.Mutex
	all  []*destination
	turn int
}

// destination is a node or URL with its backoff and statistics. destinations.mu guards it.
type destination struct {
	name       string
	backoff    time.Duration // current backoff after consecutive failures
	backoffEnd time.Time
	failedAt   time.Time     // of the failure that set the backoff
	hung       bool          // that failure took long
	latency    time.Duration // a moving average; 0 if it is not known
	lastReport time.Time
	outcome    deliveryOutcome
}

func newDestinations(mode string, names []string) *destinations {
	t := &destinations{mode: mode}
	t.set(names)
	return t
}

// set replaces the destinations and keeps the statistics of those that stay.
func (t *destinations) set(names []string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.all = cli.Map(unique(names), func(name string) *destination {
		if i := slices.IndexFunc(t.all, func(dest *destination) bool { return dest.name == name }); i >= 0 {
			return t.all[i]
		}
		return &destination{name: name}
	})
}

// order returns the destinations in the order to try them for one message. Those that are backing off come last, so a message is
// requeued only when all have refused it.
func (t *destinations) order(now time.Time) []*destination {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.all) == 0 {
		return nil
	}
	if t.mode == inOrder {
		return slices.Clone(t.all)
	}
	t.turn = (t.turn + 1) % len(t.all)
	order := slices.Concat(t.all[t.turn:], t.all[:t.turn])
	if t.mode == epsilonGreedy && rand.Float64() >= exploreFraction {
		slices.SortStableFunc(order, func(a, b *destination) int { return cmp.Compare(a.latency, b.latency) })
	}
	isAvoided := func(dest *destination) bool {
		return now.Before(dest.backoffEnd) && (dest.hung || t.mode != roundRobin) // round-robin skips only those that hang
	}
	avoided := slices.DeleteFunc(slices.Clone(order), func(dest *destination) bool { return !isAvoided(dest) })
	order = append(slices.DeleteFunc(order, isAvoided), avoided...)
	if first := order[0]; first.hung && !now.Before(first.backoffEnd) {
		first.backoffEnd = now.Add(first.backoff) // only this message retries a hung destination, or all handlers could hang
	}
	return order
}

// recordSuccess counts a delivery, ends the destination's backoff, and updates the moving average of its latency.
func (t *destinations) recordSuccess(dest *destination, took time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	dest.outcome.Delivered++
	dest.backoff, dest.backoffEnd, dest.hung = 0, time.Time{}, false
	dest.latency = cmp.Or(dest.latency, took)
	dest.latency += (took - dest.latency) / 10
}

// recordFailure records a failed delivery and reports whether to print it, at most once per reportEvery. A message that is rejected for
// its content (backOff is false) causes no backoff. Deliveries that were under way together count as one failure.
func (t *destinations) recordFailure(dest *destination, now time.Time, took time.Duration, backOff bool) (report bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	dest.outcome.Failed++
	if t.mode == inOrder {
		others := slices.DeleteFunc(t.all, func(d *destination) bool { return d == dest })
		t.all = append(others, dest) // from now on it is tried last
	}
	beganAfterLastFailure := !now.Add(-took).Before(dest.failedAt)
	if backOff && beganAfterLastFailure {
		dest.failedAt, dest.hung = now, took >= hungAfter
		dest.backoff = min(max(minBackoff, 2*dest.backoff), maxBackoff)
		dest.backoffEnd = now.Add(dest.backoff)
	}
	if report = now.Sub(dest.lastReport) > reportEvery; report {
		dest.lastReport = now
	}
	return report
}
