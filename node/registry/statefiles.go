package registry

import (
	"bytes"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/nsqmesh/nsqmesh/node/files"
)

// errStateLost means that a file is missing which was certainly written.
var errStateLost = errors.New("it is missing")

// stateFiles reads and writes the state file and its log. The file and each line of the log have a checksum, unless a release up to 0.3.0
// wrote them.
type stateFiles struct {
	disk   files.Volume
	dir    string
	log    files.Handle // nil if the next save writes the state file
	logged int          // bytes in it
	size   int          // of the state file
	closed bool         // no log follows the state file any more
}

// Verify returns what is wrong with the identity and the registry in the data directory of a stopped node.
func Verify(dataPath string) (faults []error) {
	st := stateFiles{disk: files.On(nil), dir: dataPath}
	if _, _, err := readIdentity(st.disk, st.path(identityFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		faults = append(faults, err)
	}
	if _, err := st.read(); err != nil {
		faults = append(faults, err)
	}
	return faults
}

func (st *stateFiles) path(name string) string { return filepath.Join(st.dir, name) }

// read returns the saved state. After errStateLost or files.ErrDamaged it is what is left.
func (st *stateFiles) read() (savedState, error) {
	s, sealed, err := st.readState()
	if err != nil {
		return savedState{}, fmt.Errorf("read %s: %w", st.path(stateFile), err)
	}
	if s.Log == "" {
		return s, nil
	}
	log, err := st.disk.ReadAround(st.path(logFile))
	switch missing := errors.Is(err, fs.ErrNotExist); {
	case missing && !sealed: // earlier releases name the log that a stop has removed
		return s, nil
	case missing:
		err = errStateLost
	case err == nil || errors.Is(err, files.ErrBadSector):
		err = errors.Join(err, s.addLog(log))
	}
	if err != nil {
		return s, fmt.Errorf("read %s: %w", st.path(logFile), err)
	}
	return s, nil
}

func (st *stateFiles) readState() (s savedState, sealed bool, err error) {
	b, err := st.disk.ReadAround(st.path(stateFile))
	if errors.Is(err, fs.ErrNotExist) {
		if _, expected, _ := readIdentity(st.disk, st.path(identityFile)); expected {
			return s, false, errStateLost
		}
		return s, false, nil
	}
	if err == nil {
		err = checkFormat(b, stateFormat)
	}
	if err == nil {
		sealed, err = files.Unseal(b, &s)
	}
	return s, sealed, err
}

// addLog adds the changes in a log. Its first line is written in one step, and each further one is synced before the next. So only the
// last of those can be torn, and it then lacks its end or has zeros. A damaged line costs only its own changes, unless it is the first.
func (s *savedState) addLog(log []byte) (damage error) {
	for n := 1; ; n++ {
		line, rest, whole := bytes.Cut(log, []byte("\n"))
		if n > 1 && len(rest) == 0 && (!whole || bytes.IndexByte(line, 0) >= 0) {
			return damage
		}
		var c loggedChange
		if _, err := files.Unseal(line, &c); err != nil {
			c, damage = loggedChange{}, fmt.Errorf("line %d: %w", n, err)
		}
		if n == 1 && c.Log != s.Log {
			return damage
		}
		s.Counter = max(s.Counter, c.Counter)
		s.Entries = append(s.Entries, c.Entries...)
		log = rest
	}
}

// keepRemains copies what can be read of both files before they are replaced, so that an operator can look up what is lost.
func (st *stateFiles) keepRemains() {
	var remains []byte
	for _, name := range []string{stateFile, logFile} {
		r := files.SectorReader{Disk: st.disk, Path: st.path(name), Suspects: new(files.Suspects), Doubt: files.SkipInDoubt}
		content, _ := r.ReadFile()
		remains = append(remains, content...)
	}
	if len(remains) > 0 {
		_ = st.disk.Replace(st.path(stateFile+".damaged"), remains) // a full disk must not stop the start
	}
}

// create writes a file with a first content, unless it exists.
func (st *stateFiles) create(name string, content []byte) error {
	_, err := st.disk.Stat(st.path(name))
	if errors.Is(err, fs.ErrNotExist) {
		return st.disk.Replace(st.path(name), content)
	}
	return err
}

// sealedLine encodes a value with at least one field.
func sealedLine(v any) []byte {
	b, _ := json.Marshal(v) // these types cannot fail
	return append(files.Seal(b), '\n')
}

// replace writes the state file, and starts an empty log unless the files are closed.
func (st *stateFiles) replace(s savedState) (err error) {
	st.closeLog()
	if st.closed {
		if err := st.disk.Replace(st.path(stateFile), sealedLine(s)); err != nil {
			return err
		}
		_ = st.disk.Remove(st.path(logFile)) // no state file names it
		return nil
	}
	s.Log = rand.Text()
	state, head := sealedLine(s), sealedLine(loggedChange{Log: s.Log})
	if err := st.create(logFile, head); err != nil { // so that a crash never leaves a state file without its log
		return err
	}
	if err := st.disk.Replace(st.path(stateFile), state); err != nil {
		return err
	}
	if err := st.disk.Replace(st.path(logFile), head); err != nil {
		return err
	}
	st.size, st.logged = len(state), len(head)
	st.log, err = st.disk.Open(st.path(logFile), os.O_RDWR)
	return err
}

func (st *stateFiles) append(c loggedChange) error {
	n, err := st.log.WriteAt(sealedLine(c), int64(st.logged))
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
