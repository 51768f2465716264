package e2e

import (
	"context"
	"debug/elf"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// The commands of docs/kubernetes.md and its appendix work in their order, with the real Helm and control plane, and under traffic: an
// upgrade moves no message, a scale-down drains, and no acknowledged message is lost.
func TestCommandsInKubernetesDocsWork(t *testing.T) {
	long(t)
	needPrograms(t, "etcd", "kube-apiserver", "kube-controller-manager", "kube-scheduler", "kubectl", "helm", "openssl")
	needStaticProgram(t)
	if !inHub(t, machines) {
		return
	}
	c := newKubernetes(t)
	page := readManual(t, "kubernetes.md") + readManual(t, "appendix/kubernetes.md")
	steps := []struct {
		command string
		around  func(run func() string)
	}{
		{" install ", c.install}, {"token-programs", c.copyToken}, {"password-admin", c.logIn}, {"image.tag=2", c.upgrade}, {"nodes=5", c.scaleUp},
		{"--for=delete", c.scaleDown}, {" uninstall ", c.uninstall}, {"rollout status", c.plainManifests},
	}
	for _, line := range shellLines(page) {
		if len(steps) > 0 && strings.Contains(line, steps[0].command) {
			steps[0].around(func() string { return c.run(line) })
			steps = steps[1:]
		} else {
			c.run(line)
		}
	}
	if len(steps) > 0 {
		t.Errorf("the page has no command with %q", steps[0].command)
	}
}

const machines = 5

func needStaticProgram(t *testing.T) {
	f, err := elf.Open(program)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if f.Section(".interp") != nil {
		t.Skip("the image has no libraries: set CGO_ENABLED=0, as make does")
	}
}

// waitLong waits for steps of Kubernetes, which are many waits in a row.
func waitLong(t *testing.T, what string, cond func() bool) {
	t.Helper()
	inTime := testkit.Poll(4*patience, kubeletTick, func() bool { return cond() || t.Failed() })
	if !inTime || t.Failed() {
		t.Fatalf("gave up waiting for %s", what)
	}
}

// kubernetes is the cluster that the commands of the page run against.
type kubernetes struct {
	*kubelet
	dir        string // where commands run
	token      string // of the programs, as the page copies it to their namespace
	endTraffic func()
	acked      int // orders; read it after endTraffic
	consumed   *tally
	clicks     int64 // messages of a topic without replicas that nobody consumes
}

func newKubernetes(t *testing.T) *kubernetes {
	control := startControlPlane(t)
	c := &kubernetes{kubelet: startKubelet(t, control), dir: t.TempDir()}
	deploy, _ := filepath.Abs("../../../deploy")
	if err := os.Symlink(deploy, filepath.Join(c.dir, "deploy")); err != nil {
		t.Fatal(err)
	}
	// The API server labels a pod from its cache of machines, which must know them long before the scheduler picks one.
	for host := 1; host <= machines; host++ {
		control.addMachine(host)
	}
	control.addCustomKind("monitoring.coreos.com", "v1", "PodMonitor", "podmonitors")
	control.addCustomKind("monitoring.coreos.com", "v1", "PrometheusRule", "prometheusrules")
	control.addCustomKind("keda.sh", "v1alpha1", "ScaledObject", "scaledobjects")
	return c
}

// run runs a command of the page and returns its output.
func (c *kubernetes) run(line string) string {
	c.t.Helper()
	began := time.Now()
	out, err := c.try(line)
	if err != nil || c.t.Failed() {
		c.t.Fatalf("%s\n%v: %s", line, err, out)
	}
	c.t.Logf("%.1f s: %s", time.Since(began).Seconds(), strings.TrimSpace(line))
	return string(out)
}

func (c *kubernetes) try(line string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(c.t.Context(), 4*patience)
	defer cancel()
	if rest, ok := strings.CutPrefix(line, "kubectl -n nsqmesh exec "); ok {
		words := strings.Fields(rest)
		return c.pod(words[0]).exec(ctx, words[2:]...)
	}
	switch {
	case strings.HasPrefix(line, "docker "):
		return nil, nil
	case strings.HasPrefix(line, "make "):
		return exec.Command("make", append([]string{"-C", "../../..", "-n"}, strings.Fields(line)[1:]...)...).CombinedOutput()
	case strings.Contains(line, " install "): // without the waits for clients and load balancers
		line = strings.TrimSpace(line) + " --set timing.minReadySeconds=0,timing.stopDelaySeconds=1,config.drain_wait=1s,config.stop_grace=1s"
	}
	cmd := exec.CommandContext(ctx, "bash", "-e", "-o", "pipefail", "-c", line)
	cmd.Dir, cmd.Env, cmd.WaitDelay = c.dir, append(os.Environ(), "KUBECONFIG="+c.api.kubeconfig, "HOME="+c.dir), time.Second
	return cmd.CombinedOutput()
}

// pod returns the latest pod of a name.
func (c *kubernetes) pod(name string) *runningPod {
	for _, p := range slices.Backward(c.started()) {
		if p.Metadata.Name == name {
			return p
		}
	}
	c.t.Fatalf("there is no pod %s", name)
	return nil
}

// install begins with two machines, on which three nodes must not run.
func (c *kubernetes) install(run func() string) {
	c.api.openMachine(1)
	c.api.openMachine(2)
	ctx, cancel := context.WithCancel(c.t.Context())
	defer cancel()
	go func() {
		refused := func(p pod) bool { return strings.Contains(fmt.Sprint(p.Status), "anti-affinity") }
		for sleep.For(ctx, kubeletTick) {
			if slices.ContainsFunc(c.list(), refused) {
				for host := 3; host <= machines; host++ {
					c.api.openMachine(host)
				}
				return
			}
		}
	}()
	run()
	c.checkZones(c.secret("nsqmesh", "token-prometheus"))
	c.run("kubectl -n nsqmesh wait pdb/nsqmesh --for=jsonpath={.status.disruptionsAllowed}=1 --timeout=2m")
	c.run("helm -n nsqmesh template all deploy/helm/nsqmesh --values deploy/helm/all-values.yaml | " +
		"kubectl -n nsqmesh apply --dry-run=server --validate=strict --warnings-as-errors -f - -f deploy/keda")
}

// secret returns a key of the Secret "nsqmesh".
func (c *kubernetes) secret(namespace, key string) string {
	return c.run(fmt.Sprintf("kubectl -n %s get secret nsqmesh -o jsonpath={.data.%s} | base64 -d", namespace, key))
}

func (c *kubernetes) copyToken(run func() string) {
	run()
	c.token = c.secret("default", "token-programs")
	if status, answer := request("POST", c.pod("nsqmesh-0").url(4151, "/pub?topic=orders"), strings.NewReader("0")); status != http.StatusUnauthorized {
		c.t.Errorf("a publish without a token got %d %s", status, answer)
	}
}

// requestAs is like request, with a token unless that is empty.
func requestAs(token, method, address, body string) (status int, answer string) {
	req, err := http.NewRequest(method, address, strings.NewReader(body))
	if err != nil {
		return 0, err.Error()
	}
	if token != "" {
		req.Header.Set("Authorization", "Bearer "+token)
	}
	return send(req)
}

// call makes a request as a program, and fails the test unless it succeeds.
func (c *kubernetes) call(method, address, body string) string {
	c.t.Helper()
	status, answer := requestAs(c.token, method, address, body)
	if status != http.StatusOK {
		c.t.Fatalf("%s %s: %d %s", method, address, status, answer)
	}
	return answer
}

// consume counts the orders of a channel, which it gets through the Service.
func (c *kubernetes) consume(channel string, inFlight int) *tally {
	got := newTally(maxOrders)
	consumer := newConsumer(c.t, "orders", channel, inFlight, got.handle, func(config *nsq.Config) { config.AuthSecret = c.token })
	if err := consumer.ConnectToNSQD(c.service(4150)); err != nil {
		c.t.Fatal(err)
	}
	return got
}

// checkZones checks that three nodes are in three zones, and tell a scraper with the token theirs.
func (c *kubernetes) checkZones(token string) {
	zones := map[string]bool{}
	for _, p := range c.readyPods() {
		zones[zoneOf(p.host)] = true
		_, metrics := requestAs(token, "GET", p.url(4151, "/metrics"), "")
		if want := fmt.Sprintf(`region="north",zone=%q`, zoneOf(p.host)); !strings.Contains(metrics, want) {
			c.t.Errorf("%s does not report %s", p.Metadata.Name, want)
		}
	}
	if len(zones) != 3 {
		c.t.Errorf("the nodes are in %v, want three zones", zones)
	}
}

func (c *kubernetes) logIn(run func() string) {
	password, p := run(), c.pod("nsqmesh-1")
	if status, _ := request("GET", p.url(4171, "/api/v1/overview"), nil); status != http.StatusUnauthorized {
		c.t.Errorf("the admin API answers %d without a login", status)
	}
	browser := http.Client{Timeout: patience, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	resp, err := browser.PostForm(p.url(4171, "/login"), url.Values{"user": {"admin"}, "password": {password}})
	if err != nil {
		c.t.Fatal(err)
	}
	defer resp.Body.Close()
	if len(resp.Cookies()) == 0 {
		c.t.Errorf("the generated password gives no session: %s", resp.Status)
	}
}

func (c *kubernetes) upgrade(run func() string) {
	c.startTraffic()
	c.publishClicks()
	const secret = "kubectl -n nsqmesh get secret nsqmesh -o jsonpath={.data}"
	before := c.run(secret)
	run()
	all := c.started()
	if len(all) != 6 {
		c.t.Fatalf("%d pods were started, want each of three twice", len(all))
	}
	for _, p := range all[:3] {
		if <-p.exited; p.others != 2 {
			c.t.Errorf("%s was stopped while %d other pods were ready", p.Metadata.Name, p.others)
		}
		if strings.Contains(p.log.String(), "other users can read") {
			c.t.Errorf("%s warns of its mounted secrets", p.Metadata.Name)
		}
		if log := p.log.String(); !strings.Contains(log, "not scaled away") || strings.Contains(log, "drain started") {
			c.t.Errorf("the restart of %s was taken for a scale-down", p.Metadata.Name)
		}
	}
	for _, p := range all[3:] {
		if got := c.clicksOn(p); got != clicksPerPod {
			c.t.Errorf("%s has %d of its %d messages after the restart", p.Metadata.Name, got, clicksPerPod)
		}
	}
	if c.run(secret) != before {
		c.t.Error("the upgrade changed the secrets")
	}
}

func (c *kubernetes) scaleUp(run func() string) {
	run()
	c.run("kubectl -n nsqmesh exec nsqmesh-0 -- nsqmesh mesh --check --expect=5 --wait=2m")
	c.publishClicks()
	for _, p := range c.readyPods() { // so that each node has replicated messages
		waitLong(c.t, "an order on "+p.Metadata.Name, func() bool {
			status, _ := requestAs(c.token, "POST", p.url(4151, "/pub?topic=orders"), "0")
			return status == http.StatusOK
		})
	}
}

func (c *kubernetes) scaleDown(run func() string) {
	run()
	clicks := int64(0)
	for _, p := range c.readyPods() {
		clicks += c.clicksOn(p)
	}
	if clicks < c.clicks {
		c.t.Errorf("the remaining nodes have %d of %d messages", clicks, c.clicks)
	}
}

// uninstall first checks the orders: in the channel that was consumed all along, and in the one that kept them all.
func (c *kubernetes) uninstall(run func() string) {
	c.endTraffic()
	kept := c.consume("audit", 1000)
	defer func() {
		c.t.Logf("the first orders that did not come: billing %v, audit %v", c.consumed.missing(), kept.missing())
	}()
	for _, got := range []*tally{c.consumed, kept} {
		waitLong(c.t, fmt.Sprint("all ", c.acked, " orders"), func() bool { return slices.Min(append(got.missing(), maxOrders)) >= c.acked })
	}
	run()
	waitLong(c.t, "the end of the pods", func() bool { return len(c.list()) == 0 })
	c.run("kubectl -n nsqmesh get secret nsqmesh") // the logins stay with the volumes
}

func (c *kubernetes) plainManifests(run func() string) {
	run()
	c.run("kubectl -n nsqmesh exec nsqmesh-0 -- nsqmesh mesh --check --expect=3 --wait=2m")
	c.checkZones("")
	c.run("kubectl auth can-i get statefulsets/nsqmesh --subresource=scale -n nsqmesh --as=system:serviceaccount:nsqmesh:" +
		c.pod("nsqmesh-0").Spec.ServiceAccountName)
}

const (
	maxOrders    = 100_000
	clicksPerPod = 100
)

// startTraffic publishes and consumes orders, which the page replicates, through the Service.
func (c *kubernetes) startTraffic() {
	for _, channel := range []string{"billing", "audit"} {
		c.run("kubectl -n nsqmesh exec nsqmesh-0 -- nsqmesh channel create orders/" + channel)
	}
	c.consumed = c.consume("billing", 100)
	ctx, cancel := context.WithCancel(c.t.Context())
	var publishing sync.WaitGroup
	publish := "http://" + c.service(4151) + "/pub?topic=orders"
	publishing.Go(func() {
		for sleep.For(ctx, 20*time.Millisecond) {
			if status, _ := requestAs(c.token, "POST", publish, fmt.Sprint(c.acked)); status == http.StatusOK {
				c.acked++
			}
		}
	})
	c.endTraffic = func() {
		cancel()
		publishing.Wait()
	}
	c.t.Cleanup(c.endTraffic)
	waitLong(c.t, "orders", func() bool { return c.consumed.distinct.Load() > 10 })
}

// service returns an address that leads to a port of a ready pod.
func (c *kubernetes) service(port int) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { l.Close() })
	pipe := func(to, from net.Conn) {
		_, _ = io.Copy(to, from)
		to.Close()
	}
	go func() {
		for client, err := l.Accept(); err == nil; client, err = l.Accept() {
			if server, err := c.dial(port); err != nil {
				client.Close()
			} else {
				go pipe(client, server)
				go pipe(server, client)
			}
		}
	}()
	return l.Addr().String()
}

func (c *kubernetes) publishClicks() {
	for _, p := range c.readyPods() {
		c.call("POST", p.url(4151, "/mpub?topic=clicks"), strings.Repeat("click\n", clicksPerPod))
		c.clicks += clicksPerPod
	}
}

func (c *kubernetes) clicksOn(p *runningPod) (n int64) {
	var stats struct{ Topics []api.Topic }
	if err := json.Unmarshal([]byte(c.call("GET", p.url(4151, "/stats?format=json&topic=clicks"), "")), &stats); err != nil {
		c.t.Fatal(err)
	}
	for _, topic := range stats.Topics {
		n += topic.Depth
	}
	return n
}
