package registry

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/nsqmesh/nsqmesh/internal/files"
)

// errStateLost means that a file is missing which was certainly written.
var errStateLost = errors.New("it is missing")

// stateFiles reads and writes the files of the registry. Each can be rebuilt from the others, or from other nodes.
type stateFiles struct {
	disk files.Volume
	dir  string

	// log is the open log of changes. If it is nil, the next save rewrites the state file.
	log files.Handle

	// logged and size are the lengths in bytes of the log and of the state file. The state file is
	// rewritten once the log has outgrown both it and minLogSize.
	logged int
	size   int

	// closed is set once the node stops. Saves then write only the state file, and leave no log.
	closed bool
}

// fileOf returns the means to load and save one of the registry's files, as a value of type T. It
// and its callers are not methods, because each package that can reach a Registry would then compile
// their generic types again.
func fileOf[T any](st *stateFiles, name string, format int) files.StateFile[T] {
	return files.StateFile[T]{Disk: st.disk, Path: st.path(name), Format: format, Newline: true, OnDamage: files.Rebuild}
}

func identityIn(st *stateFiles) files.StateFile[Identity] {
	f := fileOf[Identity](st, identityFile, identityFormat)
	f.Check = Identity.check
	return f
}

func stateIn(st *stateFiles) files.StateFile[savedState] {
	return fileOf[savedState](st, stateFile, stateFormat)
}

// policiesIn describes a second copy of the policies. A node that started without them would remove its retained messages
// and acknowledge publishes from memory. A node that never had a policy has no such file.
func policiesIn(st *stateFiles) files.StateFile[savedState] {
	return fileOf[savedState](st, policyFile, stateFormat)
}

// logLineIn returns the change log as a file of one value, to write its first line and to encode and decode the others.
func logLineIn(st *stateFiles) files.StateFile[loggedChange] {
	return fileOf[loggedChange](st, logFile, 0)
}

func (st *stateFiles) saveIdentity(i Identity) error {
	i.Format = identityFormat
	return identityIn(st).Save(i)
}

// Verify returns what is wrong with the identity and the registry in the data directory of a stopped node.
func Verify(dataPath string) (faults []error) {
	st := stateFiles{disk: files.On(nil), dir: dataPath}
	if id, err := identityIn(&st).Load(nil); err != nil || id.Damage != nil {
		faults = append(faults, cmp.Or(err, id.Damage))
	}
	if _, err := st.read(); err != nil {
		faults = append(faults, err)
	}
	return faults
}

func (st *stateFiles) path(name string) string { return filepath.Join(st.dir, name) }

// read returns the state file with the changes of its log. With errStateLost or files.ErrDamaged it returns the part
// that could be read.
func (st *stateFiles) read() (savedState, error) {
	saved, err := stateIn(st).Load(nil)
	s := saved.Value
	if err := cmp.Or(err, saved.Damage); err != nil {
		return s, err
	}
	if !saved.Found {
		if id, _ := identityIn(st).Load(nil); id.Sealed { // a node that has saved its identity with a checksum should have a state file
			return s, fmt.Errorf("read %s: %w", st.path(stateFile), errStateLost)
		}
	}
	if s.Log == "" {
		return s, nil
	}
	log, err := st.disk.ReadAround(st.path(logFile))
	switch missing := errors.Is(err, fs.ErrNotExist); {
	case missing && !saved.Sealed: // a file without a checksum may name a log that a stop has removed
		return s, nil
	case missing:
		err = errStateLost
	case err == nil || errors.Is(err, files.ErrBadSector):
		err = errors.Join(err, st.addLog(&s, log))
	}
	if err != nil {
		return s, fmt.Errorf("read %s: %w", st.path(logFile), err)
	}
	return s, nil
}

// addLog adds the changes in a log. Its first line is written in one step, and each further one is synced before the next. So only the
// last of those can be torn, and it then lacks its end or has zeros. A damaged line costs only its own changes, unless it is the first.
func (st *stateFiles) addLog(s *savedState, log []byte) (damage error) {
	for n := 1; ; n++ {
		line, rest, whole := bytes.Cut(log, []byte("\n"))
		torn := len(rest) == 0 && (!whole || bytes.IndexByte(line, 0) >= 0)
		if n > 1 && torn {
			return damage
		}
		got, err := logLineIn(st).Decode(line)
		if err != nil {
			damage = fmt.Errorf("line %d: %w", n, err)
		}
		c := got.Value
		if n == 1 && c.Log != s.Log { // the log belongs to another state file
			return damage
		}
		s.Counter = max(s.Counter, c.Counter)
		s.Entries = append(s.Entries, c.Entries...)
		log = rest
	}
}

// loggedPolicies returns the changes of policies in the log, which policyFile may still lack. Their
// stamps order them, so they count even without the state file that the log belongs to.
func (st *stateFiles) loggedPolicies() (entries []savedEntry) {
	log, _ := st.disk.ReadAround(st.path(logFile)) // whatever can be read is welcome
	for line := range bytes.SplitSeq(log, []byte("\n")) {
		change, _ := logLineIn(st).Decode(line)
		for _, e := range change.Value.Entries {
			if s, valid := parseKey(e.Key); valid && s.kind == kindPolicy {
				entries = append(entries, e)
			}
		}
	}
	return entries
}

// keepRemains copies the readable parts of the state file and its log to a ".damaged" file before
// they are replaced, so that an operator can look up what is lost.
func (st *stateFiles) keepRemains() {
	var remains []byte
	for _, name := range []string{stateFile, logFile} {
		r := files.SectorReader{Disk: st.disk, Path: st.path(name), Suspects: new(files.Suspects), OnSuspect: files.SkipOnSuspect}
		content, _ := r.ReadFile()
		remains = append(remains, content...)
	}
	if len(remains) > 0 {
		_ = st.disk.Replace(st.path(stateFile+".damaged"), remains) // a full disk must not stop the start
	}
}

func saveIfMissing[T any](f files.StateFile[T], v T) error {
	_, err := f.Disk.Stat(f.Path)
	if errors.Is(err, fs.ErrNotExist) {
		return f.Save(v)
	}
	return err
}

// saveAndMeasure saves v, and returns the size of the file in bytes.
func saveAndMeasure[T any](f files.StateFile[T], v T) (int, error) {
	if err := f.Save(v); err != nil {
		return 0, err
	}
	e, err := f.Disk.Stat(f.Path)
	return int(e.Size), err
}

// replace writes the state file, and starts an empty log unless the files are closed.
func (st *stateFiles) replace(s savedState) (err error) {
	st.closeLog()
	if st.closed {
		if err := stateIn(st).Save(s); err != nil {
			return err
		}
		_ = st.disk.Remove(st.path(logFile)) // no state file names it
		return nil
	}
	s.Log = rand.Text()
	head := loggedChange{Log: s.Log}
	if err := saveIfMissing(logLineIn(st), head); err != nil { // so that a crash never leaves a state file without its log
		return err
	}
	if st.size, err = saveAndMeasure(stateIn(st), s); err != nil {
		return err
	}
	if st.logged, err = saveAndMeasure(logLineIn(st), head); err != nil {
		return err
	}
	st.log, err = st.disk.Open(st.path(logFile), os.O_RDWR)
	return err
}

// append adds one line to the open log of changes, and syncs it to disk.
func (st *stateFiles) append(c loggedChange) error {
	line, _ := logLineIn(st).Encode(c) // plain data cannot fail
	n, err := st.log.WriteAt(line, int64(st.logged))
	st.logged += n
	if err != nil {
		return err
	}
	return st.log.Sync()
}

func (st *stateFiles) closeLog() {
	if st.log != nil {
		_ = st.log.Close()
	}
	st.log, st.logged = nil, 0
}
