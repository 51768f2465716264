package commands

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/internal/nodehttp"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
)

const preStopManual = `nsqmesh pre-stop is the preStop hook of a node in a Kubernetes StatefulSet. It
drains the node if the StatefulSet has been scaled down below this pod. At a
restart, an eviction or a scale-down to zero it does nothing, so messages stay
on the pod's volume.

usage: nsqmesh pre-stop [options]

    nsqmesh pre-stop
        with the default --drain-timeout of a node

    nsqmesh pre-stop --delay=10s --wait=11m
        for a slow load balancer and a node with --drain-timeout=10m

The node must be process 1 of the container, the variable POD_NAME must name the
pod, and its service account must be allowed to get statefulsets/scale. A drain
that succeeds ends the container, and with it this command.
`

const (
	serviceAccountDir = "/var/run/secrets/kubernetes.io/serviceaccount"
	scaleAttempts     = 5
	scaleTimeout      = 5 * time.Second // of one attempt
	scaleRetry        = time.Second
)

// PreStop returns nsqmesh pre-stop, for a node that drains at a signal, which is nil on Windows, for up to drainTimeout.
func PreStop(drainSignal os.Signal, drainTimeout time.Duration) cli.Command {
	return cli.ToolCommand("pre-stop", "Kubernetes hook: drain a node that is scaled away", preStopManual, func(f *cli.Flags) cli.Run {
		p := &preStop{delay: 5 * time.Second, wait: drainTimeout + 10*time.Second, accountDir: serviceAccountDir}
		p.drain = func() error { return drainProcessOne(drainSignal) }
		f.Add(&p.delay, "delay", "wait this `duration` first, so that Services stop sending clients to the pod")
		f.Add(&p.wait, "wait", "wait up to this `duration` for the drain; make it longer than the node's --drain-timeout")
		return p.run
	})
}

type preStop struct {
	delay, wait time.Duration
	accountDir  string
	drain       func() error
}

// drainProcessOne starts the drain by a signal, which works whatever tokens and certificates the node's HTTP API asks for.
func drainProcessOne(drainSignal os.Signal) error {
	if drainSignal == nil {
		return errors.ErrUnsupported
	}
	node, err := os.FindProcess(1)
	if err != nil {
		return err
	}
	return node.Signal(drainSignal)
}

// run drains the node if its StatefulSet was scaled down below this pod. A successful drain ends the container and this
// process with it, so reaching the end of the wait is a failure.
func (p *preStop) run(ctx context.Context, _ []string, std cli.Stdio) error {
	pod, err := findPod(std.Environ, p.accountDir)
	if err != nil {
		return fmt.Errorf("this is not a pod of a StatefulSet: %w", err)
	}
	sleep.For(ctx, p.delay)
	size, err := pod.desiredPods(ctx)
	if err != nil {
		return fmt.Errorf("the node stops without a drain, because the size of StatefulSet %s is unknown: %w", pod.set, err)
	}
	if size == 0 || pod.ordinal < size { // with no node left, there is nowhere to move messages to
		return std.Show(map[string]bool{"drained": false}, func(std cli.Stdio) { fmt.Fprintln(std.Out, "not scaled away, so not drained") })
	}
	if err := p.drain(); err != nil {
		return fmt.Errorf("start the drain: %w", err)
	}
	if !sleep.For(ctx, p.wait) {
		return ctx.Err()
	}
	return fmt.Errorf("the node was not drained within %s: its messages stay on its volume until the StatefulSet is scaled up again", p.wait)
}

// statefulPod is the pod that this process runs in, with its access to the Kubernetes API.
type statefulPod struct {
	set     string // name of the StatefulSet
	ordinal int
	scale   nodehttp.Port // the scale subresource of the StatefulSet
}

// findPod derives this pod's StatefulSet and ordinal from $POD_NAME, and prepares a Kubernetes client to read that
// set's size.
func findPod(environ []string, accountDir string) (*statefulPod, error) {
	env := func(name string) string { return cli.LookupVariable(environ, name) }
	name := env("POD_NAME")
	dash := strings.LastIndex(name, "-")
	ordinal, err := strconv.Atoi(name[dash+1:])
	if dash < 1 || err != nil {
		return nil, fmt.Errorf("POD_NAME is %q, want a name such as nsqmesh-0", name)
	}
	account := map[string]string{}
	for _, file := range []string{"namespace", "token", "ca.crt"} {
		b, err := os.ReadFile(filepath.Join(accountDir, file))
		if err != nil {
			return nil, err
		}
		account[file] = strings.TrimSpace(string(b))
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(account["ca.crt"])) // without one, the request fails and says why
	server := net.JoinHostPort(env("KUBERNETES_SERVICE_HOST"), env("KUBERNETES_SERVICE_PORT"))
	return &statefulPod{set: name[:dash], ordinal: ordinal, scale: nodehttp.Port{
		URL:    fmt.Sprintf("https://%s/apis/apps/v1/namespaces/%s/statefulsets/%s/scale", server, account["namespace"], name[:dash]),
		Header: http.Header{"Authorization": {"Bearer " + account["token"]}, "Accept": {"application/json"}},
		Client: &http.Client{Timeout: scaleTimeout, Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}},
	}}, nil
}

// desiredPods returns how many pods the StatefulSet should have, or 0 if it has been deleted.
func (p *statefulPod) desiredPods(ctx context.Context) (int, error) {
	for attempt := 1; ; attempt++ {
		var scale struct{ Spec struct{ Replicas int } }
		err := p.scale.Call(ctx, nodehttp.Request{Method: http.MethodGet}, &scale)
		status := nodehttp.Status(err) // 0 without an answer
		if err == nil || status == http.StatusNotFound {
			return scale.Spec.Replicas, nil
		}
		temporary := status == 0 || status == http.StatusTooManyRequests || status >= http.StatusInternalServerError
		if !temporary || attempt == scaleAttempts || !sleep.For(ctx, scaleRetry) {
			return 0, fmt.Errorf("GET %s: %w", p.scale.URL, err)
		}
	}
}
