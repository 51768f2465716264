package files

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
)

// A share drops the locks of a machine that is cut off, and does not tell its programs. So the node
// that starts there also writes a random token into ownerFile, and these rules keep two nodes apart:
//
//   - A node begins a change, and reports its success, only within leaseTerm of reading its own token.
//   - A node that replaces the token of one that has not stopped waits for leaseTerm before it reads
//     any data. So it finds all that the other has acknowledged.
//   - A write that was under way at the cut may land at any later time. So journals on a share never
//     append to a log file of an earlier run: see Volume.IsShare.

const (
	// ownerFile holds a token and then ownerRuns or ownerStopped. It is a file of its own, because
	// SMB lets nobody else read a locked one.
	ownerFile = "nsqmesh.owner"

	// These have the same length, so that a stop needs no space and leaves the token alone.
	ownerRuns, ownerStopped = " running\n", " stopped\n"

	// leaseTerm is shared with the other releases that may use a directory, so it must not change.
	leaseTerm = 2 * time.Second

	// longOutage is the time without contact after which the share may have dropped the lock. Linux's
	// NFS server waits for at least ten seconds.
	longOutage = 5 * time.Second
)

// ErrTakenOver is returned for all changes of a data directory once another process has taken it.
var ErrTakenOver = errors.New("this node has lost its lock, and another process has taken over the data directory")

var errNoLease = errors.New("this node does not hold the data directory")

// Lease is a node's right to change a data directory on a share.
type Lease struct {
	disk  Volume
	path  string
	token string

	// confirmed is when the last check began that has succeeded. It is nil while the lease is not held.
	confirmed atomic.Pointer[time.Time]

	// lost is done once the directory is taken over.
	lost context.Context
	lose context.CancelFunc

	// checkMu is held during a check, which waits for the share. It guards the fields below.
	checkMu sleep.Mutex

	// predecessor is the token that Take has found, until a write replaces it.
	predecessor string

	relock func() error
}

// NewLease returns the lease of a directory. It touches no file before Take.
func NewLease(disk System, dir string) *Lease {
	l := &Lease{disk: On(disk), path: filepath.Join(dir, ownerFile), token: rand.Text()}
	l.lost, l.lose = context.WithCancel(context.Background())
	return l
}

// Take makes this node the owner of the directory, and waits until the last one can change no more.
// The caller has locked the directory, as far as the volume allows. relock is called after an outage
// to lock it again, and returns ErrLocked if somebody else has the lock by then.
func (l *Lease) Take(relock func() error) error {
	l.checkMu.Lock()
	defer l.checkMu.Unlock()
	last, stopped, readErr := l.readOwner()
	l.predecessor, l.relock = last, relock
	if err := l.claim(); err != nil {
		return err
	}
	if readErr != nil || (last != "" && !stopped) {
		time.Sleep(leaseTerm)
	}
	return l.check(time.Now())
}

// Run renews the lease until ctx is done, so that writers need not. That only reads. Run returns
// ErrTakenOver as soon as the lease is lost.
func (l *Lease) Run(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-l.lost.Done():
			return ErrTakenOver
		case <-time.After(leaseTerm / 2):
			_ = l.confirm(0) // writers meet the error themselves
		}
	}
}

// Release ends the lease, and spares the next owner its wait.
func (l *Lease) Release() {
	isOwner := l.confirm(0) == nil
	l.checkMu.Lock()
	defer l.checkMu.Unlock()
	l.confirmed.Store(nil)
	if isOwner && l.predecessor == "" {
		_ = l.disk.withFile(l.path, os.O_RDWR, func(f Handle) error { // a failure only costs that wait
			_, err := f.WriteAt([]byte(ownerStopped), int64(len(l.token)))
			return err
		})
	}
}

// EndLease ends the lease of a node that has not stopped and yet has no lock, because its machine
// is dead or cut off. The caller holds the lock of the directory.
func EndLease(dir string) error {
	l := NewLease(nil, dir)
	if token, stopped, err := l.readOwner(); err != nil || token == "" || stopped {
		return err
	}
	defer l.Release()
	return l.Take(func() error { return nil })
}

// Change calls change if this node owns the directory. It succeeds only if the node still does
// afterwards, so that any later owner sees the change.
func (l *Lease) Change(change func() error) error {
	if err := l.confirm(leaseTerm); err != nil {
		return err
	}
	if err := change(); err != nil {
		return err
	}
	return l.confirm(leaseTerm)
}

// confirm returns nil if this node owns the directory. It asks the share unless the last answer is
// younger than maxAge.
func (l *Lease) confirm(maxAge time.Duration) error {
	if at := l.confirmed.Load(); at != nil && age(*at) < maxAge {
		return nil
	}
	l.checkMu.Lock()
	defer l.checkMu.Unlock()
	switch at := l.confirmed.Load(); {
	case l.lost.Err() != nil:
		return ErrTakenOver
	case at == nil:
		return errNoLease
	case age(*at) < maxAge:
		return nil
	default:
		return l.check(*at)
	}
}

// age also asks the wall clock, because the monotonic one stands still while a machine is suspended.
func age(t time.Time) time.Duration { return max(time.Since(t), time.Since(t.Round(0)).Abs()) }

// check asks the share who owns the directory, and records the answer. lastContact is when the lock
// was last known to be safe. l.checkMu is held.
func (l *Lease) check(lastContact time.Time) error {
	began := time.Now()
	token, _, err := l.readOwner()
	isOurs := token == l.token || token == l.predecessor || token == ""
	if err == nil && isOurs && age(lastContact) >= longOutage {
		isOurs = !errors.Is(l.relock(), ErrLocked) // the nodes of older releases write no token
	}
	if err == nil && !isOurs {
		l.confirmed.Store(nil)
		l.lose()
		return ErrTakenOver
	}
	if err == nil && token != l.token { // the file was removed, or the disk was full
		err = l.claim()
	}
	if err != nil { // not wrapped, or callers would take it for an error of their own file
		return fmt.Errorf("find out who owns the data directory: %s", err.Error())
	}
	l.confirmed.Store(&began)
	return nil
}

// readOwner opens the file each time, because only that makes a share's client drop what it has
// cached, and it outlasts a failover. The token of a missing file is empty.
func (l *Lease) readOwner() (token string, stopped bool, err error) {
	content, err := l.disk.ReadFile(l.path)
	if errors.Is(err, fs.ErrNotExist) {
		return "", false, nil
	}
	token, _, _ = strings.Cut(string(content), " ")
	return token, strings.HasSuffix(string(content), ownerStopped), err
}

// claim writes this node's token. A full disk is no error, because only a running node lets
// consumers free space. l.checkMu is held.
func (l *Lease) claim() error {
	err := l.disk.withFile(l.path, os.O_RDWR|os.O_CREATE, func(f Handle) error {
		content := l.token + ownerRuns
		if _, err := f.WriteAt([]byte(content), 0); err != nil {
			return err
		}
		return errors.Join(f.Truncate(int64(len(content))), f.Sync())
	})
	if err == nil {
		l.predecessor = ""
	}
	if NoSpace(err) {
		return nil
	}
	return err
}
