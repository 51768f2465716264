package sim

import (
	"regexp"
	"slices"
	"sync"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
	"github.com/nsqmesh/nsqmesh/internal/testing/model"
)

// witness passes on what nodes and disks tell of messages. Its methods are called with their locks held.
type witness struct {
	w      *world
	nodes  sync.Map // the numbers of the running ones, by data directory; a process that has crashed runs on for a while, and does not count
	struck sync.Map // the data directories that a crash copies or has copied; what is written there now is lost

	mu     sync.Mutex
	synced map[string][]int // by the name of a message: the nodes whose disks have synced it
}

// messageName matches the names that newBody gives.
var messageName = regexp.MustCompile(`m\d{4}`)

func (wt *witness) report(q invariants.Queue, deed invariants.Deed, body string) {
	node, runs := wt.nodes.Load(q.DataPath)
	_, struck := wt.struck.Load(q.DataPath)
	if !runs || (struck && deed == invariants.Spooled) {
		return
	}
	wt.w.say("    %s: %s %s in %s/%s", nodeName(node.(int)), deed, model.Name(body), q.Topic, q.Channel)
	wt.w.tell(func(m *model.Model) { m.Reported(node.(int), q, deed, body) })
}

func (wt *witness) noteSync(node int, names []string) {
	wt.mu.Lock()
	defer wt.mu.Unlock()
	for _, name := range names {
		if !slices.Contains(wt.synced[name], node) {
			wt.synced[name] = append(wt.synced[name], node)
		}
	}
}

// noteLogged tells the model of messages that a journal in a data directory has synced.
func (wt *witness) noteLogged(dir string, names []string) {
	if _, struck := wt.struck.Load(dir); struck {
		return
	}
	wt.w.tell(func(m *model.Model) {
		for _, name := range slices.Compact(slices.Clone(names)) {
			m.Logged(name)
		}
	})
}

// disksWith returns how many disks have ever synced a message.
func (wt *witness) disksWith(body string) int {
	wt.mu.Lock()
	defer wt.mu.Unlock()
	return len(wt.synced[messageName.FindString(body)])
}

// disksAmong returns how many of some nodes have ever synced the message of a name.
func (wt *witness) disksAmong(nodes map[int]*node, name string) (n int) {
	wt.mu.Lock()
	defer wt.mu.Unlock()
	for _, number := range wt.synced[name] {
		if nodes[number] != nil {
			n++
		}
	}
	return n
}

// errorPath begins the names under which warnings and errors of nodes are counted. Their messages are constants, so each names one path.
const errorPath = "log: "

var warning = regexp.MustCompile(`^level=(?:WARN|ERROR) msg="([^"]+)"`)

// nodeLog adds the log of a node to the trace, and counts its error paths.
type nodeLog struct {
	w    *world
	node int
	dir  string
}

func (l nodeLog) Write(line []byte) (int, error) {
	if _, runs := l.w.witness.nodes.Load(l.dir); !runs {
		return len(line), nil
	}
	if found := warning.FindSubmatch(line); found != nil {
		invariants.Sometimes(errorPath + string(found[1]))
	}
	l.w.say("    %s: %s", nodeName(l.node), line[:len(line)-1])
	return len(line), nil
}
