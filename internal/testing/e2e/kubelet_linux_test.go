package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// kubelet stands in for the kubelets of all machines. It runs each pod as the image would: the program alone in a root directory, as
// process 1 of its own user, in the network of the pod's machine. It follows the pod's arguments, variables, volumes, probes and hook.
type kubelet struct {
	t   *testing.T
	api *controlPlane
	dir string

	mu   sync.Mutex
	pods []*runningPod // all that were ever started
}

// pod holds the fields of a Kubernetes pod that kubelet follows.
type pod struct {
	Metadata struct {
		Name, Namespace, UID, DeletionTimestamp string
		Labels                                  map[string]string
	}
	Spec struct {
		NodeName, Subdomain, ServiceAccountName string
		TerminationGracePeriodSeconds           int
		SecurityContext                         struct{ RunAsUser, RunAsGroup, FSGroup int }
		Containers                              []container
		Volumes                                 []volume
	}
	Status struct{ Conditions []struct{ Message string } }
}

type container struct {
	Args []string
	Env  []struct {
		Name, Value string
		ValueFrom   struct {
			FieldRef     struct{ FieldPath string }
			SecretKeyRef *struct{ Name, Key string }
		}
	}
	Ports []struct {
		Name          string
		ContainerPort int
	}
	StartupProbe, LivenessProbe, ReadinessProbe probe
	Lifecycle                                   struct {
		PreStop struct{ Exec struct{ Command []string } }
	}
	VolumeMounts []struct{ Name, MountPath string }
}

type probe struct{ HTTPGet struct{ Path, Port string } }

type volume struct {
	Name                  string
	PersistentVolumeClaim *struct{ ClaimName string }
	ConfigMap, Secret     *struct {
		Name, SecretName string
		DefaultMode      fs.FileMode
		Items            []struct{ Key, Path string }
	}
	Projected *struct{} // the service account
}

type runningPod struct {
	pod
	host    int
	root    string
	env     []string
	log     testkit.Log
	process *os.Process
	exited  chan struct{}
	deleted chan struct{}
	ready   bool // guarded by kubelet.mu; false from the deletion on
	others  int  // pods that were ready when this one was deleted; read it after exited
}

func (p *runningPod) path() string {
	return "/api/v1/namespaces/" + p.Metadata.Namespace + "/pods/" + p.Metadata.Name
}

func (p *runningPod) url(port int, path string) string {
	return fmt.Sprintf("http://%s:%d%s", hostAddress(p.host), port, path)
}

func (p *runningPod) passes(pr probe) bool {
	for _, port := range p.Spec.Containers[0].Ports {
		if port.Name == pr.HTTPGet.Port {
			status, _ := request("GET", p.url(port.ContainerPort, pr.HTTPGet.Path), nil)
			return status == 200
		}
	}
	return false
}

const kubeletTick = 200 * time.Millisecond

func startKubelet(t *testing.T, api *controlPlane) *kubelet {
	k := &kubelet{t: t, api: api, dir: t.TempDir()}
	ctx, cancel := context.WithCancel(context.Background())
	var runs sync.WaitGroup
	runs.Go(func() {
		deletions := map[string]func(){} // by the id of the pod
		for sleep.For(ctx, kubeletTick) {
			for _, p := range k.list() {
				if id := p.Metadata.UID; deletions[id] == nil && p.Spec.NodeName != "" {
					r := &runningPod{pod: p, exited: make(chan struct{}), deleted: make(chan struct{})}
					deletions[id] = sync.OnceFunc(func() { close(r.deleted) })
					runs.Go(func() { k.run(ctx, r) })
				}
				if markDeleted := deletions[p.Metadata.UID]; markDeleted != nil && p.Metadata.DeletionTimestamp != "" {
					markDeleted()
				}
			}
		}
	})
	t.Cleanup(func() {
		cancel()
		runs.Wait()
		for _, p := range k.pods {
			if t.Failed() {
				t.Logf("pod %s on host %d said:\n%s", p.Metadata.Name, p.host, p.log.String())
			}
		}
	})
	return k
}

func (k *kubelet) list() []pod {
	var list struct{ Items []pod }
	_ = k.api.do("GET", "/api/v1/pods", nil, &list) // the next tick asks again
	return list.Items
}

// started returns all pods that were ever started, and readyPods those that a Service leads to.
func (k *kubelet) started() []*runningPod {
	k.mu.Lock()
	defer k.mu.Unlock()
	return slices.Clone(k.pods)
}

func (k *kubelet) readyPods() []*runningPod {
	k.mu.Lock()
	defer k.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(k.pods), func(p *runningPod) bool { return !p.ready })
}

// run starts a pod, probes it until it is deleted, and stops it.
func (k *kubelet) run(ctx context.Context, p *runningPod) {
	if err := k.start(p); err != nil {
		k.t.Errorf("start pod %s: %v", p.Metadata.Name, err)
		return
	}
	defer func() {
		_ = p.process.Kill()
		<-p.exited
	}()
	c := p.Spec.Containers[0]
	for reported := false; ; {
		select {
		case <-ctx.Done():
			return
		case <-p.exited:
			k.t.Errorf("pod %s ended by itself", p.Metadata.Name)
			return
		case <-p.deleted:
			k.stop(ctx, p)
			return
		case <-time.After(kubeletTick):
		}
		if ready := p.passes(c.ReadinessProbe) && p.passes(c.StartupProbe) && p.passes(c.LivenessProbe); ready != reported && k.report(p, ready) == nil {
			reported = ready
		}
	}
}

func (k *kubelet) report(p *runningPod, ready bool) error {
	k.mu.Lock()
	p.ready = ready
	k.mu.Unlock()
	status := fmt.Sprintf(`{"status": {"phase": "Running", "conditions": [{"type": "Ready", "status": %q, "lastTransitionTime": %q}]}}`,
		map[bool]string{true: "True", false: "False"}[ready], time.Now().Format(time.RFC3339))
	return k.api.do("PATCH", p.path()+"/status", json.RawMessage(status), nil)
}

// stop runs the hook, sends SIGTERM and removes the pod from the API.
func (k *kubelet) stop(ctx context.Context, p *runningPod) {
	_ = k.report(p, false)
	p.others = len(k.readyPods())
	ctx, cancel := context.WithTimeout(ctx, time.Duration(p.Spec.TerminationGracePeriodSeconds)*time.Second)
	defer cancel()
	out, err := p.exec(ctx, p.Spec.Containers[0].Lifecycle.PreStop.Exec.Command...)
	fmt.Fprintf(&p.log, "the hook ended with %v: %s\n", err, out)
	_ = p.process.Signal(syscall.SIGTERM)
	select {
	case <-p.exited:
	case <-ctx.Done():
		return
	}
	if err := k.api.do("DELETE", p.path()+"?gracePeriodSeconds=0", nil, nil); err != nil && ctx.Err() == nil {
		k.t.Error(err)
	}
}

func (k *kubelet) start(p *runningPod) error {
	p.host, _ = strconv.Atoi(strings.TrimPrefix(p.Spec.NodeName, "host"))
	if err := k.makeRoot(p); err != nil {
		return err
	}
	fields := map[string]string{"metadata.name": p.Metadata.Name, "metadata.namespace": p.Metadata.Namespace, "status.podIP": hostAddress(p.host)}
	for name, value := range p.Metadata.Labels {
		fields["metadata.labels['"+name+"']"] = value
	}
	p.env = []string{"KUBERNETES_SERVICE_HOST=" + apiHost, "KUBERNETES_SERVICE_PORT=" + apiPort}
	args := slices.Clone(p.Spec.Containers[0].Args)
	for _, e := range p.Spec.Containers[0].Env {
		value := e.Value + fields[e.ValueFrom.FieldRef.FieldPath]
		if ref := e.ValueFrom.SecretKeyRef; ref != nil {
			var secret struct{ Data map[string][]byte }
			if err := k.api.do("GET", "/api/v1/namespaces/"+p.Metadata.Namespace+"/secrets/"+ref.Name, nil, &secret); err != nil {
				return err
			}
			value = string(secret.Data[ref.Key])
		}
		p.env = append(p.env, e.Name+"="+value)
		for i := range args {
			args[i] = strings.ReplaceAll(args[i], "$("+e.Name+")", value)
		}
	}
	if err := k.register(p); err != nil {
		return err
	}
	cmd := p.command(context.Background(), append([]string{imageProgram}, args...))
	cmd.Stdout, cmd.Stderr = &p.log, &p.log
	cmd.SysProcAttr.Cloneflags, cmd.SysProcAttr.Pdeathsig = syscall.CLONE_NEWPID, syscall.SIGKILL
	started := make(chan error)
	go func() {
		defer close(p.exited)
		err := enterNamespaces(fmt.Sprint("/run/netns/", os.Getenv(hubVariable), p.host))
		if err == nil {
			err = cmd.Start()
		}
		p.process = cmd.Process
		started <- err
		fmt.Fprintf(&p.log, "the container ended with %v\n", cmd.Wait())
	}()
	return <-started
}

// imageProgram is the entry point of deploy/Dockerfile.
const imageProgram = "/usr/bin/nsqmesh"

func (p *runningPod) command(ctx context.Context, words []string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, filepath.Join("/usr/bin", strings.TrimPrefix(words[0], "/usr/bin")), words[1:]...)
	user := p.Spec.SecurityContext
	cmd.Dir, cmd.Env = "/", p.env
	cmd.SysProcAttr = &syscall.SysProcAttr{Chroot: p.root, Credential: &syscall.Credential{
		Uid: uint32(user.RunAsUser), Gid: uint32(user.RunAsGroup), Groups: []uint32{uint32(user.FSGroup)}}}
	return cmd
}

// exec runs a command in the pod's container.
func (p *runningPod) exec(ctx context.Context, words ...string) (out []byte, err error) {
	var done sync.WaitGroup
	done.Go(func() {
		of := fmt.Sprintf("/proc/%d/ns/", p.process.Pid)
		if err = enterNamespaces(of+"net", of+"pid"); err == nil {
			out, err = p.command(ctx, words).CombinedOutput()
		}
	})
	done.Wait()
	return out, err
}

// enterNamespaces makes the processes that this goroutine starts run in the namespaces. Its thread ends with it.
func enterNamespaces(files ...string) error {
	runtime.LockOSThread()
	for _, file := range files {
		f, err := os.Open(file)
		if err != nil {
			return err
		}
		if err := errors.Join(unix.Setns(int(f.Fd()), 0), f.Close()); err != nil {
			return err
		}
	}
	return nil
}

// register gives a pod its names under the headless Service, in the hosts files of all pods.
func (k *kubelet) register(p *runningPod) (err error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.pods = append(k.pods, p)
	latest := map[string]*runningPod{}
	for _, one := range k.pods {
		latest[one.Metadata.Name] = one
	}
	var hosts []byte
	for _, name := range slices.Sorted(maps.Keys(latest)) {
		one := latest[name]
		hosts = fmt.Appendf(hosts, "%s %s.%s.%s.svc %[3]s.%[4]s.svc\n", hostAddress(one.host), name, one.Spec.Subdomain, one.Metadata.Namespace)
	}
	for _, one := range latest {
		file := filepath.Join(one.root, "etc/hosts")
		err = errors.Join(err, os.WriteFile(file+".new", hosts, 0o644), os.Rename(file+".new", file))
	}
	return err
}

// makeRoot fills the root directory of a pod. It is named after the persistent volume, which is a directory in it.
func (k *kubelet) makeRoot(p *runningPod) error {
	in := "/api/v1/namespaces/" + p.Metadata.Namespace
	var claim struct{ Spec struct{ VolumeName string } }
	for _, v := range p.Spec.Volumes {
		if v.PersistentVolumeClaim != nil {
			if err := k.api.do("GET", in+"/persistentvolumeclaims/"+v.PersistentVolumeClaim.ClaimName, nil, &claim); err != nil {
				return err
			}
		}
	}
	p.root = filepath.Join(k.dir, claim.Spec.VolumeName)
	err := errors.Join(os.MkdirAll(p.root+"/usr/bin", 0o755), os.MkdirAll(p.root+"/etc", 0o755))
	if _, missing := os.Stat(p.root + imageProgram); missing != nil {
		err = errors.Join(err, exec.Command("install", program, p.root+imageProgram).Run())
	}
	group := p.Spec.SecurityContext.FSGroup
	for _, mount := range p.Spec.Containers[0].VolumeMounts {
		v := p.Spec.Volumes[slices.IndexFunc(p.Spec.Volumes, func(v volume) bool { return v.Name == mount.Name })]
		dir := p.root + mount.MountPath
		err = errors.Join(err, os.MkdirAll(dir, 0o755))
		if v.PersistentVolumeClaim != nil {
			err = errors.Join(err, os.Chown(dir, 0, group), os.Chmod(dir, 0o770))
		}
		files, mode, failed := k.filesOf(p, v)
		for name, content := range files {
			file := filepath.Join(dir, name)
			failed = errors.Join(failed, os.WriteFile(file, content, mode), os.Chown(file, 0, group))
		}
		err = errors.Join(err, failed)
	}
	return err
}

// filesOf returns the files of a volume that comes from the API.
func (k *kubelet) filesOf(p *runningPod, v volume) (files map[string][]byte, mode fs.FileMode, err error) {
	in := "/api/v1/namespaces/" + p.Metadata.Namespace
	files = map[string][]byte{}
	switch {
	case v.ConfigMap != nil:
		var config struct{ Data map[string]string }
		err = k.api.do("GET", in+"/configmaps/"+v.ConfigMap.Name, nil, &config)
		for name, text := range config.Data {
			files[name] = []byte(text)
		}
		return files, v.ConfigMap.DefaultMode, err
	case v.Secret != nil:
		var secret struct{ Data map[string][]byte }
		err = k.api.do("GET", in+"/secrets/"+v.Secret.SecretName, nil, &secret)
		if v.Secret.Items == nil {
			files = secret.Data
		}
		for _, item := range v.Secret.Items {
			files[item.Path] = secret.Data[item.Key]
		}
		return files, v.Secret.DefaultMode, err
	case v.Projected != nil:
		var granted struct{ Status struct{ Token string } }
		err = k.api.do("POST", in+"/serviceaccounts/"+p.Spec.ServiceAccountName+"/token", struct{}{}, &granted)
		files = map[string][]byte{"token": []byte(granted.Status.Token), "ca.crt": k.api.ca, "namespace": []byte(p.Metadata.Namespace)}
	}
	return files, 0o644, err
}

// dial connects to a port of the ready pod that was started last, as a Service might.
func (k *kubelet) dial(port int) (net.Conn, error) {
	ready := k.readyPods()
	if len(ready) == 0 {
		return nil, errors.New("no pod is ready")
	}
	return net.DialTimeout("tcp", fmt.Sprint(hostAddress(ready[len(ready)-1].host), ":", port), patience)
}
