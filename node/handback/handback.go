// Package handback moves the messages in the journals of a stopped node to disk queues, which a stock nsqd reads.
//
//  1. Stage: each queue that gains messages is written again, in a directory of its own. It is the merge of its disk
//     queue and its logs. An error leaves all messages where they were.
//  2. Mark: a file says that the journals are being handed back.
//  3. Install: the new queues take the place of the old ones, one by one.
//  4. Retire: the journals move to the stage. The mark is deleted, and then the stage.
//
// In steps 3 and 4 some messages are in two places. But a merge leaves out what its queue has already, so the next run,
// which a starting node makes too (Recover), simply begins again.
//
// This package is a part of the program and may change.
package handback

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/datalock"
	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/node/internal/durable"
	"github.com/nsqmesh/nsqmesh/node/internal/spool"
	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/replicas"
)

const (
	// MarkFile exists in the data directory from step 2 to step 4. It lists the replicas that are handed back.
	MarkFile = "nsqmesh.handing-back"

	// stageDir holds the new queues, and the journals while they are deleted.
	stageDir = "nsqmesh.hand-back"

	// The name of a journal in the stage is its path in the data directory, with this prefix and separator.
	retiredPrefix    = "retired+"
	retiredSeparator = "+"

	// AllReplicas stands for the ids of all replicas of a node.
	AllReplicas = "replicas"

	// StockMaxMsgSize is the largest body that a stock nsqd reads by default.
	StockMaxMsgSize = 1 << 20

	stockFileSize = 100 << 20
)

// Options says what to hand back.
type Options struct {
	// DataPath is the data directory. It is refused while a node or an nsqd runs there.
	DataPath string

	// Disk takes all writes. Nil is the real one.
	Disk files.System

	// Replicas names the replicated journals to hand back beside the local ones.
	Replicas []string

	// Log names damaged parts.
	Log *slog.Logger
}

// Result describes a hand-back.
type Result struct {
	// Messages counts those that have left the journals, once for each channel, and Deferred those of them that are not due.
	Messages int64 `json:"messages"`
	Deferred int64 `json:"deferred"`

	// Retained is about how many messages the journals kept for replay. The finished ones are gone.
	Retained int64 `json:"retained"`

	// LargestBody is the size in bytes that the --max-msg-size of nsqd must allow for these messages.
	LargestBody int `json:"largest_body"`

	// Replicas lists the replicated journals that were handed back.
	Replicas []string `json:"replicas,omitempty"`

	// Left counts the unfinished messages of each replica that was not handed back, and has any.
	Left map[string]int64 `json:"left,omitempty"`

	// Damaged has the new directories of the journals that were kept, because parts of them cannot be read.
	Damaged []string `json:"damaged,omitempty"`
}

// source is a journal that is handed back.
type source struct {
	dir string

	// replica is the id of a replicated journal, and otherwise empty.
	replica string

	// journal is set while the source is open.
	journal *journal.Journal

	damaged bool
}

type handBack struct {
	Options
	disk    files.Volume
	stage   string
	sources []*source
	result  Result

	// staged has the queues to install, and merged the copies of messages in flight that those include.
	staged, merged []spool.Stopped
}

// Run hands the journals back. After an error or a crash no message is lost, and the next call completes the work.
func Run(ctx context.Context, o Options) (Result, error) {
	h, lock, err := begin(o)
	if err != nil {
		return Result{}, err
	}
	defer lock.Close()
	if err := h.clearStage(); err != nil {
		return Result{}, err
	}
	if err := h.findSources(); err != nil {
		return Result{}, err
	}
	if err := h.withSources(h.sources, func() error { return h.stageAll(ctx) }); err != nil {
		return Result{}, errors.Join(err, h.disk.RemoveAll(h.stage)) // a full disk gets its room back
	}
	if err := h.commit(); err != nil {
		return Result{}, err
	}
	err = h.countLeft()
	return h.result, err
}

// Recover prepares a data directory for a node's start. It completes an interrupted run that has made its mark, and
// otherwise frees the room of the stage.
func Recover(ctx context.Context, o Options) error {
	if _, err := files.On(o.Disk).Stat(filepath.Join(o.DataPath, MarkFile)); err == nil {
		o.Log.Info("finishing an interrupted hand-back")
		_, err := Run(ctx, o)
		return err
	}
	if _, err := files.On(o.Disk).Stat(filepath.Join(o.DataPath, stageDir)); err != nil {
		return nil // the start reports a directory that cannot be read
	}
	h, lock, err := begin(o)
	if err != nil {
		return err
	}
	defer lock.Close()
	return h.clearStage()
}

// Preview returns Messages, Retained and Left as far as the journals' counters show them. It changes nothing.
func Preview(o Options) (Result, error) {
	h, lock, err := begin(o)
	if err != nil {
		return Result{}, err
	}
	defer lock.Close()
	if err := h.findSources(); err != nil {
		return Result{}, err
	}
	err = h.withSources(h.sources, func() error {
		for _, t := range h.logs() {
			h.result.Messages += t.Unfinished()
			h.result.Retained += t.Retained()
		}
		return h.checkAtRest()
	})
	err = errors.Join(err, h.countLeft())
	return h.result, err
}

// begin locks the data directory, and checks that this release can read its queues.
func begin(o Options) (_ *handBack, lock io.Closer, err error) {
	if lock, err = datalock.ForCommand(o.DataPath); err != nil {
		return nil, nil, fmt.Errorf("lock %s, which a running node uses: %w", o.DataPath, err)
	}
	h := &handBack{Options: o, disk: files.On(o.Disk), stage: filepath.Join(o.DataPath, stageDir)}
	if err := spool.Check(o.Disk, o.DataPath); err != nil {
		return nil, nil, errors.Join(err, lock.Close())
	}
	return h, lock, nil
}

// findSources lists the local journals, and the replicas that the options or an interrupted run name.
func (h *handBack) findSources() error {
	dirs, err := durable.LocalDirs(h.DataPath)
	if err != nil {
		return err
	}
	for _, dir := range dirs {
		h.sources = append(h.sources, &source{dir: dir})
	}
	ids, err := replicas.Copies(nil, h.DataPath)
	if err != nil {
		return err
	}
	for _, id := range h.Replicas {
		if id != AllReplicas && !slices.Contains(ids, id) {
			return fmt.Errorf("%w: %s; if an earlier run has handed it back, leave it out", replicas.ErrNoCopy, id)
		}
	}
	marked, err := h.disk.ReadFile(filepath.Join(h.DataPath, MarkFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	chosen := slices.Concat(h.Replicas, strings.Fields(string(marked)))
	for _, id := range ids {
		if slices.Contains(chosen, id) || slices.Contains(chosen, AllReplicas) {
			dir, _ := replicas.DirOf(id)
			h.sources = append(h.sources, &source{dir: filepath.Join(h.DataPath, dir), replica: id})
			h.result.Replicas = append(h.result.Replicas, id)
		}
	}
	return nil
}

// clearStage removes what an interrupted run has left.
func (h *handBack) clearStage() error {
	if _, err := h.disk.Stat(filepath.Join(h.DataPath, MarkFile)); err == nil {
		if err := errors.Join(spool.Unstage(h.queueOptions(), h.stage), h.reinstate()); err != nil {
			return err
		}
	}
	return h.disk.RemoveAll(h.stage)
}

// reinstate brings back the journals that an interrupted run has retired, because only a merge of the same parts finds
// all that the queues have already. One whose place is taken again is dropped: the queues have its messages.
func (h *handBack) reinstate() error {
	retired, err := h.disk.List(h.stage)
	for _, e := range retired {
		if name, isJournal := strings.CutPrefix(e.Name, retiredPrefix); isJournal && e.IsDir {
			dir := filepath.Join(h.DataPath, strings.ReplaceAll(name, retiredSeparator, string(filepath.Separator)))
			if _, missing := h.disk.Stat(dir); errors.Is(missing, fs.ErrNotExist) {
				err = errors.Join(err, h.disk.Rename(filepath.Join(h.stage, e.Name), dir), h.disk.SyncDir(filepath.Dir(dir)))
			}
		}
	}
	return err
}

// withSources calls use while all these journals are open for reading.
func (h *handBack) withSources(closed []*source, use func() error) error {
	if len(closed) == 0 {
		return use()
	}
	s := closed[0]
	opened := func(j *journal.Journal) error {
		s.journal = j
		defer func() { s.journal, s.damaged = nil, j.Stats().Damaged > 0 }()
		return h.withSources(closed[1:], use)
	}
	if s.replica != "" {
		return replicas.InspectOne(h.DataPath, s.replica, h.Log, opened)
	}
	return journal.Inspect(s.dir, h.Log, opened)
}

func (h *handBack) logs() (all []*journal.Topic) {
	for _, s := range h.sources {
		all = append(all, s.journal.Topics()...)
	}
	return all
}

// checkAtRest refuses messages that are on their way between two journals: they would be lost, or come twice.
func (h *handBack) checkAtRest() error {
	for _, t := range h.logs() {
		if durable.IsMoving(t) && !t.Idle() {
			return fmt.Errorf("messages of topic %s were moving between two journals when the node stopped: "+
				"start it, and stop it again when nsqmesh topic info %[1]s shows that they have arrived", t.Name().Topic)
		}
	}
	return nil
}

// commit takes steps 2 to 4.
func (h *handBack) commit() error {
	mark := filepath.Join(h.DataPath, MarkFile)
	if err := h.disk.Replace(mark, []byte(strings.Join(h.result.Replicas, "\n"))); err != nil {
		return errors.Join(err, h.disk.RemoveAll(h.stage))
	}
	for _, q := range h.staged {
		if err := q.Install(h.stage); err != nil {
			return err
		}
	}
	for _, q := range h.merged {
		if err := q.Remove(); err != nil {
			return err
		}
	}
	for _, s := range h.sources {
		if err := h.retire(s); err != nil {
			return err
		}
	}
	if err := errors.Join(h.disk.Remove(mark), h.disk.SyncDir(h.DataPath)); err != nil {
		return err
	}
	return h.disk.RemoveAll(h.stage)
}

// retire renames a journal, so that a crash cannot leave half of it. A damaged one is kept, because it may be repairable.
func (h *handBack) retire(s *source) error {
	path, err := filepath.Rel(h.DataPath, s.dir)
	if err != nil {
		return err
	}
	to := filepath.Join(h.stage, retiredPrefix+strings.ReplaceAll(path, string(filepath.Separator), retiredSeparator))
	if s.damaged {
		to = filepath.Join(h.DataPath, fmt.Sprintf("nsqmesh.damaged-%s-%d", filepath.Base(s.dir), time.Now().Unix()))
		h.result.Damaged = append(h.result.Damaged, to)
	}
	if err := h.disk.Rename(s.dir, to); err != nil {
		return err
	}
	return h.disk.SyncDir(filepath.Dir(s.dir))
}

// countLeft fills Result.Left, and fails if a replica cannot be read.
func (h *handBack) countLeft() error {
	err := replicas.Inspect(h.DataPath, h.Log, func(id string, j *journal.Journal) error {
		for _, c := range j.Contents() {
			if c.Messages > 0 && !slices.Contains(h.result.Replicas, id) {
				if h.result.Left == nil {
					h.result.Left = map[string]int64{}
				}
				h.result.Left[id] += c.Messages
			}
		}
		return nil
	})
	if err = errors.Join(err, errors.Join(replicas.Verify(nil, h.DataPath)...)); err != nil {
		return fmt.Errorf("count the messages that stay in replicas: %w", err)
	}
	return nil
}
