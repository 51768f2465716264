package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqio/go-nsq"
)

// The table in this file says what failures may cost. It crosses policies, programs and troubles, and bounds the good jobs
// that are given up, and how long one waits once it could succeed. A rule that helps one cell tends to harm another, so
// add the cell before you change a rule.

const (
	tableHandlers = 10
	tablePrefetch = 20

	atOnce       = 2 * time.Second // covers the work itself
	shortPause   = 2 * time.Second
	longestPause = 64 * time.Second // of go-nsq's backoff
	horizon      = 3 * time.Hour    // a job that is not done by then has waited this long
)

type tablePolicy struct {
	name           string
	first, longest time.Duration // retry-delay
	maxAttempts    int
	keyed          bool
	report         string // of the node
}

var tablePolicies = []tablePolicy{
	{name: "none"},
	{"short delays", time.Second, 10 * time.Second, 0, false, "retry-delay"},
	{"long delays", time.Minute, time.Hour, 0, false, "retry-delay outlasts=7"},
	{"5 attempts", 0, 0, 5, false, "max-attempts"},
	{"short", time.Second, 10 * time.Minute, 5, false, bothSettings},
	{"long", 30 * time.Second, 2 * time.Hour, 10, false, bothSettings + " outlasts=8"},
	{"long at an older node", 30 * time.Second, 2 * time.Hour, 10, false, bothSettings},
	{"recommended", 15 * time.Minute, 2 * time.Hour, 5, false, bothSettings + " outlasts=4"},
	{"2 attempts", time.Second, time.Second, 2, false, bothSettings},
	{"1 attempt", 0, 0, 1, false, "max-attempts never"},
	{"key", time.Second, 10 * time.Minute, 5, true, bothSettings},
}

func (p tablePolicy) delay(attempt int) time.Duration {
	return min(p.first<<min(attempt-1, 20), p.longest)
}

type tableProgram struct {
	name       string
	ownLimit   int  // its MaxAttempts, if it has set one
	noDelay    bool // it has set DefaultRequeueDelay to 0
	logsFailed bool // its handler has LogFailedMessage
	isWorker   bool
	isCommand  bool // like to-http, it has no limit, and marks the error of a server that is down with Outage
}

var tablePrograms = []tableProgram{
	{name: "defaults"},
	{name: "own limit", ownLimit: 4},
	{name: "no delay", noDelay: true},
	{name: "LogFailedMessage", logsFailed: true},
	{name: "Worker", isWorker: true},
	{name: "command", isCommand: true},
}

// jobs is some equal jobs that are published together.
type jobs struct {
	count      int
	at         time.Duration // when they are published
	keys       int           // how many keys they share; 0 gives each its own
	takes      time.Duration
	isBad      bool                     // they always fail
	downUntil  time.Duration            // they fail until then
	failsAfter time.Duration            // in that time
	notYet     func(*nsq.Message) error // answers their first attempt
}

// cost is the good jobs that were given up, and the longest wait of another.
type cost struct {
	givenUp int
	wait    time.Duration
}

var anyCost = cost{math.MaxInt, horizon}

type tableTrouble struct {
	name  string
	jobs  []jobs
	bound func(cell) cost
}

var tableTroubles = []tableTrouble{
	outageOf("10 s", jobs{count: 1000, keys: 50, downUntil: 10 * time.Second}),
	outageOf("an hour", jobs{count: 1000, keys: 50, downUntil: time.Hour}),
	outageOf("an hour with timeouts", jobs{count: 150, keys: 50, downUntil: time.Hour, failsAfter: 10 * time.Second}),
	failingTenant("at once", time.Second/2),
	failingTenant("among retries", 100*time.Second),
	{"a few bad jobs", slices.Repeat([]jobs{{count: 1, isBad: true}, {count: 19}}, 15), func(c cell) cost {
		if c.isPlain() {
			return cost{0, 15 * longestPause}
		}
		return cost{0, atOnce}
	}},
	{"long jobs", []jobs{
		{count: 1, takes: 30 * time.Minute},
		{count: 25, isBad: true},
		{count: 1, at: 40 * time.Second, takes: 30 * time.Minute}, {count: 40, at: 40 * time.Second},
	}, func(c cell) cost { return c.behindBadJobs(25) }},
	notYetBy("Requeue", 10*time.Second, func(m *nsq.Message) error { m.Requeue(10 * time.Second); return nil }),
	notYetBy("error", 0, func(*nsq.Message) error { return errors.New("not yet") }),
}

// outageOf returns an outage before a backlog. After it a job waits for its own delay, and for the end of a pause.
func outageOf(name string, backlog jobs) tableTrouble {
	length := backlog.downUntil
	return tableTrouble{"outage of " + name, []jobs{backlog}, func(c cell) cost {
		most := cost{wait: c.longestDelayWithin(length) + backlog.failsAfter + shortPause + atOnce}
		if c.isPlain() || c.isCommand || c.attempts() == 1 {
			most.wait += 2 * min(longestPause, 2*length) // the pause has doubled, and may halve with each success
		}
		tries := tableHandlers + int(length/(backlog.failsAfter+shortPause))
		switch attempts := c.attempts(); {
		case attempts == 0 || c.outlasts():
		case attempts == 1: // the suspicion, the prefetch, and a job for each pause
			most.givenUp = failuresOfOutage + tablePrefetch + 6 + int(length/longestPause)
		case c.keyed: // only the first job of each key can be tried, so the tries fall on few jobs
			most.givenUp = tries / (attempts - 1)
		default: // nobody's last attempt comes before everybody has had the others
			most.givenUp = max(tries-backlog.count*(attempts-2), 0)
		}
		return most
	}}
}

// failingTenant returns the bad jobs of one tenant in a quiet time, and good jobs that come after them.
func failingTenant(name string, after time.Duration) tableTrouble {
	all := []jobs{{count: 100, keys: 1, isBad: true}, {count: 5, at: after}}
	return tableTrouble{"failing tenant, others " + name, all, func(c cell) cost {
		onlyFirstAttempts := c.delayAfter(1) > after && c.attempts() != 1
		if c.keyed || (onlyFirstAttempts && !c.isPlain()) {
			return cost{0, atOnce}
		}
		return c.behindBadJobs(100)
	}}
}

// notYetBy returns jobs that work at their second attempt. Each waits only for its own delay.
func notYetBy(name string, asked time.Duration, answer func(*nsq.Message) error) tableTrouble {
	return tableTrouble{"not yet by " + name, []jobs{{count: 100, notYet: answer}}, func(c cell) cost {
		switch {
		case c.attempts() == 1:
			return anyCost
		case c.isPlain():
			return cost{0, 110 * longestPause}
		}
		return cost{0, max(asked, c.longestDelayWithin(0)) + atOnce}
	}}
}

// cell is a program under a policy. Its methods repeat the manual.
type cell struct {
	tablePolicy
	tableProgram
}

// isPlain reports whether all is as in go-nsq, where each failure pauses the consumer.
func (c cell) isPlain() bool { return c.report == "" && !c.isWorker }

// attempts returns how often a job is tried, or 0 if there is no limit.
func (c cell) attempts() int {
	own := c.ownLimit
	keepsDefault := c.isPlain() || (c.logsFailed && c.maxAttempts == 0)
	if own == 0 && keepsDefault && !c.isWorker && !c.isCommand {
		own = 5
	}
	return min(cmp.Or(own, c.maxAttempts), cmp.Or(c.maxAttempts, own))
}

func (c cell) delayAfter(attempt int) time.Duration {
	if c.first > 0 || c.noDelay {
		return c.delay(attempt)
	}
	return min(time.Duration(attempt)*90*time.Second, 15*time.Minute)
}

// longestDelayWithin returns the longest delay that a job can have reached after failing for some time.
func (c cell) longestDelayWithin(length time.Duration) (longest time.Duration) {
	for attempt, sum := 1, time.Duration(0); sum <= length && attempt < cmp.Or(c.attempts(), 20); attempt++ {
		longest = c.delayAfter(attempt)
		sum += longest
	}
	return longest
}

// outlasts reports whether a job is retried for an hour, and the node says so.
func (c cell) outlasts() bool {
	var sum time.Duration
	for attempt := 1; attempt < cmp.Or(c.attempts(), 100); attempt++ {
		sum += c.delay(attempt)
	}
	return sum >= time.Hour && strings.Contains(c.report, "outlasts")
}

// behindBadJobs bounds the cost of n bad jobs in a row, which look like an outage.
func (c cell) behindBadJobs(n time.Duration) cost {
	switch {
	case c.isPlain():
		return cost{0, horizon}
	case c.outlasts(), c.report == "":
		return cost{0, atOnce}
	case c.attempts() == 1:
		return cost{0, (n - failuresOfOutage) * longestPause}
	}
	return cost{0, (n+2)*shortPause + atOnce}
}

func TestPoliciesProgramsAndTroubles(t *testing.T) {
	for _, trouble := range tableTroubles {
		for _, policy := range tablePolicies {
			for _, program := range tablePrograms {
				isCostly := trouble.jobs[0].downUntil >= time.Hour && program.name != "defaults"
				if isCostly && testing.Short() {
					continue
				}
				t.Run(fmt.Sprintf("%s/%s/%s", trouble.name, policy.name, program.name), func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) {
						c := cell{policy, program}
						got, most := c.run(t, trouble.jobs), trouble.bound(c)
						t.Logf("%d given up, waited %v", got.givenUp, got.wait)
						if got.givenUp > most.givenUp || got.wait > most.wait {
							t.Errorf("want at most %d and %v", most.givenUp, most.wait)
						}
					})
				})
			}
		}
	}
}

// tableChannel is a channel with a policy, and the record of its jobs. The node's lock guards it.
type tableChannel struct {
	cell
	node   *fakeNode
	begin  time.Time
	jobs   []*tableJob               // by the number in the body
	behind map[string][]*fakeMessage // for each key that is in use
	left   int                       // good jobs that have neither begun to succeed nor been given up
	ended  chan struct{}
	cost   cost
}

type tableJob struct {
	jobs
	key       string
	succeeded bool
}

// run lets the cell's program work until the fate of all good jobs is known.
func (c cell) run(t *testing.T, all []jobs) cost {
	mesh := startFakeMesh(t, 1)
	ch := &tableChannel{
		cell: c, node: mesh.nodes[0], begin: time.Now(), behind: map[string][]*fakeMessage{}, ended: make(chan struct{}),
	}
	ch.node.policy, ch.node.answered = c.report, ch.answered
	for _, some := range all {
		for i := range some.count {
			ch.jobs = append(ch.jobs, &tableJob{jobs: some, key: fmt.Sprint(len(ch.jobs) - i + i%cmp.Or(some.keys, some.count))})
		}
		if !some.isBad {
			ch.left += some.count
		}
	}
	defer c.start(t, mesh, ch.handle)()
	for i, job := range ch.jobs {
		time.Sleep(job.at - time.Since(ch.begin))
		ch.node.do(func() { ch.publish(i) })
	}
	select {
	case <-ch.ended:
		return read(ch.node, func() cost { return ch.cost })
	case <-time.After(horizon):
		return cost{read(ch.node, func() int { return ch.cost.givenUp }), horizon}
	}
}

type failureLogger struct{ nsq.HandlerFunc }

func (failureLogger) LogFailedMessage(*nsq.Message) {}

// start starts the program, and returns a function that stops it.
func (p tableProgram) start(t *testing.T, mesh *fakeMesh, handle nsq.HandlerFunc) (stop func()) {
	if p.isWorker {
		ctx, cancel := context.WithCancel(t.Context())
		go mesh.worker().Run(ctx, tableHandlers, func(_ context.Context, m *nsq.Message) error { return handle(m) })
		return cancel
	}
	var handler nsq.Handler = handle
	if p.logsFailed {
		handler = failureLogger{handle}
	}
	c := newConsumer(t, handler, tableHandlers, func(config *nsq.Config) {
		config.MaxInFlight = tablePrefetch
		if p.ownLimit > 0 || p.isCommand {
			config.MaxAttempts = uint16(p.ownLimit)
		}
		if p.noDelay {
			config.DefaultRequeueDelay = 0
		}
	})
	c.SetDialer(mesh.dial)
	if err := c.ConnectToNSQDs(mesh.addresses()); err != nil {
		t.Fatal(err)
	}
	return c.Stop
}

func (ch *tableChannel) job(body string) *tableJob {
	i, _ := strconv.Atoi(body)
	return ch.jobs[i]
}

var errTrouble = errors.New("trouble")

func (ch *tableChannel) handle(m *nsq.Message) error {
	job, now := ch.job(string(m.Body)), time.Since(ch.begin)
	defer time.Sleep(cmp.Or(job.takes, 10*time.Millisecond))
	if now < job.downUntil {
		time.Sleep(job.failsAfter)
	}
	switch {
	case now < job.downUntil && ch.isCommand:
		return Outage(errTrouble)
	case now < job.downUntil || job.isBad:
		return errTrouble
	case job.notYet != nil && m.Attempts == 1:
		return job.notYet(m)
	}
	ch.node.do(func() {
		job.succeeded = true
		ch.cost.wait = max(ch.cost.wait, now-max(job.at, job.downUntil))
		ch.countDown()
	})
	return nil
}

func (ch *tableChannel) countDown() {
	if ch.left--; ch.left == 0 {
		close(ch.ended)
	}
}

func (ch *tableChannel) publish(i int) {
	m, key := &fakeMessage{id: fmt.Sprintf("%016d", i), body: strconv.Itoa(i)}, ch.jobs[i].key
	if others, inUse := ch.behind[key]; inUse && ch.keyed {
		ch.behind[key] = append(others, m)
		return
	}
	ch.behind[key] = nil
	ch.node.waiting = append(ch.node.waiting, m)
}

// answered treats a FIN or REQ as a node does.
func (ch *tableChannel) answered(m *fakeMessage, words []string) {
	n := ch.node
	switch {
	case words[len(words)-1] == "unhandled" && !ch.isPlain():
		m.attempts--
		n.waiting = slices.Insert(n.waiting, 0, m)
	case words[0] == "FIN" || int(m.attempts) == ch.maxAttempts:
		ch.remove(ch.job(m.body))
	default:
		asked, _ := time.ParseDuration(words[2] + "ms")
		time.AfterFunc(max(asked, ch.delay(int(m.attempts))), func() { n.do(func() { n.waiting = append(n.waiting, m) }) })
	}
}

// remove ends a job, and frees its key.
func (ch *tableChannel) remove(job *tableJob) {
	if !job.isBad && !job.succeeded {
		ch.cost.givenUp++
		ch.countDown()
	}
	if others := ch.behind[job.key]; len(others) > 0 {
		ch.node.waiting, ch.behind[job.key] = append(ch.node.waiting, others[0]), others[1:]
	} else {
		delete(ch.behind, job.key)
	}
}
