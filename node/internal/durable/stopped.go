package durable

import (
	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// LocalDirs returns the directories of the local journals that a stopped node has.
func LocalDirs(dataPath string) (dirs []string, err error) {
	err = forEachLocal(nil, dataPath, func(_, dir string) error {
		dirs = append(dirs, dir)
		return nil
	})
	return dirs, err
}

// NamesIn returns the topics and channels that a node would create for a journal. A topic may occur several times.
func NamesIn(j *journal.Journal) []queue.Names { return namesIn(j) }

// IsMoving reports whether a handover or a move hides a log, so that only the mesh can tell whether it or its copy counts.
func IsMoving(t *journal.Topic) bool {
	return markIn(t.Journal(), t.Name().Topic) != Shown || t.Stage().Hidden()
}

// HoldsMessages reports whether a local journal has unfinished messages. It also works after Close.
func (js *Journals) HoldsMessages() bool {
	for j := range js.local {
		for _, t := range j.Topics() {
			if !t.Idle() {
				return true
			}
		}
	}
	return false
}
