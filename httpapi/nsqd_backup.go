package httpapi

import (
	"errors"
	"fmt"
	"math"
	"net/http"
	"strings"

	"github.com/nsqmesh/nsqmesh/internal/names"
	"github.com/nsqmesh/nsqmesh/node"
	"github.com/nsqmesh/nsqmesh/node/access"
	"github.com/nsqmesh/nsqmesh/node/backup"
)

// The routes of package backup. They show and store the bodies of all topics, so they need every right.

// maxBackupPage is the most bytes that a backup may ask for in one page.
const maxBackupPage = 16 << 20

var errInvalidRange = &apiError{http.StatusBadRequest, "INVALID_RANGE"}

func (a *Nsqd) addBackup(r *router) {
	isAdmin := ofMesh(access.AllRights)
	r.quiet(opGetBackupState, isAdmin, a.backupState)
	r.quiet(opReadBackupPage, isAdmin, a.backupPage)
	r.quiet(opHoldBackup, isAdmin, a.backupHold)
	r.quiet(opNoteBackup, isAdmin, a.backupDone)
	r.quiet(opRestoreBatch, isAdmin, a.restore)
}

// recordBackupStart logs and records that a backup has begun, because its client need not report the
// end. Further requests of the same backup and user are recorded about once a minute at most.
func (a *Nsqd) recordBackupStart(req *http.Request, snapshot string) {
	who := a.routes.gate.Sender(req).Name
	id, _, _ := strings.Cut(snapshot, ".") // the snapshots of one backup are named BACKUP.1, BACKUP.2 and so on
	if _, isNew := a.recentBackups.Allow(who + " " + id); !isNew {
		return
	}
	a.Log.Info("backup started", "who", who, "from", req.RemoteAddr)
	if a.OnBackup != nil {
		a.OnBackup(req)
	}
}

func (a *Nsqd) recordBackupEnd(req *http.Request, failure string) {
	if a.OnBackupEnd != nil {
		a.OnBackupEnd(req, failure)
	}
}

// maxHoldName is far above the names that nsqmesh backup makes.
const maxHoldName = 256

var errInvalidHold = &apiError{http.StatusBadRequest, fmt.Sprintf("INVALID_HOLD: it has more than %d bytes", maxHoldName)}

// backupState describes this node for a backup or restore. With hold=NAME it also pins a snapshot of the journals to
// read from.
func (a *Nsqd) backupState(req *http.Request, q *params) (any, error) {
	snapshot := q.Get("hold")
	if len(snapshot) > maxHoldName {
		return nil, errInvalidHold
	}
	if snapshot != "" { // a restore reads the state too, without a snapshot
		a.recordBackupStart(req, snapshot)
	}
	state := a.Node.HoldForBackup(snapshot)
	if a.MeshID != nil {
		state.Mesh, state.Unjoined = a.MeshID()
	}
	for _, j := range a.Journals() {
		state.Copies = append(state.Copies, j.ID)
	}
	return state, nil
}

// backupHold renews the lease on a backup's snapshots or, with release, ends it.
func (a *Nsqd) backupHold(_ *http.Request, q *params) (any, error) {
	id, release := q.required("backup"), q.isOn("release")
	switch {
	case q.err != nil:
		return nil, q.err
	case release:
		a.Node.ReleaseBackup(id)
	default:
		a.Node.RenewBackup(id)
	}
	return nil, nil
}

// backupDone records a client's report that its backup has failed or is complete. The client sends the backup's age
// rather than a time, because its clock may differ.
func (a *Nsqd) backupDone(req *http.Request, q *params) (any, error) {
	if failure := q.Get("error"); failure != "" {
		a.recordBackupEnd(req, failure)
		return nil, nil
	}
	q.required("age")
	age := q.duration("age", 0, 0, &apiError{http.StatusBadRequest, "INVALID_AGE"})
	if q.err != nil {
		return nil, q.err
	}
	a.recordBackupEnd(req, "")
	if err := a.Node.LastBackup.Record(age); err != nil {
		return nil, &apiError{http.StatusServiceUnavailable, "STORE_FAILED: " + err.Error()}
	}
	return nil, nil
}

// backupPage serves a backup one page of stored messages from a journal, out of the snapshot that hold= names, if any.
func (a *Nsqd) backupPage(req *http.Request, q *params) (any, error) {
	s := backup.Stream{Journal: q.required("journal"), Name: q.required("stream"), Last: uint64(q.number("last", math.MaxInt, math.MaxInt, errInvalidRange))}
	s.Hold = q.Get("hold")
	first, bytes := q.number("first", 1, math.MaxInt, errInvalidRange), q.number("bytes", maxBackupPage, maxBackupPage, errInvalidRange)
	if q.err != nil {
		return nil, q.err
	}
	page, err := a.Node.BackupPage(s, uint64(first), bytes)
	if err != nil {
		return nil, &apiError{http.StatusServiceUnavailable, "READ_FAILED: " + err.Error()}
	}
	if s.Hold == "" { // without a snapshot, the start has not been recorded yet
		a.recordBackupStart(req, "")
	}
	return page.Encode(), nil
}

// restore stores a batch of messages from a backup in their topic. With channel= they go to that channel only, with
// history they are only retained for replay, and with log each is stored once, for the channels that it names.
func (a *Nsqd) restore(req *http.Request, q *params) (any, error) {
	channel, history, log := q.Get("channel"), q.isOn("history"), q.isOn("log")
	severalTargets := (history && log) || (channel != "" && (history || log))
	if severalTargets || (channel != "" && !names.ValidChannel(channel)) {
		q.fail(errInvalidArgChannel)
	}
	if req.ContentLength > backup.MaxBatch {
		q.fail(errBodyTooBig)
	}
	if q.err != nil {
		return nil, q.err
	}
	body, err := readBody(req, backup.MaxBatch)
	if err != nil {
		return nil, errInternal // the client disconnected
	}
	batch, err := backup.DecodeBatch([]byte(body))
	if err != nil || len(body) > backup.MaxBatch {
		return nil, &apiError{http.StatusBadRequest, "INVALID_BODY"}
	}
	if log {
		err = a.Node.RestoreLog(batch)
	} else {
		err = a.Node.Restore(batch, channel, history)
	}
	switch {
	case errors.Is(err, node.ErrNotStored):
		return nil, &apiError{http.StatusServiceUnavailable, backup.NotStored + ": " + err.Error()}
	case err != nil:
		return nil, &apiError{http.StatusServiceUnavailable, "STORE_FAILED: " + err.Error()}
	}
	return nil, nil
}
