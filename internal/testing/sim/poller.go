package sim

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/internal/testing/model"
)

// pollArgs are the arguments of the step "consume" for a worker that uses HTTP. It holds up to ready jobs, and answers
// those of one poll together. A poll lasts as long as wait says, unless the worker leaves it after hang-up. With at=any
// it answers at each node in turn, and with stale=yes it also sends receipts that it has used.
//
// Only this worker has the answers reject, postpone late and keep. Late finishes a job after its timeout. Keep treats
// a long job as the packages do (longjobs.go).
const pollArgs = " by=http wait=D hang-up=D at=any stale=yes"

// poller is a consumer that uses HTTP.
type poller struct {
	*consumer
	name         string
	wait, hangUp time.Duration
	atAnyNode    bool
	sendsStale   bool

	busy chan struct{} // has an element for each job
	jobs sync.WaitGroup

	// The world's lock guards these.
	interrupted map[string]bool // receipts that a touch has listed as cancelled
	lost        map[string]bool // receipts that are stale for good
	requests    int             // with receipts
	seen        map[string]bool // bodies that have had the answer postpone or late
	spent       []polledJob     // the last one that was answered, if any
}

// polledJob is a delivery to a poller.
type polledJob struct {
	id, body, receipt string
	known             *model.Receipt
}

func newPoller(c *consumer, s Step) *poller {
	if c.serial {
		c.ready = 1
	}
	return &poller{
		consumer: c, name: fmt.Sprint("worker", s.number("id", 1)), wait: s.duration("wait", 4*time.Second),
		hangUp: s.duration("hang-up", 0), atAnyNode: s.text("at", "") != "", sendsStale: s.text("stale", "") != "",
		busy: make(chan struct{}, max(c.ready, 1)), seen: map[string]bool{}, interrupted: map[string]bool{}, lost: map[string]bool{},
	}
}

// run polls until ctx ends. Its jobs go on while its node is away.
func (p *poller) run(ctx context.Context) {
	working, abandon := context.WithCancel(context.Background())
	defer abandon()
	defer context.AfterFunc(ctx, func() {
		if p.politely.Load() {
			sleep.For(working, p.work+time.Second)
		}
		abandon()
	})()
	for ctx.Err() == nil {
		p.session(ctx, working)
		sleep.For(ctx, time.Second)
	}
	p.jobs.Wait()
}

// session polls until a poll fails or ctx ends.
func (p *poller) session(ctx, working context.Context) {
	w := p.w
	conn, err := w.dial(ctx, ip(p.Node)+nsqdPort)
	if err != nil {
		return
	}
	var ended func()
	w.tell(func(m *model.Model) { ended = m.Poll(p.Consumer) })
	all, ok := p.poll(ctx, conn, 0, true) // without a wait, so that the model soon knows of the channel
	var serial *shift
	if ok && p.serial {
		var end func()
		serial, end = p.beginShift(ctx)
		defer end()
	}
	// Any poll creates its channel, but to say so each time would keep the model from judging a channel that is in steady use.
	mayCreate := w.script.has("delete") || strings.Contains(w.script.String(), "idle-delete")
	for jobs := all; ok; all = append(all, jobs...) {
		if p.start(working, jobs, serial); !p.awaitRoom(ctx, len(jobs) == 0) {
			w.closing.Go(func() { p.leave(all, ended) })
			return
		}
		if conn, err = w.dial(w.lasting, ip(p.Node)+nsqdPort); err != nil {
			break
		}
		jobs, ok = p.poll(ctx, conn, p.wait, mayCreate)
	}
	w.tell(func(*model.Model) { ended() })
}

// awaitRoom waits until the next poll is due, and reports whether there is one.
func (p *poller) awaitRoom(ctx context.Context, gotNothing bool) bool {
	if gotNothing && (p.wait == 0 || p.hangUp > 0) {
		sleep.For(ctx, max(p.hangUp, 300*time.Millisecond))
	}
	select {
	case p.busy <- struct{}{}:
		<-p.busy
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

// leave tells the model when the node has no more jobs of a worker that has stopped polling.
func (p *poller) leave(jobs []polledJob, ended func()) {
	for {
		var left time.Duration
		p.w.tell(func(*model.Model) {
			for _, j := range jobs {
				left = max(left, j.known.Left())
			}
		})
		if left == 0 || !sleep.For(p.w.lasting, min(left, 100*time.Millisecond)) {
			p.w.tell(func(*model.Model) { ended() })
			return
		}
	}
}

// poll asks for as many jobs as the worker has room for. It returns those to work on, and whether the node serves it.
func (p *poller) poll(ctx context.Context, conn net.Conn, wait time.Duration, mayCreate bool) (jobs []polledJob, ok bool) {
	w, room := p.w, cap(p.busy)-len(p.busy)
	created := func(model.Outcome) {}
	if mayCreate {
		w.tell(func(m *model.Model) { created = m.Subscribe(p.Node, p.Topic, p.Channel) })
	}
	if p.hangUp > 0 && wait > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, p.hangUp)
		defer cancel()
	}
	query := url.Values{
		"topic": {p.Topic}, "channel": {p.Channel}, "client_id": {p.name}, "max": {fmt.Sprint(max(room, 1))}, "wait": {wait.String()},
	}
	read := w.request(conn, "/receive", query, "", wait+patience/4)

	// To the node this is a closed connection. But the model sees what the node still writes, and so need not guess.
	var gotAfterHangUp func(jobs int)
	stop := context.AfterFunc(ctx, func() {
		w.say("  %v hangs up", p)
		w.tell(func(m *model.Model) { gotAfterHangUp = m.HangUp(p.Consumer) })
		conn.(interface{ SendEOF() }).SendEOF()
	})
	status, text := read()
	hungUp := !stop()
	jobs = p.receive(status, text)
	if len(jobs) > max(room, 1) {
		w.broken("limit", "%v got %d jobs with max=%d", p, len(jobs), room)
	}
	w.tell(func(*model.Model) {
		if status == http.StatusOK && (!hungUp || len(jobs) > 0) {
			created(model.OK)
		} else {
			created(model.Unknown)
		}
		if gotAfterHangUp != nil {
			gotAfterHangUp(len(jobs))
		}
	})
	for i := range jobs {
		if hungUp {
			jobs[i].receipt = "" // the worker has not read it
		}
	}
	return jobs, status == http.StatusOK || hungUp
}

// receive tells the model of the jobs in the answer to a poll.
func (p *poller) receive(status int, text string) (jobs []polledJob) {
	var got struct {
		Messages []struct {
			ID, Receipt, Body string
			Attempts          int
			Timestamp         time.Time
		}
	}
	if status != http.StatusOK || json.Unmarshal([]byte(text), &got) != nil {
		p.w.say("  %v is told %d %s", p, status, text)
	}
	for _, one := range got.Messages {
		p.delivered(one.ID, one.Body, one.Attempts, one.Timestamp)
		p.w.tell(func(m *model.Model) {
			jobs = append(jobs, polledJob{one.ID, one.Body, one.Receipt, m.Receipt(p.Consumer, one.Body)})
		})
	}
	return jobs
}

// start begins the jobs of a poll, in one group for each answer.
func (p *poller) start(working context.Context, jobs []polledJob, serial *shift) {
	groups := map[string][]polledJob{}
	for _, j := range jobs {
		answer := p.answerFor(j)
		groups[answer] = append(groups[answer], j)
		p.busy <- struct{}{}
	}
	for answer, group := range groups {
		handle := func() bool { return p.handle(working, answer, group) }
		run := func() { handle() }
		if serial != nil {
			run = serial.enqueue(group[0].body, handle)
		}
		p.jobs.Go(func() {
			run()
			for range group {
				<-p.busy
			}
		})
	}
}

func (p *poller) answerFor(j polledJob) string {
	if j.receipt == "" {
		return "ignore"
	}
	isDue := numberOf(j.body)%p.every == 0
	if p.answer == "postpone" || p.answer == "late" { // only once, or the job would never end
		p.w.tell(func(*model.Model) { isDue, p.seen[j.body] = isDue && !p.seen[j.body], true })
	}
	if !isDue {
		return "finish"
	}
	return p.answer
}

var verdicts = map[string]model.Verdict{
	"finish": model.Finish, "touch": model.Finish, "late": model.Finish, "keep": model.Finish,
	"requeue": model.Fail, "reject": model.Reject, "postpone": model.Postpone,
}

// handle works on some jobs and answers them, unless the worker ends first.
func (p *poller) handle(working context.Context, answer string, jobs []polledJob) (finished bool) {
	switch answer {
	case "touch":
		workLong(working, p.work, func() { p.submit(working, model.Touch, jobs) })
	case "keep":
		return p.keep(working, jobs)
	case "late":
		sleep.For(working, msgTimeout+2*time.Second)
	default:
		sleep.For(working, p.jobTime(numberOf(jobs[0].body)))
	}
	if working.Err() != nil || answer == "ignore" {
		return false
	}
	var spent []polledJob
	if p.sendsStale {
		p.w.tell(func(*model.Model) { spent = p.spent })
	}
	accepted := p.submit(working, verdicts[answer], slices.Concat(spent, jobs))
	if accepted && p.sendsStale {
		p.w.tell(func(*model.Model) { p.spent = jobs[:1] })
		p.jobs.Go(func() {
			if sleep.For(working, p.work/4) { // when a job that came back at once is in flight again
				p.submit(working, model.Finish, jobs)
			}
		})
	}
	return accepted && verdicts[answer] == model.Finish
}

// submit sends a verdict, and once more to the worker's own node if the outcome is unknown. It reports whether a node
// has accepted the receipts of all jobs that had had no answer.
func (p *poller) submit(working context.Context, v model.Verdict, jobs []polledJob) (accepted bool) {
	first := p.Node
	p.w.tell(func(m *model.Model) {
		if members := m.Members(); p.atAnyNode && len(members) > 0 {
			first = members[p.requests%len(members)]
		}
		p.requests++
	})
	for _, node := range []int{first, p.Node} {
		conn, err := p.w.dial(working, ip(node)+nsqdPort)
		if err != nil {
			continue
		}
		if p.submitOver(conn, v, jobs) {
			break
		}
	}
	p.w.tell(func(*model.Model) {
		accepted = !slices.ContainsFunc(jobs, func(j polledJob) bool { return !j.known.IsSpent() })
	})
	return accepted
}

// submitOver makes one request with receipts, and reports whether its outcome is known.
func (p *poller) submitOver(conn net.Conn, v model.Verdict, jobs []polledJob) (known bool) {
	var ends []func(model.Outcome)
	var receipts, names []string
	p.w.tell(func(*model.Model) {
		for _, j := range jobs {
			ends = append(ends, j.known.Answer(v, p.delay))
			receipts, names = append(receipts, j.receipt), append(names, model.Name(j.body))
		}
	})
	query := url.Values{"receipt": receipts[:1]}
	if v == model.Fail || v == model.Postpone {
		query.Set("delay", p.delay.String())
	}
	if v == model.Touch && p.answer == "keep" {
		query.Set("renew", "true")
	}
	p.w.say("  %v answers %v at %v: %s", p, names, conn.RemoteAddr(), v)
	status, text := p.w.request(conn, "/"+string(v), query, strings.Join(receipts[1:], "\n"), model.AnswerTime)()
	p.w.say("  %v is told of %v: %d %.300s", p, names, status, text)

	type refusal struct{ Receipt, Cause string }
	var got struct {
		Accepted  int
		Stale     []refusal
		Cancelled []string
	}
	known = (status == http.StatusOK || status == http.StatusGone) && json.Unmarshal([]byte(text), &got) == nil
	if known && (got.Accepted+len(got.Stale) != len(jobs) || (status == http.StatusGone) != (got.Accepted == 0)) {
		p.w.broken("receipt", "a %s of %d jobs is answered with %d %s", v, len(jobs), status, text)
	}
	causes := map[string]string{}
	for _, one := range got.Stale {
		causes[one.Receipt] = one.Cause
	}
	isSettled := known
	p.w.tell(func(*model.Model) {
		for i, j := range jobs {
			if slices.Contains(got.Cancelled, j.receipt) {
				p.interrupted[j.receipt] = true
				j.known.Cancelled()
			}
			switch cause := causes[j.receipt]; {
			case !known, cause == "node_gone" && p.answer == "keep": // that node may come back
				isSettled = false
				ends[i](model.Unknown)
			case cause != "":
				p.lost[j.receipt] = true
				ends[i](model.Refused)
			default:
				ends[i](model.OK)
			}
		}
	})
	return isSettled
}

// request sends a worker's POST. It returns the function that reads the answer and closes the connection. The status is 0
// if there is no answer in time.
func (w *world) request(conn net.Conn, path string, query url.Values, body string, within time.Duration) func() (status int, text string) {
	w.use("POST " + path)
	request, err := http.NewRequest(http.MethodPost, "http://"+conn.RemoteAddr().String()+path+"?"+query.Encode(), strings.NewReader(body))
	must(err)
	if w.users.client != "" {
		request.Header.Set("Authorization", "Bearer "+w.users.client)
	}
	_ = conn.SetDeadline(time.Now().Add(within))
	_ = request.Write(conn) // the read reports a broken connection
	return func() (int, string) {
		defer conn.Close()
		response, err := http.ReadResponse(bufio.NewReader(conn), request)
		if err != nil {
			return 0, err.Error()
		}
		defer response.Body.Close()
		content, err := io.ReadAll(response.Body)
		if err != nil {
			return 0, err.Error()
		}
		return response.StatusCode, strings.TrimSpace(string(content))
	}
}

// firstPoller is the id of the first worker of a plan that uses HTTP.
const firstPoller = 40

// employPollers gives a channel workers that use HTTP. They begin while the mesh is calm, and mostly stay for the faults.
func (p *planner) employPollers() {
	topic := "topic=" + pick(p, p.topics...)
	queue, workers := topic+" channel="+pick(p, p.channels...), 1+p.IntN(2)
	for i := range workers {
		p.add("consume id=%d by=http node=NODE %s ready={1,5,20} work={10ms,300ms,2s} {,at=any,at=any} {,stale=yes} "+
			"{wait=0s,wait=1s,,,hang-up=700ms} answer={finish,requeue,postpone,postpone,reject,touch,late,ignore} every={3,7} {,delay=2s}",
			firstPoller+i, queue)
	}
	p.add("wait for={1ms,2s}")
	p.add("traffic node=NODE %s {count=12 every=300ms,count=24 by=tcp-batch}", topic)
	p.add("wait for={4s,4s,15s}")
	if p.IntN(3) == 0 {
		p.add("close id=%d how={politely,abruptly}", firstPoller)
	}
}
