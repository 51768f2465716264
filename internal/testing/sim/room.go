package sim

import (
	"bytes"
	"os"
	"path/filepath"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/invariants"
	"github.com/nsqmesh/nsqmesh/internal/testing/model"
)

const (
	smallDisk    = "small"  // the fault of a disk that its own journals fill
	smallReserve = 64 << 10 // of such a disk

	// tightDiskSize is what a disk reports while it is short or low. Half of it is the reserve, with or without replicas.
	tightDiskSize = 2 << 20
)

// shrinkDisks leaves each disk some bytes above its reserve, and one node's perhaps many more, until the step "heal".
func (w *world) shrinkDisks(s Step) {
	if len(w.running()) < len(w.nodes) {
		return
	}
	w.tell(func(m *model.Model) { m.SmallDisks() })
	for _, n := range w.running() {
		room := int64(s.number("room", 100_000))
		if n.number == s.number("except", 0) {
			room = diskSize
		}
		n.disk.capacity.Store(n.disk.takenBytes() + smallReserve + room)
		n.disk.setFault(smallDisk)
	}
}

// fill publishes large messages, until it has met a few shortages or one that does not end.
func (w *world) fill(s Step) {
	const size, mostShortages = 5000, 5
	publishAfter := func(pause time.Duration) bool {
		p := publication{topic: s.topic(), by: "tcp"}
		w.tell(func(*model.Model) { p.bodies = []string{w.newBody(size)} })
		time.Sleep(pause)
		return w.publishOnce(s.node(), p)
	}
	for left, shortages := s.number("bytes", 300_000), 0; left > 0 && shortages < mostShortages; left -= size {
		if publishAfter(200 * time.Millisecond) { // nodes measure their disks once a second
			continue
		}
		shortages++
		// One late try would not show that this shortage has lasted: at the reserve, any write begins another one.
		for began := time.Now(); !publishAfter(2 * time.Second); {
			if time.Since(began) > model.Recovery+model.Settle {
				return
			}
		}
		invariants.Sometimes("check: history makes room for publishes")
	}
}

// takenBytes returns the space that the journals take.
func (d *disk) takenBytes() int64 {
	return d.sumFiles(filepath.Join(d.dir, "journal"), func(_ string, size int64) int64 { return size })
}

// writtenBytes is like takenBytes, without the space that is only reserved.
func (d *disk) writtenBytes() int64 {
	return d.sumFiles(filepath.Join(d.dir, "journal"), func(path string, _ int64) int64 {
		content, _ := os.ReadFile(path) // it may have been removed just now
		return int64(len(bytes.TrimRight(content, "\x00")))
	})
}

// sumFiles leaves out the votesFile, whose fixed size would dwarf the files of a scaled disk.
func (d *disk) sumFiles(dir string, measure func(path string, size int64) int64) (sum int64) {
	entries, _ := d.List(dir) // it may be missing
	for _, e := range entries {
		if path := filepath.Join(dir, e.Name); e.IsDir {
			sum += d.sumFiles(path, measure)
		} else if e.Name != votesFile {
			sum += measure(path, e.Size)
		}
	}
	return sum
}

// idleBytes returns what the journals of a disk may hold without any message: the "few megabytes" of the manual, at the
// disk's scale, and the snapshots of each. Both copies of a journal's membership record outlast it, for absent members.
func (d *disk) idleBytes() int64 {
	const scaled, fixed, record = 4 << 20, 8 << 10, 1 << 10
	count := func(pattern string) int {
		found, err := filepath.Glob(filepath.Join(d.dir, pattern))
		must(err)
		return len(found)
	}
	journals := count("journal/*/log") + count("journal/replicas/*/*/log")
	return int64(journals*(d.Scale(scaled)+fixed) + count("journal/replicas/*/group*")*record)
}

// awaitTidy demands that the journals shrink to what the model allows. No client may be at work.
func (w *world) awaitTidy(consumed bool) {
	if w.script.has("hum") { // its journal is never idle
		return
	}
	invariants.Sometimes("check: the bytes that journals hold")
	for began := time.Now(); ; time.Sleep(model.Settle) {
		var stored, allowed int64
		w.tell(func(m *model.Model) { allowed = m.MostStored(consumed) })
		for _, n := range w.running() {
			stored += n.disk.writtenBytes()
			allowed += n.disk.idleBytes()
		}
		w.say("  the journals hold %d bytes, and may hold %d", stored, allowed)
		if stored <= allowed {
			return
		}
		if time.Since(began) > patience {
			for _, n := range w.running() {
				w.say("%s", n.disk.listing())
			}
			w.broken("bytes", "idle journals hold %d bytes, and may hold %d", stored, allowed)
			return
		}
	}
}

// suitsSmallDisks reports whether a small disk holds many of the plan's files, and the model knows all that fills it.
func (p *planner) suitsSmallDisks() bool {
	return p.nodes <= 5 && p.script[0].text("disk-scale", "") != "" && !p.script.has("hum") && !p.script.has("schedule")
}

// outgrowDisks retains more than the disks hold, while a consumer keeps up.
func (p *planner) outgrowDisks() {
	p.add("policy node=NODE topic=events %s retain=24h {,key=topic}", p.storage)
	p.add("create topic=events")
	p.add("consume id=9 node=NODE topic=events ready=50 work=1ms")
	p.add("restore")
	p.add("shrink-disks {,except=NODE,except=NODE}")
	p.add("fill node=NODE topic=events")
}
