package replicas

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/raftstore"
)

// ErrNoCopy means that a data directory has no replica of a journal.
var ErrNoCopy = errors.New("no replica of that journal")

// unknownNode stands for the id of a stopped node, which is needed only to replace a lost membership file.
const unknownNode = ""

func (s membership) shouldHaveLog() bool { return s.Ended == 0 && s.Joined }

// DirOf returns the directory of a replica, relative to the data directory, and whether id can be that of a journal.
func DirOf(id string) (dir string, ok bool) { return filepath.Join(replicasDir, id), validID(id) }

// Copies returns the journals of which a stopped node has a replica.
func Copies(disk files.System, dataPath string) (ids []string, err error) {
	all, err := listReplicaDirs(disk, dataPath)
	for _, dir := range all {
		if s, _, err := dir.read(unknownNode); err == nil && s.shouldHaveLog() {
			if _, err := dir.disk.Stat(dir.memberDir(s)); err == nil {
				ids = append(ids, s.ID)
			}
		}
	}
	return ids, err
}

// Verify checks the small files that describe each replica of a stopped node. Inspect reads the replicas' logs.
func Verify(disk files.System, dataPath string) (faults []error) {
	all, err := listReplicaDirs(disk, dataPath)
	faults = append(faults, err)
	for _, dir := range all {
		s, damage, err := dir.read(unknownNode)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err == nil && s.shouldHaveLog() {
			_, err = dir.disk.Stat(dir.memberDir(s))
		}
		faults = append(faults, damage, err)
	}
	return slices.DeleteFunc(faults, func(err error) bool { return err == nil })
}

// Inspect calls use with each replica of a stopped node, and changes no file. It goes on after an error, and returns
// all errors together.
func Inspect(dataPath string, log *slog.Logger, use func(id string, j *journal.Journal) error) error {
	ids, failed := Copies(nil, dataPath)
	for _, id := range ids {
		failed = errors.Join(failed, InspectOne(dataPath, id, log, func(j *journal.Journal) error { return use(id, j) }))
	}
	return failed
}

// InspectOne is like Inspect for one of the journals that Copies returns.
func InspectOne(dataPath, id string, log *slog.Logger, use func(*journal.Journal) error) error {
	c := replicaDirOf(nil, dataPath, id)
	s, _, err := c.read(unknownNode)
	if err != nil {
		return err
	}
	return journal.InspectCopy(c.offlineOptions(s, log), use)
}

// Recover turns a stopped node's replica of a journal into a new journal with no other replicas and no owner. The node delivers it until it
// is empty. Members of the old journal that do return remain a separate group and deliver the same messages again. Damaged entries are
// left out and logged.
func Recover(dataPath, id string, log *slog.Logger) error {
	if all, err := Copies(nil, dataPath); err != nil || !slices.Contains(all, id) {
		return errors.Join(fmt.Errorf("%w: %s", ErrNoCopy, id), err)
	}
	old := replicaDirOf(nil, dataPath, id)
	s, _, err := old.read(unknownNode)
	if err != nil {
		return err
	}
	if NodeOf(s.Server) == unknownNode {
		return errors.New("its membership file is lost: start and stop the node once, which writes a new one")
	}
	from, options := old.memberDir(s), old.offlineOptions(s, log)
	s.ID, s.Server, s.Since = newID(), NodeOf(s.Server)+"/"+newID(), time.Now().Unix()
	s.Damaged, s.SetBack, s.Disputed, s.Remembered = false, false, 0, nil // the new group has no damage and no peers
	next := replicaDirOf(nil, dataPath, s.ID)
	if err := raftstore.RecoverMember(from, s.Server); err != nil {
		return err
	}
	if err := journal.Mend(options, raftstore.SaveRecovered); err != nil {
		return err
	}
	// A crash in between leaves the files in one of the two places, with a membership file that names them.
	if err := next.create(s); err != nil {
		return err
	}
	if err := next.disk.Rename(from, next.memberDir(s)); err != nil {
		return err
	}
	if err := next.disk.SyncDir(next.dir); err != nil {
		return err
	}
	return old.disk.RemoveAll(old.dir)
}
