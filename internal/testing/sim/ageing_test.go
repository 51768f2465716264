package sim

import (
	"cmp"
	"fmt"
	"io/fs"
	"path/filepath"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"testing"
)

// The policies of the topics that come and go. $TOPIC stands for the topic's name.
var (
	agedWithoutHome = []string{
		"max-depth=100",
		"durability=fsync retain=1h",
		"replicas=3 max-rate=100/s max-in-flight=5",
		"replicas=3 max-attempts=1 dead-letter-topic=$TOPIC.dead message-ttl=1h",
	}
	agedWithHome = []string{
		"durability=fsync dedupe=body",
		"replicas=3 key=topic key-rate=100/s",
		"replicas=3 replace=/id",
		"replicas=3 schedule=@hourly",
	}
	agedPolicies = append(agedWithoutHome, agedWithHome...)
)

// The life of each such topic. $ID tells its consumers from those of the others.
const (
	agedCreation = `create topic=$TOPIC
		create topic=$TOPIC channel=audit port=lookupd
		consume id=1$ID node=1 topic=$TOPIC channel=tail#ephemeral answer=ignore
		consume id=2$ID node=2 topic=$TOPIC answer=requeue every=2 delay=30m
		consume id=3$ID node=3 topic=$TOPIC channel=audit by=http`
	agedUse = `publish node=1 topic=$TOPIC count=2
		publish node=2 topic=$TOPIC
		publish node=3 topic=$TOPIC defer=50m`
	agedRetirement = `close id=1$ID
		close id=2$ID
		close id=3$ID
		pause topic=$TOPIC`
	agedDeletion = `delete topic=$TOPIC channel=audit
		delete topic=$TOPIC
		delete topic=$TOPIC.dead
		no-policy topic=$TOPIC`
)

func TestAgedMeshKeepsOnlyWhatItMust(t *testing.T) {
	long(t)
	const nodes, rounds = 3, 4
	// Each round leaves these entries in the registry.
	var (
		// Every node keeps the removal of a policy for good, or a node that returns would revive it.
		removals = nodes * len(agedPolicies)
		// Every node keeps the record of a home for good, or a topic of that name could get two homes.
		homes = nodes * len(agedWithHome)
		// The delete of a topic, a channel or the dead-letter topic stays for an hour, for nodes that lag.
		// It would stay for three days if a node were away.
		deletes = 2*len(agedPolicies) + 1
	)
	// The standing topic keeps the replicated journals from ending.
	byHand(t, "mesh nodes=3 mem-queue-size=1\npolicy replicas=3\ncreate\nwait", func(w *world, take func(string)) {
		objects := liveObjects()
		ageOneRound(t, 0, take) // it creates the journals and state files, which all later topics share
		take("wait for=90s")
		entries, files := w.registryEntries(), w.fileCount()
		for round := 1; round <= rounds; round++ {
			ageOneRound(t, round, take)
		}
		take("wait for=90s")
		for constructor, n := range liveObjects() {
			if n > objects[constructor] {
				t.Errorf("%d objects of %s are still in memory", n-objects[constructor], constructor)
			}
		}
		if got := w.fileCount(); got >= files+nodes*rounds { // those of a journal vary a little
			t.Errorf("the nodes have %d files, and had %d after the first round", got, files)
		}
		want := entries + rounds*(removals+homes+deletes)
		if got := w.registryEntries(); got > want {
			t.Errorf("the registry has %d entries within the hour of its deletes, want at most %d", got, want)
		}
		take("wait for=1h")
		want -= (1 + rounds) * deletes
		if got := w.registryEntries(); got > want {
			t.Errorf("the registry has %d entries, want at most %d", got, want)
		}
	})
}

func TestSidecarsThatHaveGoneDoNotAddUp(t *testing.T) {
	long(t)
	const pass = "sidecars count=3 channel=billing\nwait for=12m" // until the mesh has forgotten them
	byHand(t, "mesh nodes=3\npolicy replicas=3\ncreate\nwait\n"+pass, func(w *world, take func(string)) {
		entries := w.registryEntries()
		take(pass)
		if got := w.registryEntries(); got > entries {
			t.Errorf("the registry has %d entries, and had %d after the first sidecars", got, entries)
		}
	})
}

// ageOneRound creates, uses and deletes a topic of each kind, under new names.
func ageOneRound(t *testing.T, round int, take func(string)) {
	forEach := func(steps string) {
		for i, settings := range agedPolicies {
			names := strings.NewReplacer("$TOPIC", fmt.Sprintf("t%d.%d", round, i), "$ID", strconv.Itoa(i))
			take(names.Replace(strings.ReplaceAll(steps, "$POLICY", settings)))
		}
		take("wait for=1s")
	}
	forEach("policy topic=$TOPIC $POLICY")
	if round == 0 { // sampling is slow
		sampleHeap(func() { forEach(agedCreation) })
		if live := liveObjects(); len(live) != 3 {
			t.Errorf("the heap profile lacks a constructor: %v", live)
		}
	} else {
		forEach(agedCreation)
	}
	forEach(agedUse)
	forEach(agedRetirement)
	forEach(agedDeletion)
}

// sampleHeap makes the heap profile record many of the objects that are allocated during f.
func sampleHeap(f func()) {
	defer func(rate int) { runtime.MemProfileRate = rate }(runtime.MemProfileRate)
	runtime.MemProfileRate = 512
	f()
}

var constructors = regexp.MustCompile(`(queue\.newTopic|queue\.newChannel|nsqd\.newConn)$`)

// liveObjects counts the topics, channels and connections in the heap profile, by their constructors.
func liveObjects() map[string]int64 {
	const tiny = 16 // objects up to this size share their memory with others
	runtime.GC()
	runtime.GC() // a sync.Pool outlasts the first
	var records []runtime.MemProfileRecord
	for n, complete := 0, false; !complete; {
		records = make([]runtime.MemProfileRecord, 2*n)
		n, complete = runtime.MemProfile(records, false)
	}
	live := map[string]int64{}
	for _, r := range records {
		if r.InUseBytes() <= tiny*r.InUseObjects() {
			continue
		}
		frames := runtime.CallersFrames(r.Stack())
		frame, _ := frames.Next()
		for strings.HasPrefix(frame.Function, "runtime.") {
			frame, _ = frames.Next()
		}
		if constructor := constructors.FindString(frame.Function); constructor != "" {
			live[constructor] += r.InUseObjects()
		}
	}
	return live
}

// registryEntries returns the number of entries in all nodes' documents, as the first node has them.
func (w *world) registryEntries() int { return w.gauge("nsqmesh_registry_entries") }

// gauge returns a metric of the first node that has no labels.
func (w *world) gauge(name string) (n int) {
	_, value, _ := strings.Cut(w.get(1, nsqdPort, "/metrics"), "\n"+name+" ")
	_, err := fmt.Sscan(value, &n)
	must(err)
	return n
}

// fileCount counts the files and directories of all nodes.
func (w *world) fileCount() (n int) {
	const keptSnapshots = 2 // a young journal has fewer, so only further ones count
	for _, node := range w.running() {
		must(filepath.WalkDir(node.disk.dir, func(path string, _ fs.DirEntry, _ error) error {
			if n++; filepath.Base(path) != "snapshots" {
				return nil
			}
			snapshots, err := node.disk.List(path)
			n += max(len(snapshots)-keptSnapshots, 0)
			return cmp.Or(err, fs.SkipDir)
		}))
	}
	return n
}
