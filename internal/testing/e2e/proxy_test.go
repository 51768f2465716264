package e2e

import (
	"fmt"
	"net"
	"net/http"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// The manual's workers know only the address of an HAProxy. They lose no replicated job in a rolling restart and a kill.
func TestWorkersBehindHAProxyLoseNoJob(t *testing.T) {
	long(t)
	needTools(t, "haproxy")
	dir := t.TempDir()
	mesh := startReplicas(t, "--stop-grace=2s")
	succeed(t, mesh.nodes[0], "channel", "create", "orders/billing")
	proxy := startHAProxy(t, mesh.nodes, "mode tcp")
	database := startOrderDatabase(t)
	var orders orderBook
	publish := func(url string, n int) {
		body := orders.add(n)
		testkit.Retry(t, func() error {
			if status, answer := request(http.MethodPost, url+"/mpub?topic=orders", strings.NewReader(body)); status != http.StatusOK {
				return fmt.Errorf("publish at %s: %d %s", url, status, answer)
			}
			return nil
		})
	}
	var workers []*toolProcess
	for _, w := range []httpWorker{nodeWorker, pythonWorker} {
		workers = append(workers, database.startWorker(dir, w.save(t, proxy)))
	}
	awaitWorkers := func() {
		for _, worker := range workers {
			printed := len(worker.out.String())
			testkit.Wait(t, worker.cmd.Args[0]+" to bill an order", func() bool {
				publish(proxy, 1)
				return len(worker.out.String()) > printed
			})
		}
	}
	awaitBilled := func(event string) {
		testkit.Wait(t, "every order to be billed after "+event, func() bool {
			return !slices.ContainsFunc(orders, func(order string) bool { return database.timesBilled(order) == 0 })
		})
	}

	// The workers have twenty handlers. So with ten jobs some polls wait, and with sixty the node has a backlog.
	strike := func(node *process, signal syscall.Signal, jobs int) {
		release := database.hold()
		publish(node.nsqd(""), jobs)
		database.awaitRunning(1)
		node.Signal(signal)
		release()
		publish(proxy, 20)
		node.Await()
	}
	awaitWorkers()
	for i, jobs := range []int{10, 60, 10} {
		strike(mesh.nodes[i], syscall.SIGTERM, jobs)
		mesh.nodes[i].start()
		mesh.awaitFullGroups()
	}
	awaitBilled("the rolling restart")
	strike(mesh.nodes[0], syscall.SIGKILL, 60)
	awaitBilled("the kill")
	awaitWorkers()
	awaitAllFinished(t, mesh.nodes[1:])
}

// In mode http, any request may go to a node that is just starting or stopping, also the answer to another node's job.
func TestRestartsAndDeploysBehindHAProxyRepeatNoJob(t *testing.T) {
	long(t)
	needTools(t, "haproxy")
	mesh := startReplicas(t, "--stop-grace=30s")
	succeed(t, mesh.nodes[0], "channel", "create", "orders/billing")
	shop := newPackageShop(t, startHAProxy(t, mesh.nodes, "mode http\n    option abortonclose"))
	shop.start("publish")
	workers := shop.start("work")
	for turn := range 6 {
		// The health check takes seconds to notice a restart, so the proxy goes on sending requests to the node.
		node := mesh.nodes[turn%3]
		next := shop.start("work")
		node.Signal(syscall.SIGTERM)
		for _, old := range workers {
			old.awaitSignalHandler()
			old.signal(syscall.SIGTERM)
		}
		node.Await()
		node.start()
		shop.awaitExit(workers)
		workers = next
		mesh.awaitFullGroups()
	}
	shop.awaitAllJobs("the restarts", workers)

	// A job whose answer was dropped stays in flight until it runs again.
	for _, publisher := range shop.byMode["publish"] {
		publisher.signal(syscall.SIGKILL)
		publisher.wait()
	}
	awaitAllFinished(t, mesh.nodes)
	ran := shop.printed("work")
	for body := range shop.printed("publish") {
		if ran[body] > 1 {
			t.Errorf("%s has run %d times", body, ran[body])
		}
	}
}

// awaitAllFinished waits until some nodes have no unfinished job in the channel orders/billing.
func awaitAllFinished(t *testing.T, nodes []*process) {
	t.Helper()
	testkit.Wait(t, "the workers to finish all jobs", func() bool {
		return !slices.ContainsFunc(nodes, func(p *process) bool {
			c := p.topic("orders").channel("billing")
			return c.Depth+c.InFlight+c.Deferred > 0
		})
	})
}

// startHAProxy runs the configuration of docs/proxies.md in front of three nodes, and returns its URL for HTTP clients.
// mode holds the settings of the mode for those clients.
func startHAProxy(t *testing.T, nodes []*process, mode string) (url string) {
	_, config, _ := strings.Cut(readManual(t, "proxies.md"), "```haproxy\n")
	config, _, _ = strings.Cut(config, "```")
	address := fmt.Sprint("127.0.0.1:", freePort(t))
	replacements := []string{"bind :4150", fmt.Sprint("bind 127.0.0.1:", freePort(t)), "bind :4151", "bind " + address + "\n    " + mode, " port 4151", ""}
	for i, node := range nodes {
		host := fmt.Sprint("10.0.0.", i+1)
		_, checked, _ := net.SplitHostPort(node.addr.HTTP) // here each node has another port for health checks
		replacements = append(replacements, host+":4150", node.addr.TCP+" port "+checked, host+":4151", node.addr.HTTP)
	}
	config = strings.NewReplacer(replacements...).Replace(config)
	if strings.Contains(config, "10.0.0.") || strings.Contains(config, "bind :") {
		t.Fatalf("the configuration has addresses that are not the test's:\n%s", config)
	}
	launchHAProxy(t, config)
	url = "http://" + address
	testkit.Wait(t, "HAProxy", func() bool {
		status, _ := request(http.MethodGet, url+"/ping", nil)
		return status == http.StatusOK
	})
	return url
}

// launchHAProxy runs HAProxy until the test ends. It does not wait for it to listen.
func launchHAProxy(t *testing.T, config string) {
	// Without -n, HAProxy allocates memory for as many connections as it may open files.
	startCommand(t, new(process), exec.Command("haproxy", "-db", "-n", "500", "-f", tempFile(t, config)))
}
