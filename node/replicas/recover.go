package replicas

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/node/files"
	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/raftstore"
)

// ErrNoCopy means that a data directory has no copy of a journal.
var ErrNoCopy = errors.New("no copy of that journal")

// Copies returns the journals of which a stopped node has a copy.
func Copies(dataPath string) (ids []string, err error) {
	names, err := filepath.Glob(filepath.Join(dataPath, replicasDir, "*", membershipFile))
	for _, name := range names {
		dir := filepath.Dir(name)
		if s, err := readMembership(dir); err == nil && s.Ended == 0 && s.Joined {
			if _, err := os.Stat(filepath.Join(dir, ServerName(s.Server))); err == nil {
				ids = append(ids, s.ID)
			}
		}
	}
	return ids, err
}

// Inspect calls use with each copy of a stopped node, and changes no file. A copy that cannot be read does not keep it from the others.
func Inspect(dataPath string, log *slog.Logger, use func(id string, j *journal.Journal) error) error {
	ids, failed := Copies(dataPath)
	for _, id := range ids {
		dir := filepath.Join(dataPath, replicasDir, id)
		s, err := readMembership(dir)
		if err == nil {
			o := journal.Options{Dir: filepath.Join(dir, ServerName(s.Server)), Overruled: s.Overruled, Log: log}
			err = journal.InspectCopy(o, func(j *journal.Journal) error { return use(id, j) })
		}
		failed = errors.Join(failed, err)
	}
	return failed
}

// Recover turns a stopped node's copy of a journal into a new journal with no other copies and no owner. The node delivers it until it
// is empty. Members of the old journal that do return remain a separate group and deliver their own copies. Damaged entries are
// left out and logged.
func Recover(dataPath, id string, log *slog.Logger) error {
	if all, err := Copies(dataPath); err != nil || !slices.Contains(all, id) {
		return errors.Join(fmt.Errorf("%w: %s", ErrNoCopy, id), err)
	}
	old := filepath.Join(dataPath, replicasDir, id)
	s, err := readMembership(old)
	if err != nil {
		return err
	}
	from := filepath.Join(old, ServerName(s.Server))
	s.ID, s.Server, s.Since = newID(), NodeOf(s.Server)+"/"+newID(), time.Now().Unix()
	s.Damaged, s.SetBack, s.Remembered = false, false, nil
	next := filepath.Join(dataPath, replicasDir, s.ID)
	if err := raftstore.RecoverMember(from, s.Server); err != nil {
		return err
	}
	if err := journal.Mend(journal.Options{Dir: from, Overruled: s.Overruled, Log: log}, raftstore.SaveRecovered); err != nil {
		return err
	}
	// A crash in between leaves the files in one of the two places, with a membership file that names them.
	if err := s.write(next); err != nil {
		return err
	}
	if err := os.Rename(from, filepath.Join(next, ServerName(s.Server))); err != nil {
		return err
	}
	for _, dir := range []string{next, filepath.Dir(next)} {
		if err := files.SyncDir(dir); err != nil {
			return err
		}
	}
	return os.RemoveAll(old)
}
