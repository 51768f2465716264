package e2e

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/certtest"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// These tests take both packages through the same faults. Each package has its own tests beside its code.

// shopPrograms print the body of each job that they publish or begin. A question mark follows one that was resent.
var shopPrograms = [][]string{{"node", "testdata/packages/shop.js"}, {"python3", "testdata/packages/shop.py"}}

// packagePaths returns the variables by which Node.js and Python find our packages.
func packagePaths(t testing.TB) []string {
	clients, err := filepath.Abs("../../../httpapi/clients")
	modules := t.TempDir()
	if err == nil {
		err = os.Symlink(clients+"/nodejs", modules+"/nsqmesh")
	}
	if err != nil {
		t.Fatal(err)
	}
	pythonPath := append(filepath.SplitList(os.Getenv("PYTHONPATH")), clients+"/python")
	return []string{"NODE_PATH=" + modules, "PYTHONPATH=" + strings.Join(pythonPath, ":"), "PYTHONDONTWRITEBYTECODE=1"}
}

// awaitSignalHandler waits until a program handles SIGTERM. Python's first jobs can begin a moment before that.
func (p *toolProcess) awaitSignalHandler() {
	p.t.Helper()
	testkit.Wait(p.t, "a handler for SIGTERM", func() bool {
		status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.cmd.Process.Pid))
		_, mask, _ := strings.Cut(string(status), "SigCgt:")
		var caught uint64
		_, _ = fmt.Sscanf(mask, "%x", &caught)
		return caught&(1<<(syscall.SIGTERM-1)) != 0
	})
}

// packageShop runs shopPrograms, and counts their jobs.
type packageShop struct {
	t      *testing.T
	env    []string
	caFile string
	byMode map[string][]*toolProcess
}

func newPackageShop(t *testing.T, addresses ...string) *packageShop {
	needTools(t, "node", "python3")
	env := append(packagePaths(t), "NSQMESH_ADDRESS="+strings.Join(addresses, ","))
	return &packageShop{t: t, env: env, byMode: map[string][]*toolProcess{}}
}

// start runs the program of each language, and waits for their first jobs.
func (s *packageShop) start(mode string) (started []*toolProcess) {
	for _, program := range shopPrograms {
		cmd := exec.Command(program[0], program[1], mode, s.caFile)
		cmd.Env = s.env
		started = append(started, startCommand(s.t, new(process), cmd))
	}
	s.byMode[mode] = append(s.byMode[mode], started...)
	for _, p := range started {
		testkit.Wait(s.t, fmt.Sprint("the first job of ", p.cmd.Args), func() bool { return p.out.String() != "" })
	}
	return started
}

func (s *packageShop) awaitExit(programs []*toolProcess) {
	for _, p := range programs {
		if status := p.wait(); status != 0 {
			s.t.Fatalf("%v ended with %d", p.cmd.Args, status)
		}
	}
}

// printed counts the whole lines of all programs with a mode.
func (s *packageShop) printed(mode string) map[string]int {
	counts := map[string]int{}
	for _, p := range s.byMode[mode] {
		for line := range strings.Lines(p.out.String()) {
			if body, isWhole := strings.CutSuffix(line, "\n"); isWhole {
				counts[body]++
			}
		}
	}
	return counts
}

// awaitAllJobs waits until the publishers and some workers go on, and then until all jobs so far have run.
func (s *packageShop) awaitAllJobs(event string, workers []*toolProcess) {
	for _, p := range slices.Concat(s.byMode["publish"], workers) {
		enough := len(p.out.String()) + 500
		testkit.Wait(s.t, fmt.Sprint(p.cmd.Args, " to go on after ", event), func() bool { return len(p.out.String()) > enough })
	}
	published := s.printed("publish")
	testkit.Retry(s.t, func() error {
		ran := s.printed("work")
		for body := range published {
			if ran[strings.TrimSuffix(body, "?")] == 0 {
				return fmt.Errorf("%s is missing after %s", body, event)
			}
		}
		return nil
	})
}

func TestPackagesLoseNoJobInFaultsAndRepeatNoneInDeploys(t *testing.T) {
	long(t)
	m := newSecuredMesh(t, certtest.New(t))
	token := m.editUsers("create", "--token", "shop", "--publish=orders", "--consume=orders:billing")
	var addresses []string
	for range 3 {
		https := freeAddress(t)
		flags := slices.Concat(fixedPorts(t), m.flags(), []string{"--https-address=" + https, "--stop-grace=5s"})
		for _, n := range m.nodes {
			flags = append(flags, "--gossip-seed="+n.addr.Gossip)
		}
		m.nodes, addresses = append(m.nodes, startNode(t, t.TempDir(), flags...)), append(addresses, https)
	}
	awaitReplicas := func() { m.asRoot("mesh", "--check", "--expect=3", "--wait=3m") }
	awaitReplicas()
	m.asRoot("channel", "create", "orders/billing")
	m.asRoot("policy", "change", "orders", "replicas=3")
	awaitReplicas()
	shop := newPackageShop(t, addresses...)
	shop.env, shop.caFile = append(shop.env, "NSQMESH_TOKEN="+token), m.file("ca.pem")
	shop.start("publish")

	workers := shop.start("work")
	for range 20 {
		next := shop.start("work")
		for _, old := range workers {
			old.awaitSignalHandler()
			old.signal(syscall.SIGTERM)
		}
		shop.awaitExit(workers)
		workers = next
	}
	shop.awaitAllJobs("the deploys", workers)
	ran := shop.printed("work")
	for body := range shop.printed("publish") {
		if ran[body] > 1 {
			t.Errorf("the deploys made %s run %d times", body, ran[body])
		}
	}

	// Each fault strikes the node that the programs have last failed over to.
	m.nodes[0].Signal(syscall.SIGKILL)
	m.nodes[0].Await()
	shop.awaitAllJobs("a kill", workers)
	m.nodes[0].start()
	awaitReplicas()

	m.nodes[1].hang()
	shop.awaitAllJobs("a freeze", workers)
	m.nodes[1].Signal(syscall.SIGCONT)

	for _, i := range []int{2, 0, 1} {
		awaitReplicas()
		m.nodes[i].stop()
		m.nodes[i].start()
	}
	shop.awaitAllJobs("a rolling restart", workers)
}

// Workers stop while jobs keep arriving, so that many a stop crosses the response to a poll.
func TestStopsOfThePackagesStrandNoJob(t *testing.T) {
	long(t)
	for name, startProxy := range map[string]func(t *testing.T, front, node string){
		"no proxy":           nil,
		"nginx":              startNginx,
		"HAProxy, mode tcp":  haproxyWith("mode tcp"),
		"HAProxy, mode http": haproxyWith("mode http\n option abortonclose"),
	} {
		t.Run(name, func(t *testing.T) {
			node := startNode(t, t.TempDir())
			front := node.addr.HTTP
			if startProxy != nil {
				front = freeAddress(t)
				startProxy(t, front, node.addr.HTTP)
			}
			go func() {
				for i := 0; t.Context().Err() == nil; i++ {
					request(http.MethodPost, node.nsqd("/pub?topic=orders"), strings.NewReader(fmt.Sprint(i)))
					time.Sleep(time.Millisecond)
				}
			}()
			shop := newPackageShop(t, front)
			shop.awaitExit(shop.start("flap"))
			c := node.topic("orders").Channels[0]
			if ran := len(shop.printed("flap")); c.InFlight+c.TimeoutCount > 0 || c.FinishCount != int64(ran) {
				t.Errorf("%d jobs ran, %d are finished, and %d are stranded", ran, c.FinishCount, c.InFlight+c.TimeoutCount)
			}
		})
	}
}

func haproxyWith(settings string) func(t *testing.T, front, node string) {
	return func(t *testing.T, front, node string) {
		needTools(t, "haproxy")
		config := fmt.Sprintf("listen http\n %s\n bind %s\n server node %s\n", settings, front, node)
		launchHAProxy(t, config)
	}
}

func startNginx(t *testing.T, front, node string) {
	needTools(t, "nginx")
	config := fmt.Sprintf(`daemon off; master_process off; pid nginx.pid; events {}
		http {
			access_log off;
			client_body_temp_path .; proxy_temp_path .; fastcgi_temp_path .; uwsgi_temp_path .; scgi_temp_path .;
			upstream nsqmesh { server %s; keepalive 16; }
			server {
				listen %s;
				location / { proxy_pass http://nsqmesh; proxy_http_version 1.1; proxy_set_header Connection ""; }
			}
		}`, node, front)
	startCommand(t, new(process), exec.Command("nginx", "-e", "stderr", "-p", t.TempDir(), "-c", tempFile(t, config)))
}
