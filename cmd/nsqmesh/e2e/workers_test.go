package e2e

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/testkit"
)

// The workers of docs/developers.md, under the policy of docs/dead-letters.md, neither lose, repeat nor give up a good
// job. The line that stands for their work is replaced by a request to a database that the test controls.
func TestWorkersForDevelopersSurviveABadDay(t *testing.T) {
	long(t)
	needTools(t, "openssl")
	page := readManual(t, "developers.md")
	withWork := func(code string) string {
		return regexp.MustCompile(`\S.* stands for your work.*`).ReplaceAllLiteralString(page, code)
	}
	t.Run("Go", func(t *testing.T) {
		dir := t.TempDir()
		text := withWork(`
			request, _ := http.NewRequestWithContext(ctx, "POST", os.Getenv("DATABASE"), bytes.NewReader(m.Body))
			if answer, err := http.DefaultClient.Do(request); err != nil || answer.StatusCode != 200 {
				return fmt.Errorf("not billed: %v", err)
			}`)
		saveListings(t, strings.ReplaceAll(text, "import (", `import ("bytes"; "net/http"`), dir)
		buildGoListing(t, dir)
		day := newBadDay(t, dir)
		day.run("./orders", day.node.addr.TCP)
	})
	t.Run("Node.js", func(t *testing.T) {
		dir := installNSQJS(t)
		text := withWork(`
			const answer = await fetch(process.env.DATABASE, {method: 'POST', body: message.body})
			if (!answer.ok) throw new Error('not billed')`)
		// Unlike the other libraries, nsqjs sends its token to a node that has no users, which refuses it.
		saveListings(t, regexp.MustCompile(`, authSecret: [^}]*`).ReplaceAllString(text, ""), dir)
		day := newBadDay(t, dir)
		day.run("node", "orders.js", day.node.addr.TCP)
	})
	t.Run("Python", func(t *testing.T) {
		dir := t.TempDir()
		saveListings(t, withWork(`import os, urllib.request as web; web.urlopen(os.environ["DATABASE"], body)`), dir)
		needPynsq(t, dir)
		day := newBadDay(t, dir)
		day.run("python3", "worker.py", day.node.addr.LookupHTTP)
	})
}

// orderDatabase counts how often each order is billed. It refuses bad orders, and all orders while it is down.
type orderDatabase struct {
	open     chan struct{} // requests wait until it is closed
	down     atomic.Bool
	requests atomic.Int64

	mu     sync.Mutex
	billed map[string]int
}

func (db *orderDatabase) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	order, _ := io.ReadAll(r.Body)
	db.requests.Add(1)
	select {
	case <-db.open:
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

// badDay takes a worker through a deploy, bad jobs and an outage.
type badDay struct {
	t        *testing.T
	dir      string
	node     *process
	database orderDatabase
	good     []string // the orders that must be billed once
	bad      int64    // the number of orders that must become dead letters
}

func newBadDay(t *testing.T, dir string) *badDay {
	_, security, _ := strings.Cut(readManual(t, "tutorial.md"), "## Secure the mesh")
	createCertificate := shellLines(security)[0]
	mustRun(t, inFolder(dir, "sh", "-c", createCertificate))
	if err := os.WriteFile(filepath.Join(dir, "shop.token"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	node := startNode(t, t.TempDir(), "--tls-cert="+dir+"/tls.pem", "--tls-key="+dir+"/tls.key")
	succeed(t, node, "channel", "create", "orders/billing")
	testkit.Wait(t, "the channel", func() bool { return len(node.topic("orders").Channels) > 0 })
	setPolicy := strings.Fields(strings.ReplaceAll(shellLines(readManual(t, "dead-letters.md"))[0], "'", ""))[1:]
	// With requeue-on-disconnect, the test need not wait for the timeout of a job that a worker leaves behind.
	wantWords(t, succeed(t, node, append(setPolicy, "requeue-on-disconnect=true")...), "about 4 hours, in 5 attempts")
	return &badDay{
		t: t, dir: dir, node: node,
		database: orderDatabase{open: make(chan struct{}), billed: map[string]int{}},
	}
}

func (d *badDay) run(command ...string) {
	server := httptest.NewServer(&d.database)
	d.t.Cleanup(server.Close)
	start := func() *toolProcess {
		cmd := inFolder(d.dir, command...)
		cmd.Env = []string{"DATABASE=" + server.URL, "no_proxy=127.0.0.1"}
		return startCommand(d.t, d.node, cmd)
	}
	d.stopUnderLoad(start())
	worker := start()
	d.workOff("the deploy")
	d.sendBadJobs()
	d.workOff("the bad jobs")
	d.takeDatabaseDown()
	d.workOff("the outage")
	worker.interrupt()
}

func (d *badDay) stopUnderLoad(worker *toolProcess) {
	d.publish(100)
	testkit.Wait(d.t, "ten running jobs", func() bool { return d.database.requests.Load() >= 10 })
	worker.signal(syscall.SIGTERM)
	testkit.Wait(d.t, "the worker to take no more jobs", func() bool { return d.channel().ReadyCount == 0 })
	close(d.database.open)
	if status := worker.wait(); status != 0 {
		d.t.Fatalf("the worker ended with %d on SIGTERM", status)
	}
}

// sendBadJobs mixes so many bad jobs among good ones that a worker which pauses after a failure runs out of time.
func (d *badDay) sendBadJobs() {
	for range 15 {
		post(d.t, d.node.nsqd("/pub?topic=orders"), "bad")
		d.bad++
		d.publish(20)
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
	d.publish(30)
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
	if got := d.node.topic("orders_dead").Depth; got != d.bad {
		d.t.Fatalf("after %s there are %d dead letters, want %d", event, got, d.bad)
	}
	d.database.mu.Lock()
	defer d.database.mu.Unlock()
	for _, order := range d.good {
		if times := d.database.billed[order]; times != 1 {
			d.t.Fatalf("after %s, %s is billed %d times", event, order, times)
		}
	}
}

func (d *badDay) publish(orders int) {
	first := len(d.good)
	for i := range orders {
		d.good = append(d.good, fmt.Sprint("order-", first+i))
	}
	post(d.t, d.node.nsqd("/mpub?topic=orders"), strings.Join(d.good[first:], "\n"))
}

// skipDelay stands for the minutes or hours until the next attempt.
func (d *badDay) skipDelay() { succeed(d.t, d.node, "channel", "retry", "orders/billing") }

func (d *badDay) channel() api.Channel { return d.node.topic("orders").Channels[0] }
