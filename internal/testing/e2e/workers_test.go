package e2e

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// httpWorker is a program of the manual that receives its jobs over HTTP.
type httpWorker struct {
	interpreter, page, file string
	handlers                int
	work                    string // bills an order at $DATABASE
}

var (
	nodeWorker = httpWorker{"node", "developers.md", "orders.js", 10,
		`if (!(await fetch(process.env.DATABASE, {method: 'POST', body: order})).ok) throw new Error('status 500')`}
	pythonWorker = httpWorker{"python3", "developers.md", "orders.py", 10,
		`import os, urllib.request as web; web.urlopen(os.environ["DATABASE"], order)`}
	shellWorker = httpWorker{"bash", "http-workers.md", "worker.sh", 1,
		`curl -sSf --data-binary @- "$DATABASE" || return`}
)

// save writes the program to a file, and returns the command that runs it against the nodes at urls.
func (w httpWorker) save(t *testing.T, urls ...string) []string {
	needTools(t, w.interpreter)
	dir := t.TempDir()
	// A shorter timeout spares the tests long waits for a touch, and for a job whose answer was lost.
	hurried := strings.NewReplacer("concurrency: 10", "concurrency: 10, msgTimeoutMs: 12000", "concurrency=10", "concurrency=10, msg_timeout=12")
	saveListings(t, withWork(hurried.Replace(readManual(t, w.page)), w.work), dir)
	return append([]string{w.interpreter, filepath.Join(dir, w.file)}, urls...)
}

// withWork replaces the lines that stand for a worker's work by code.
func withWork(source, code string) string {
	return regexp.MustCompile(`\S.* stands for your work.*`).ReplaceAllLiteralString(source, code)
}

// newShop returns a folder with a self-signed certificate, and an empty token.
func newShop(t *testing.T) (dir string) {
	needTools(t, "openssl")
	dir = t.TempDir()
	mustRun(t, inFolder(dir, "sh", "-c", "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=nsqmesh "+
		"-addext subjectAltName=IP:127.0.0.1,DNS:localhost -keyout tls.key -out tls.pem && "+
		"mkdir secrets && cp tls.pem secrets/ca.pem && touch shop.token"))
	return dir
}

// The workers of the manual, under the policy of docs/dead-letters.md, neither lose, repeat nor give up a good job. The
// line that stands for their work is replaced by a request to a database that the test controls.
func TestWorkersForDevelopersSurviveABadDay(t *testing.T) {
	long(t)
	needTools(t, "curl", "jq")
	dir := newShop(t)
	t.Run("Go", func(t *testing.T) {
		t.Parallel()
		text := withWork(readManual(t, "developers.md"), `
			request, _ := http.NewRequestWithContext(ctx, "POST", os.Getenv("DATABASE"), bytes.NewReader(m.Body))
			if answer, err := http.DefaultClient.Do(request); err != nil || answer.StatusCode != 200 {
				return fmt.Errorf("not billed: %v", err)
			}`)
		saveListings(t, strings.ReplaceAll(text, "import (", `import ("bytes"; "net/http"`), dir)
		buildGoListing(t, dir)
		day := newBadDay(t, dir)
		day.runOverTCP("./orders", day.node.addr.TCP)
	})
	for _, worker := range []httpWorker{nodeWorker, pythonWorker, shellWorker} {
		t.Run(worker.interpreter, func(t *testing.T) {
			t.Parallel()
			newBadDay(t, dir).runOverHTTP(worker)
		})
	}
}

// So do the workers of deploy/examples that use NSQ's libraries.
func TestExampleWorkersSurviveABadDay(t *testing.T) {
	long(t)
	dir := newShop(t)
	save := func(t *testing.T, example, into, work string) (path string) {
		source, err := os.ReadFile("../../../deploy/examples/" + example)
		if err != nil {
			t.Fatal(err)
		}
		// Unlike the other libraries, nsqjs sends its token to a node that has no users, which refuses it.
		text := regexp.MustCompile(`, authSecret: [^}]*`).ReplaceAllString(string(source), "")
		path = filepath.Join(into, filepath.Base(example))
		if err := os.WriteFile(path, []byte(withWork(text, work)), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	t.Run("nsqjs", func(t *testing.T) {
		worker := save(t, "nsqjs/orders.js", installNSQJS(t), `
			const answer = await fetch(process.env.DATABASE, {method: 'POST', body: message.body})
			if (!answer.ok) throw new Error('not billed')`)
		day := newBadDay(t, dir)
		day.runOverTCP("node", worker, day.node.addr.TCP)
	})
	t.Run("pynsq", func(t *testing.T) {
		needTools(t, "python3")
		worker := save(t, "pynsq/worker.py", dir, `import os, urllib.request as web; web.urlopen(os.environ["DATABASE"], body)`)
		mustRun(t, exec.Command("python3", "-m", "py_compile", worker))
		if out, err := exec.Command("python3", "-c", "from nsq import Reader").CombinedOutput(); err != nil {
			t.Skipf("the worker compiles, but pynsq is not installed to run it: %s", out)
		}
		day := newBadDay(t, dir)
		day.runOverTCP("python3", worker, day.node.addr.LookupHTTP)
	})
}

// orderDatabase counts how often each order is billed. It refuses bad orders, and all orders while it is down.
type orderDatabase struct {
	t       *testing.T
	url     string
	down    atomic.Bool
	running atomic.Int64 // requests

	mu     sync.Mutex
	open   chan struct{} // requests wait until it is closed
	billed map[string]int
}

func startOrderDatabase(t *testing.T) *orderDatabase {
	db := &orderDatabase{t: t, open: make(chan struct{}), billed: map[string]int{}}
	close(db.open)
	server := httptest.NewServer(db)
	t.Cleanup(server.Close)
	db.url = server.URL
	return db
}

func (db *orderDatabase) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	order, _ := io.ReadAll(r.Body)
	db.mu.Lock()
	open := db.open
	db.mu.Unlock()
	db.running.Add(1)
	defer db.running.Add(-1)
	select {
	case <-open:
	case <-r.Context().Done(): // the order is billed although its worker is gone, as in a real database
	}
	if db.down.Load() || string(order) == "bad" {
		w.WriteHeader(http.StatusInternalServerError)
		return
	}
	db.mu.Lock()
	defer db.mu.Unlock()
	db.billed[string(order)]++
}

// hold makes requests wait until release is called, so that their jobs keep running.
func (db *orderDatabase) hold() (release func()) {
	open := make(chan struct{})
	db.mu.Lock()
	defer db.mu.Unlock()
	db.open = open
	return func() { close(open) }
}

func (db *orderDatabase) awaitRunning(jobs int) {
	db.t.Helper()
	testkit.Wait(db.t, fmt.Sprint(jobs, " running jobs"), func() bool { return db.running.Load() >= int64(jobs) })
}

func (db *orderDatabase) timesBilled(order string) int {
	db.mu.Lock()
	defer db.mu.Unlock()
	return db.billed[order]
}

// startWorker runs a command in dir that bills orders at this database.
func (db *orderDatabase) startWorker(dir string, command []string) *toolProcess {
	cmd := inFolder(dir, command...)
	cmd.Env = append(packagePaths(db.t), "DATABASE="+db.url, "no_proxy=127.0.0.1")
	return startCommand(db.t, new(process), cmd)
}

// orderBook holds the orders that a test has published.
type orderBook []string

// add adds n orders, and returns them as the body of a request to /mpub.
func (b *orderBook) add(n int) string {
	first := len(*b)
	for i := range n {
		*b = append(*b, fmt.Sprint("order-", first+i))
	}
	return strings.Join((*b)[first:], "\n")
}

// badDay takes a worker through a deploy, bad jobs and an outage.
type badDay struct {
	t        *testing.T
	dir      string
	node     *process
	database *orderDatabase
	handlers int       // how many jobs the worker runs at a time
	load     int       // multiplies the number of good orders
	good     orderBook // the orders that must be billed once
	bad      int64     // the number of orders that must become dead letters
}

func newBadDay(t *testing.T, dir string) *badDay {
	node := startNode(t, t.TempDir(), "--tls-cert="+dir+"/tls.pem", "--tls-key="+dir+"/tls.key")
	succeed(t, node, "channel", "create", "orders/billing")
	testkit.Wait(t, "the channel", func() bool { return len(node.topic("orders").Channels) > 0 })
	setPolicy := strings.Fields(strings.ReplaceAll(shellLines(readManual(t, "dead-letters.md"))[0], "'", ""))[1:]
	// With requeue-on-disconnect, the test need not wait for the timeout of a job that a worker leaves behind.
	wantWords(t, succeed(t, node, append(setPolicy, "requeue-on-disconnect=true")...), "about 4 hours, in 5 attempts")
	return &badDay{t: t, dir: dir, node: node, database: startOrderDatabase(t), handlers: 10, load: 10}
}

func (d *badDay) runOverTCP(command ...string) {
	d.stopUnderLoad(command, "the worker to take no more jobs", func() bool { return d.channel().ReadyCount == 0 })
	d.survive(d.database.startWorker(d.dir, command))
}

// runOverHTTP gives the worker a first address at which no node listens, and a proxy that counts its polls and touched jobs.
func (d *badDay) runOverHTTP(w httpWorker) {
	var polls, touches atomic.Int64
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: d.node.addr.HTTP})
	proxy.ModifyResponse = func(answer *http.Response) error {
		if answer.Request.URL.Path == "/touch" && answer.StatusCode == http.StatusOK {
			body, _ := io.ReadAll(answer.Body)
			answer.Body = io.NopCloser(bytes.NewReader(body))
			var touched api.Receipts
			_ = json.Unmarshal(body, &touched)
			touches.Add(int64(touched.Accepted))
		}
		if answer.Request.URL.Path == "/receive" {
			polls.Add(1)
		}
		return nil
	}
	server := httptest.NewServer(proxy)
	d.t.Cleanup(server.Close)
	command := w.save(d.t, fmt.Sprint("http://127.0.0.1:", freePort(d.t)), server.URL)
	d.handlers = w.handlers
	d.load = 1 // a job costs these programs far more CPU

	d.stopWhileWaiting(command, &polls)
	d.stopUnderLoad(command, "the worker to touch its jobs", func() bool { return touches.Load() >= int64(d.handlers) })
	const binary = "\xff\x00order\n"
	post(d.t, d.node.nsqd("/pub?topic=orders"), binary)
	d.good = append(d.good, binary)
	d.survive(d.database.startWorker(d.dir, command))
	wantWords(d.t, succeed(d.t, d.node, "dead-letter", "list", "orders", "-o", "json"), " 500")
}

func (d *badDay) survive(worker *toolProcess) {
	d.workOff("the deploy")
	if c := d.channel(); c.TimeoutCount+c.RequeueCount > 0 {
		d.t.Fatalf("the deploy cost attempts: %d timeouts and %d requeues", c.TimeoutCount, c.RequeueCount)
	}
	d.sendBadJobs()
	d.workOff("the bad jobs")
	d.takeDatabaseDown()
	d.workOff("the outage")
	worker.signal(syscall.SIGTERM)
	d.awaitExit(worker)
}

// stopWhileWaiting stops an idle worker, whose last polls then get jobs.
func (d *badDay) stopWhileWaiting(command []string, polls *atomic.Int64) {
	worker := d.database.startWorker(d.dir, command)
	testkit.Wait(d.t, "the worker to have started", func() bool { return polls.Load() >= 2 })
	testkit.Wait(d.t, "all handlers to poll", func() bool { return d.channel().ReadyCount >= int64(d.handlers) })
	worker.signal(syscall.SIGTERM)
	d.publish(d.handlers)
	d.awaitExit(worker)
}

// stopUnderLoad stops a worker whose handlers are all busy. Their jobs run until the condition holds.
func (d *badDay) stopUnderLoad(command []string, until string, holds func() bool) {
	release := d.database.hold()
	worker := d.database.startWorker(d.dir, command)
	d.publish(d.handlers * (d.load + 1))
	d.database.awaitRunning(d.handlers)
	worker.awaitSignalHandler()
	worker.signal(syscall.SIGTERM)
	testkit.Wait(d.t, until, holds)
	release()
	d.awaitExit(worker)
}

func (d *badDay) awaitExit(worker *toolProcess) {
	if status := worker.wait(); status != 0 {
		d.t.Fatalf("the worker ended with %d on SIGTERM", status)
	}
}

// sendBadJobs mixes so many bad jobs among good ones that a worker which pauses after a failure runs out of time.
func (d *badDay) sendBadJobs() {
	for range 3 * d.handlers / 2 {
		post(d.t, d.node.nsqd("/pub?topic=orders"), "bad")
		d.bad++
		d.publish(2 * d.load)
	}
	testkit.Wait(d.t, "only the bad jobs to be left", func() bool {
		c := d.channel()
		return c.Depth+c.InFlight == 0 && c.Deferred == d.bad
	})
}

// takeDatabaseDown begins an outage, and ends it just before the jobs' last attempt.
func (d *badDay) takeDatabaseDown() {
	d.database.down.Store(true)
	defer d.database.down.Store(false)
	d.publish(3 * d.load)
	testkit.Wait(d.t, "a job to fail", func() bool { return d.channel().Deferred > 0 })
	for attempt := 1; attempt < 5; attempt++ {
		if attempt > 1 {
			d.skipDelay()
		}
		testkit.Wait(d.t, "the worker to fail all jobs or to back off", func() bool {
			c := d.channel()
			return c.InFlight == 0 && (c.Depth == 0 || c.ReadyCount == 0)
		})
	}
}

// workOff waits until the channel is empty, and checks what has become of all jobs so far.
func (d *badDay) workOff(event string) {
	testkit.Wait(d.t, "an empty channel after "+event, func() bool {
		c := d.channel()
		if c.Depth+c.InFlight == 0 && c.Deferred > 0 {
			d.skipDelay()
		}
		return c.FinishCount+c.Lost.Total() == c.MessageCount
	})
	if got := d.node.topic("nsqmesh_dead").Depth; got != d.bad {
		d.t.Fatalf("after %s there are %d dead letters, want %d", event, got, d.bad)
	}
	for _, order := range d.good {
		if times := d.database.timesBilled(order); times != 1 {
			d.t.Fatalf("after %s, %s is billed %d times", event, order, times)
		}
	}
}

func (d *badDay) publish(orders int) {
	post(d.t, d.node.nsqd("/mpub?topic=orders"), d.good.add(orders))
}

// skipDelay stands for the minutes or hours until the next attempt.
func (d *badDay) skipDelay() { succeed(d.t, d.node, "channel", "retry", "orders/billing") }

func (d *badDay) channel() api.Channel { return d.node.topic("orders").Channels[0] }
