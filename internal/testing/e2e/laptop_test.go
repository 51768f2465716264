package e2e

import (
	"io"
	"net"
	"net/http"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// laptop is a machine that reaches only the ports that are forwarded to it. It is a thread, whose sockets and children have its network.
type laptop struct {
	t    *testing.T
	work chan func()
}

func newLaptop(t *testing.T) *laptop {
	l := &laptop{t, make(chan func())}
	go func() {
		// This goroutine never ends. Its thread would end too, and kill the nodes that other tests have started from it earlier.
		runtime.LockOSThread()
		isolateThread(t)
		for do := range l.work {
			do()
		}
	}()
	return l
}

func (l *laptop) do(f func()) {
	done := make(chan struct{})
	l.work <- func() {
		defer close(done)
		f()
	}
	<-done
}

// forward returns an address on the laptop that leads to a port, as kubectl port-forward does.
func (l *laptop) forward(to string) string {
	var listener net.Listener
	var err error
	l.do(func() { listener, err = net.Listen("tcp", "127.0.0.1:0") })
	if err != nil {
		l.t.Fatal(err)
	}
	l.t.Cleanup(func() { listener.Close() })
	pipe := func(to, from net.Conn) {
		_, _ = io.Copy(to, from)
		to.Close()
	}
	go func() {
		for {
			near, err := listener.Accept()
			if err != nil {
				return
			}
			far, err := net.Dial("tcp", to)
			if err != nil {
				near.Close()
				continue
			}
			go pipe(near, far)
			go pipe(far, near)
		}
	}()
	return listener.Addr().String()
}

func TestAnyOnePortIsEnoughForCommands(t *testing.T) {
	long(t)
	first := startNode(t, t.TempDir(), "--node-name=anna")
	bare := startNode(t, t.TempDir(), "--node-name=bert", "--admin-http-address=", "--gossip-seed="+first.addr.Gossip)
	waitForNodes(t, 2, first, bare)
	l := newLaptop(t)
	o := &onCall{t: t, laptop: l, address: l.forward(first.addr.AdminHTTP)}
	o.must("policy change kept durability=disk retain=1h")
	o.must("channel create kept c")
	o.await(exitOK, "mesh --check")
	post(t, first.nsqd("/pub?topic=kept"), "on anna")
	post(t, bare.nsqd("/pub?topic=kept"), "on bert")

	file := filepath.Join(t.TempDir(), "backup")
	for _, port := range []struct {
		address, node string
		other         *process
	}{{first.addr.AdminHTTP, "anna", bare}, {bare.addr.HTTP, "bert", first}, {bare.addr.LookupHTTP, "bert", first}} {
		o.address = l.forward(port.address)
		o.must("topic list kept", "kept 1 2")
		o.must("node list", "anna", "bert")
		o.must("message list kept c", "on anna", "on bert")
		o.must("journal status")
		o.must("node health", "ready")
		o.must("config show", `node_name = "`+port.node)
		o.must("backup --overwrite " + file)
		o.must("backup restore --topic=kept --as=copy --dry-run "+file, "would restore 2 messages")
		o.must("pub sent --message=hello")

		var tail *toolProcess
		l.do(func() { tail = startTool(t, first, "tail", "live", "--address="+o.address) })
		testkit.Wait(t, "a message of the other node in tail", func() bool {
			request(http.MethodPost, port.other.nsqd("/pub?topic=live"), strings.NewReader("to "+port.address))
			return strings.Contains(tail.out.String(), "to "+port.address)
		})
		tail.interrupt()
	}
	o.must("topic list sent", "sent 0 3")
	o.must("topic delete kept")
	o.must("backup restore --topic=kept " + file)
	o.must("message list kept c", "on anna", "on bert")
	o.must("node drain anna --wait=0")
	o.await(exitOK, "topic list kept", "kept 1 2")
}
