package history

import (
	"bytes"
	"encoding/gob"
	"fmt"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/files"
)

// saveEvery is the time between two saves. A crash loses the samples since the last one.
const saveEvery = 5 * time.Minute

// storedFormat is the format of the file. Format 1 has fewer fields, which read as 0.
const storedFormat = 2

// stored is the history in the file, in gob, before a checksum.
type stored struct {
	Format int
	At     time.Time // when step Now was sampled
	Now    int64
	Series []storedSeries
}

type storedSeries struct {
	Topic, Channel string
	Seen           int64
	Peak           []int64
	Hour, Day      []chunk
}

func (k *Keeper) file() files.StateFile[[]byte] {
	return files.StateFile[[]byte]{Disk: files.On(k.o.Disk), Path: k.o.File, OnDamage: files.Ignore}
}

// save writes the history to its file.
func (k *Keeper) save() error {
	if k.o.File == "" {
		return nil
	}
	var b bytes.Buffer
	if err := gob.NewEncoder(&b).Encode(k.snapshot()); err != nil {
		return fmt.Errorf("encode history: %w", err)
	}
	return k.file().Save(b.Bytes())
}

// snapshot returns the history for saving. It shares the packed data, which is safe because that is only appended to.
func (k *Keeper) snapshot() stored {
	k.mu.Lock()
	defer k.mu.Unlock()
	all := stored{Format: storedFormat, At: k.sampled, Now: k.now}
	add := func(topic, channel string, t *tracked) {
		if s := t.series; s != nil {
			s.repeatLast(k.now)
			all.Series = append(all.Series, storedSeries{topic, channel, s.lastStep, slices.Clone(s.pendingDay[:]),
				slices.Clone(s.hour.chunks), slices.Clone(s.day.chunks)})
		}
	}
	add("", "", &k.node)
	for name, t := range k.topics {
		add(name, "", &t.tracked)
		for i := range t.channels {
			add(name, t.channels[i].name, &t.channels[i].tracked)
		}
	}
	return all
}

// Load reads the samples that the node saved before its restart. Its downtime stays a gap in the graphs. Call it before
// Run.
func (k *Keeper) Load() error {
	saved, _ := k.file().Load(nil) // any error is in saved.Damage
	if !saved.Found {
		return saved.Damage
	}
	var all stored
	if err := gob.NewDecoder(bytes.NewReader(saved.Value)).Decode(&all); err != nil {
		return fmt.Errorf("read history: %w", err)
	}
	if all.Format > storedFormat {
		return nil // this program cannot read that format
	}
	downtime := max(time.Since(all.At), 0)
	if downtime > daySteps*dayStep {
		return nil
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.start = time.Now().Add(-time.Duration(all.Now)*step - downtime) // so that steps go on counting
	k.now, k.sampled = all.Now, all.At
	nearestStep := int64(time.Since(k.start)+step/2) / int64(step)
	for _, s := range all.Series {
		k.restore(s, max(nearestStep, all.Now+1))
	}
	return nil
}

// restore installs a series from the history file for the node, topic or channel that it names. Sampling resumes at the
// step first, so the downtime stays a gap.
func (k *Keeper) restore(s storedSeries, first int64) {
	r := &series{hour: restoreTrack(s.Hour), day: restoreTrack(s.Day), lastStep: s.Seen, resumed: true}
	copy(r.pendingDay[:], s.Peak)
	r.advance(first - 1)
	k.seriesCount++
	if s.Topic == "" {
		k.node.series = r
		return
	}
	t := k.topics[s.Topic]
	if t == nil {
		t = &topic{tracked: tracked{since: first}}
		k.topics[s.Topic] = t
		k.marks[s.Topic] = 0 // so that the next sample notices if the topic is gone
	}
	if s.Channel == "" {
		t.series = r
		return
	}
	at, _ := findChannel(t.channels, s.Channel)
	t.channels = slices.Insert(t.channels, at, channel{name: s.Channel, tracked: tracked{first, r}})
}

// restoreTrack rebuilds a track from saved chunks. It decodes the newest sample, because the next is stored as a delta
// to it.
func restoreTrack(chunks []chunk) track {
	t := track{chunks: chunks}
	if n := len(chunks); n > 0 {
		last := &chunks[n-1]
		last.each(last.From, func(_ int64, v *values) { t.last = *v })
	}
	return t
}
