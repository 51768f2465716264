package e2e

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// controlPlane is a real Kubernetes control plane in a hub: etcd, the API server, the controllers and the scheduler.
type controlPlane struct {
	t          *testing.T
	dir        string
	kubeconfig string
	ca         []byte
	client     *http.Client
}

const (
	apiHost  = "10.77.1.1" // an address of the hub that all hosts reach
	apiPort  = "6443"
	apiURL   = "https://" + apiHost + ":" + apiPort
	apiToken = "token-of-the-test"
)

func needPrograms(t *testing.T, names ...string) {
	t.Helper()
	for _, name := range names {
		if _, err := exec.LookPath(name); err != nil {
			t.Skipf("%s is missing: make needs installs it", name)
		}
	}
}

func startControlPlane(t *testing.T) *controlPlane {
	c := &controlPlane{t: t, dir: t.TempDir()}
	cert, key, tokens := filepath.Join(c.dir, "api.pem"), filepath.Join(c.dir, "api.key"), tempFile(t, apiToken+",test,test,system:masters\n")
	must(t, "openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=api",
		"-addext", "subjectAltName=IP:"+apiHost, "-keyout", key, "-out", cert)
	c.ca, _ = os.ReadFile(cert)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(c.ca)
	c.client = &http.Client{Timeout: patience, Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}}
	c.kubeconfig = tempFile(t, fmt.Sprintf(`apiVersion: v1
kind: Config
current-context: test
clusters: [{name: test, cluster: {server: %q, certificate-authority: %q}}]
users: [{name: test, user: {token: %q}}]
contexts: [{name: test, context: {cluster: test, user: test}}]`, apiURL, cert, apiToken))

	c.start("etcd", "--data-dir="+filepath.Join(c.dir, "etcd"), "--listen-client-urls=http://127.0.0.1:2379",
		"--advertise-client-urls=http://127.0.0.1:2379", "--listen-peer-urls=http://127.0.0.1:2380")
	c.start("kube-apiserver", "--etcd-servers=http://127.0.0.1:2379", "--advertise-address="+apiHost, "--secure-port="+apiPort,
		"--tls-cert-file="+cert, "--tls-private-key-file="+key, "--token-auth-file="+tokens, "--authorization-mode=RBAC",
		"--service-account-issuer="+apiURL, "--service-account-key-file="+cert, "--service-account-signing-key-file="+key,
		"--service-cluster-ip-range=10.78.0.0/24", "--feature-gates=PodTopologyLabelsAdmission=true",
		"--watch-cache=false", // it needs a newer etcd
		"--admission-control-config-file="+tempFile(t, restrictedPods),
		"--disable-admission-plugins=TaintNodesByCondition,StorageObjectInUseProtection") // they need controllers that do not run
	waitLong(t, "the API server", func() bool { return c.do("GET", "/readyz", nil, nil) == nil })
	alone := []string{"--kubeconfig=" + c.kubeconfig, "--leader-elect=false", "--secure-port=0"}
	c.start("kube-controller-manager", append(alone, "--controllers=statefulset,serviceaccount,persistentvolume-binder,garbagecollector,disruption")...)
	c.start("kube-scheduler", alone...)
	return c
}

// restrictedPods makes all namespaces enforce the strictest of the Pod Security Standards.
const restrictedPods = `apiVersion: apiserver.config.k8s.io/v1
kind: AdmissionConfiguration
plugins:
  - name: PodSecurity
    configuration: {apiVersion: pod-security.admission.config.k8s.io/v1, kind: PodSecurityConfiguration, defaults: {enforce: restricted}}`

func (c *controlPlane) start(name string, args ...string) {
	var log testkit.Log
	cmd := exec.CommandContext(c.t.Context(), name, args...)
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = &log, &log, testkit.DiesWithParent()
	exited := make(chan struct{})
	go func() {
		defer close(exited)
		runtime.LockOSThread() // the process dies with the thread that started it, and enterNamespaces ends threads
		if err := cmd.Run(); c.t.Context().Err() == nil {
			c.t.Errorf("%s ended: %v", name, err)
		}
	}()
	c.t.Cleanup(func() {
		<-exited
		if text := log.String(); c.t.Failed() {
			c.t.Logf("%s said last:\n%s", name, text[max(0, len(text)-2000):])
		}
	})
}

// do sends a request to the API. A body and an answer that are not nil are JSON.
func (c *controlPlane) do(method, path string, body, answer any) error {
	var in bytes.Buffer
	if body != nil {
		_ = json.NewEncoder(&in).Encode(body)
	}
	req, err := http.NewRequest(method, apiURL+path, &in)
	if err != nil {
		return err
	}
	req.Header.Set("Authorization", "Bearer "+apiToken)
	req.Header.Set("Content-Type", "application/json")
	if method == "PATCH" {
		req.Header.Set("Content-Type", "application/merge-patch+json")
	}
	resp, err := c.client.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	out, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode >= 300 {
		return fmt.Errorf("%s %s: %s %s %v", method, path, resp.Status, out, err)
	}
	if answer == nil {
		return nil
	}
	return json.Unmarshal(out, answer)
}

// create posts an object that is given as a format for JSON.
func (c *controlPlane) create(path, format string, args ...any) {
	if err := c.do("POST", path, json.RawMessage(fmt.Sprintf(format, args...)), nil); err != nil {
		c.t.Error(err)
	}
}

// addMachine registers a host of the hub as a machine of the cluster, with volumes that any machine may use. It takes no pods until
// it is opened.
func (c *controlPlane) addMachine(host int) {
	c.create("/api/v1/nodes", `{"metadata": {"name": "host%[1]d", "labels": {"kubernetes.io/hostname": "host%[1]d",
		"topology.kubernetes.io/zone": %[2]q, "topology.kubernetes.io/region": "north"}}, "spec": {"unschedulable": true},
		"status": {"capacity": {"cpu": "8", "memory": "32Gi", "pods": "10"}}}`, host, zoneOf(host))
	for i := range 2 {
		c.create("/api/v1/persistentvolumes", `{"metadata": {"name": "volume-%d-%d"},
			"spec": {"capacity": {"storage": "20Gi"}, "accessModes": ["ReadWriteOnce"], "hostPath": {"path": "/unused"}}}`, host, i)
	}
}

// openMachine lets the scheduler place pods on a machine.
func (c *controlPlane) openMachine(host int) {
	if err := c.do("PATCH", fmt.Sprint("/api/v1/nodes/host", host), json.RawMessage(`{"spec": {"unschedulable": false}}`), nil); err != nil {
		c.t.Error(err)
	}
}

func zoneOf(host int) string { return fmt.Sprint("zone", host%3) }

// addCustomKind makes the API accept any object of a kind.
func (c *controlPlane) addCustomKind(group, version, kind, plural string) {
	c.create("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", `{"metadata": {"name": "%[4]s.%[1]s"},
		"spec": {"group": %[1]q, "scope": "Namespaced", "names": {"kind": %[3]q, "plural": %[4]q}, "versions": [{"name": %[2]q, "served": true,
		"storage": true, "schema": {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": true}}}]}}`, group, version, kind, plural)
}
