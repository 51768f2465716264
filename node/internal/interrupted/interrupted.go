// Package interrupted stores the latest interruptions of jobs, so that their workers are told even after a restart of all nodes.
package interrupted

import (
	"log/slog"
	"path/filepath"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/internal/seeded"
	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

const (
	fileName = "nsqmesh.interruptions"
	format   = 1

	// maxJobs limits the file, which is written whole. The workers of older jobs have mostly been told.
	maxJobs = 2500
)

// Jobs holds the interruptions that this node has been told of.
type Jobs struct {
	file files.StateFile[content]
	now  func() time.Time

	// beforeStart holds those of earlier runs, and never changes. The channels know the later ones.
	beforeStart map[delivery][]job

	// saving guards all, and is held during the write.
	saving sleep.Mutex
	all    []job // the oldest first
}

type content struct {
	Format int   `json:"format"`
	Jobs   []job `json:"jobs"`
}

// delivery names an attempt of a message.
type delivery struct {
	Queue   string `json:"queue"`
	ID      uint64 `json:"id"`
	Attempt uint16 `json:"attempt"`
}

type job struct {
	delivery

	// Tag is that of its receipt, or 0 unless it was held.
	Tag uint16 `json:"tag,omitempty"`

	At time.Time `json:"at"`
}

// Load reads the interruptions from a data directory.
func Load(disk files.System, dir string, now func() time.Time, log *slog.Logger) *Jobs {
	j := &Jobs{now: now, beforeStart: map[delivery][]job{}, file: files.StateFile[content]{
		Disk: files.On(disk), Path: filepath.Join(dir, fileName), Format: format,
		OnDamage: files.Ignore, Effect: "the handlers of jobs that were interrupted just before the last stop may run on",
	}}
	if saved, _ := j.file.Load(log); !seeded.Sometimes(seeded.ForgetInterruptions, 1) {
		j.all = saved.Value.Jobs
	}
	for _, one := range j.all {
		j.beforeStart[one.delivery] = append(j.beforeStart[one.delivery], one)
	}
	return j
}

// Add stores interruptions in the channel with a queue name, and returns when they are safe on disk.
func (j *Jobs) Add(name string, all []queue.Interruption) error {
	j.saving.Lock()
	defer j.saving.Unlock()
	now := j.now().UTC()
	j.all = slices.DeleteFunc(j.all, func(one job) bool { return now.Sub(one.At) > queue.InterruptionTime })
	for _, one := range all {
		j.all = append(j.all, job{delivery{name, uint64(one.ID), one.Attempt}, one.Tag, now})
	}
	j.all = j.all[max(len(j.all)-maxJobs, 0):]
	return j.file.Save(content{format, j.all})
}

// Correct returns the result for a report about a running job, given the interruptions from before this node's start. One
// with a tag names a single receipt, so it holds however long the nodes were down.
func (j *Jobs) Correct(name string, r queue.Report, result queue.Reported) queue.Reported {
	for _, one := range j.beforeStart[delivery{name, uint64(r.ID), r.Attempt}] {
		switch {
		case one.Tag == r.Tag && result >= queue.Applied:
			return queue.Interrupted
		case one.Tag == r.Tag, one.Tag == 0 && result == queue.NotHere && j.now().Sub(one.At) < queue.InterruptionTime:
			return queue.WasInterrupted
		}
	}
	return result
}
