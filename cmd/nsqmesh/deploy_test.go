package main

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"go.yaml.in/yaml/v2"
)

const deployFolder = "../../deploy"

func readDeployFile(t *testing.T, file string) string {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(deployFolder, file))
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

// defaultPorts returns the ports that a node listens on by default.
func defaultPorts() map[int]bool {
	ports := map[int]bool{4152: true} // HTTPS, which has no default
	for _, o := range defaults().table() {
		if _, port, ok := strings.Cut(o.value().String(), "0.0.0.0:"); ok {
			n, _ := strconv.Atoi(port)
			ports[n] = true
		}
	}
	return ports
}

// The command lines in deploy/ use only existing options and default ports.
func TestDeployedCommandLines(t *testing.T) {
	flag := regexp.MustCompile(`--[a-z][a-z-]+=?[^\s,\]"]*`)
	port := regexp.MustCompile(`\b41[0-9]{2}\b`)
	known := map[string]bool{}
	for _, o := range defaults().table() {
		known[o.name] = true
	}
	for _, file := range []string{"Dockerfile", "compose.yaml", "kubernetes/nodes.yaml", "kubernetes/services.yaml", "kubernetes/protection.yaml", "debian/nsqmesh.service"} {
		t.Run(file, func(t *testing.T) {
			text := readDeployFile(t, file)
			for _, line := range strings.Split(text, "\n") {
				if strings.HasPrefix(line, "#") || (!strings.Contains(line, "serve") && !strings.Contains(line, "- --")) {
					continue
				}
				for _, f := range flag.FindAllString(line, -1) {
					if name, _, _ := strings.Cut(strings.TrimPrefix(f, "--"), "="); !known[name] {
						t.Errorf("a node has no option %s", f)
					}
				}
			}
			for _, p := range port.FindAllString(text, -1) {
				if n, _ := strconv.Atoi(p); !defaultPorts()[n] {
					t.Errorf("a node has no port %s", p)
				}
			}
		})
	}
}

// Docker does not start a container again after a reboot if its policy is on-failure.
func TestComposeReturnsAfterAReboot(t *testing.T) {
	if !strings.Contains(readDeployFile(t, "compose.yaml"), "\n  restart: unless-stopped\n") {
		t.Error("the nodes of compose.yaml do not restart with Docker")
	}
}

// Docker may give its own, private address to whoever reaches a published port.
func TestContainersThatTrustPrivateNetworksPublishOnlyOnLoopback(t *testing.T) {
	for _, file := range []string{"compose.yaml", "../docs/install.md"} {
		text := readDeployFile(t, file)
		published := regexp.MustCompile(`(?:-p |")([\d.:]+:\d+)`).FindAllStringSubmatch(text, -1)
		if len(published) == 0 || !regexp.MustCompile(`NSQMESH_TRUSTED_NETWORK(: |=)private`).MatchString(text) {
			t.Errorf("the nodes of %s would not serve their host", file)
		}
		for _, p := range published {
			if !strings.HasPrefix(p[1], "127.0.0.1:") {
				t.Errorf("%s publishes %s beyond the host", file, p[1])
			}
		}
	}
}

func TestImageAndPackageTrustNoNetwork(t *testing.T) {
	setting := regexp.MustCompile(`(?im)^[^#\n]*trusted.network.*`)
	for _, file := range []string{"Dockerfile", "debian/nsqmesh.toml", "debian/nsqmesh.service"} {
		if line := setting.FindString(readDeployFile(t, file)); line != "" {
			t.Errorf("%s chooses for its user: %s", file, line)
		}
	}
}

// The config file of the package is valid, also with its commented-out options enabled.
func TestDeployedConfig(t *testing.T) {
	text := readDeployFile(t, "debian/nsqmesh.toml")
	all := regexp.MustCompile(`(?m)^# ([a-z_]+ = )`).ReplaceAllString(text, "$1")
	if all == text {
		t.Fatal("the file has no commented-out options")
	}
	for name, config := range map[string]string{"as it is": text, "with all that it suggests": all} {
		if _, err := parseServe([]string{"--config", tempFile(t, config)}, nil, io.Discard); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// object holds the fields of a Kubernetes object that the test checks.
type object struct {
	Kind     string
	Metadata struct{ Name string }
	Spec     struct {
		ClusterIP   string `yaml:"clusterIP"`
		ServiceName string `yaml:"serviceName"`
		Selector    map[string]any
		PodSelector struct {
			MatchLabels map[string]string `yaml:"matchLabels"`
		} `yaml:"podSelector"`
		Ports    []port
		Template struct {
			Metadata struct{ Labels map[string]string }
			Spec     struct{ Containers []container }
		}
	}
}

type port struct {
	Name, Protocol string
	Port           int
	ContainerPort  int `yaml:"containerPort"`
}

type container struct {
	Ports     []port
	Startup   probe `yaml:"startupProbe"`
	Liveness  probe `yaml:"livenessProbe"`
	Readiness probe `yaml:"readinessProbe"`
}

type probe struct {
	HTTPGet struct{ Path, Port string } `yaml:"httpGet"`
}

func objects(t *testing.T) map[string]object {
	t.Helper()
	all := map[string]object{}
	for _, file := range []string{"namespace.yaml", "services.yaml", "nodes.yaml", "protection.yaml"} {
		decoder := yaml.NewDecoder(strings.NewReader(readDeployFile(t, "kubernetes/"+file)))
		for {
			var o object
			err := decoder.Decode(&o)
			if errors.Is(err, io.EOF) {
				break
			}
			if err != nil {
				t.Fatalf("%s: %v", file, err)
			}
			all[o.Kind+"/"+o.Metadata.Name] = o
		}
	}
	return all
}

// The Kubernetes objects fit together: services lead to ports that the pods have, selectors to the pods, probes to paths of
// the API.
func TestDeployedKubernetes(t *testing.T) {
	all := objects(t)
	set, ok := all["StatefulSet/nsqmesh"]
	if !ok || len(set.Spec.Template.Spec.Containers) != 1 {
		t.Fatal("there is no StatefulSet with one container")
	}
	pod, labels := set.Spec.Template.Spec.Containers[0], set.Spec.Template.Metadata.Labels
	has := func(p port) bool {
		return slices.ContainsFunc(pod.Ports, func(c port) bool {
			return c.Name == p.Name && c.ContainerPort == p.Port && c.Protocol == p.Protocol
		})
	}
	for _, name := range []string{"Service/nsqmesh", "Service/" + set.Spec.ServiceName} {
		for _, p := range all[name].Spec.Ports {
			if !has(p) {
				t.Errorf("%s leads to %s %d, which the pods do not have", name, p.Name, p.Port)
			}
		}
		if len(all[name].Spec.Ports) < 5 || all[name].Spec.Selector["app.kubernetes.io/name"] != labels["app.kubernetes.io/name"] {
			t.Errorf("%s selects %v", name, all[name].Spec.Selector)
		}
	}
	if all["Service/"+set.Spec.ServiceName].Spec.ClusterIP != "None" {
		t.Error("the service that names the pods is not headless")
	}
	for _, name := range []string{"StatefulSet/nsqmesh", "PodDisruptionBudget/nsqmesh"} {
		match, _ := all[name].Spec.Selector["matchLabels"].(map[any]any)
		if match["app.kubernetes.io/name"] != labels["app.kubernetes.io/name"] {
			t.Errorf("%s selects %v", name, all[name].Spec.Selector)
		}
	}
	if all["NetworkPolicy/nsqmesh"].Spec.PodSelector.MatchLabels["app.kubernetes.io/name"] != labels["app.kubernetes.io/name"] {
		t.Error("the network policy selects other pods")
	}
	for path, p := range map[string]probe{"/health/live": pod.Liveness, "/health/ready": pod.Readiness} {
		if p.HTTPGet.Path != path || p.HTTPGet.Port != "nsqd-http" {
			t.Errorf("want a probe of %s on nsqd-http, got %+v", path, p)
		}
	}
}

// The files in deploy/ pass the checks of promtool, kubectl, systemd and the shells, if those are installed.
func TestDeployedLint(t *testing.T) {
	for name, line := range map[string]string{
		"promtool":        "promtool check config prometheus/prometheus.yml",
		"kubectl":         "kubectl kustomize kubernetes",
		"systemd-analyze": `! systemd-analyze verify debian/nsqmesh.service 2>&1 | grep -v "nsqmesh is not executable" | grep nsqmesh.service`,
		"sh":              "sh -n debian/postinst && sh -n debian/prerm && sh -n debian/postrm",
		"bash":            "bash -n run-one && bash -n run-cluster && bash -n release && bash -n package && bash -n ../internal/testing/drills/run",
	} {
		t.Run(name, func(t *testing.T) {
			if _, err := exec.LookPath(name); err != nil {
				t.Skip(name + " is not here")
			}
			cmd := exec.Command("bash", "-c", line)
			cmd.Dir = deployFolder
			if out, err := cmd.CombinedOutput(); err != nil {
				t.Errorf("%v: %s", err, out)
			}
		})
	}
}

// make cluster ends with the reason when a node does not start, as when its ports are in use.
func TestTheClusterScriptNamesTheNodeThatEnded(t *testing.T) {
	if _, err := exec.LookPath("bash"); err != nil {
		t.Skip("there is no bash")
	}
	node := filepath.Join(t.TempDir(), "node")
	const failsAsNode2 = `#!/bin/sh
case "$*" in *--node-name=node2*) echo address already in use >&2; exit 1;; esac
echo ' ready name=' >&2
exec sleep 60
`
	if err := os.WriteFile(node, []byte(failsAsNode2), 0o700); err != nil {
		t.Fatal(err)
	}
	out, err := exec.Command("bash", filepath.Join(deployFolder, "run-cluster"), node).CombinedOutput()
	if err == nil || !strings.Contains(string(out), "node2 has ended") || !strings.Contains(string(out), "address already in use") {
		t.Errorf("%v: %s", err, out)
	}
}

func TestTheClusterScriptGoesOnWithoutANode(t *testing.T) {
	if _, err := exec.LookPath("bash"); err != nil {
		t.Skip("there is no bash")
	}
	node := filepath.Join(t.TempDir(), "node")
	if err := os.WriteFile(node, []byte("#!/bin/sh\necho ' ready name=' >&2\nexec sleep 120\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	script := exec.Command("bash", filepath.Join(deployFolder, "run-cluster"), node)
	script.Env = append(os.Environ(), "TMPDIR="+t.TempDir())
	out, err := script.StdoutPipe()
	script.Stderr = script.Stdout
	if err := errors.Join(err, script.Start()); err != nil {
		t.Fatal(err)
	}
	var nodes []*os.Process
	defer func() {
		_ = script.Process.Signal(syscall.SIGTERM)
		late := time.AfterFunc(time.Minute, func() { _ = script.Process.Kill() })
		if _ = script.Wait(); !late.Stop() {
			t.Error("the script has missed a SIGTERM")
		}
		for i, p := range nodes {
			if p.Kill() == nil {
				t.Errorf("the script has left node%d running", i+1)
			}
		}
	}()
	for lines := bufio.NewScanner(out); lines.Scan(); {
		var number, pid int
		switch _, err := fmt.Sscanf(lines.Text(), " node%d pid %d", &number, &pid); {
		case err == nil:
			p, _ := os.FindProcess(pid)
			nodes = append(nodes, p)
		case strings.Contains(lines.Text(), "Killed"):
			t.Errorf("bash reports the node, too: %s", lines.Text())
		case strings.Contains(lines.Text(), "Ctrl-C"):
			_ = nodes[1].Kill()
		case strings.HasPrefix(lines.Text(), "node2 has ended."):
			_ = nodes[0].Kill() // the script can only notice that if it has gone on
		case strings.HasPrefix(lines.Text(), "node1 has ended."):
			if err := nodes[2].Signal(syscall.Signal(0)); err != nil {
				t.Errorf("node3 has ended, too: %v", err)
			}
			return
		}
	}
	t.Error("the script has ended with a node")
}

func TestImageGetsCurrentTimeZones(t *testing.T) {
	steps := regexp.MustCompile(`(?s)AS zones\n.*apt-get update.* tzdata .*\nFROM scratch.*\nCOPY --from=zones /usr/share/zoneinfo /usr/share/zoneinfo\n`)
	if !steps.MatchString(readDeployFile(t, "Dockerfile")) {
		t.Error("the image would fall back on the old rules that Go compiles in")
	}
}
