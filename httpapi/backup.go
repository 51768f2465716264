package httpapi

import (
	"errors"
	"math"
	"net/http"
	"strings"

	"github.com/nsqmesh/nsqmesh/node"
	"github.com/nsqmesh/nsqmesh/node/access"
	"github.com/nsqmesh/nsqmesh/node/backup"
	"github.com/nsqmesh/nsqmesh/node/names"
)

// The routes of package backup. They show and store the bodies of all topics, so they need every right.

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

// noteBackup reports that somebody copies all messages. It does so as she begins, because she need not say when she is done.
func (a *Nsqd) noteBackup(req *http.Request, hold string) {
	who := a.routes.gate.Sender(req).Name
	id, _, _ := strings.Cut(hold, ".") // a backup numbers its holds
	if _, isNew := a.backups.Allow(who + " " + id); !isNew {
		return
	}
	a.Log.Info("backup started", "who", who, "from", req.RemoteAddr)
	if a.OnBackup != nil {
		a.OnBackup(req)
	}
}

func (a *Nsqd) noteBackupEnd(req *http.Request, failure string) {
	if a.OnBackupEnd != nil {
		a.OnBackupEnd(req, failure)
	}
}

func (a *Nsqd) backupState(req *http.Request, q *params) (any, error) {
	if hold := q.Get("hold"); hold != "" { // without one it is the survey of a restore
		a.noteBackup(req, hold)
	}
	state := a.Node.HoldForBackup(q.Get("hold"))
	if a.MeshID != nil {
		state.Mesh, state.Unjoined = a.MeshID()
	}
	for _, j := range a.Journals() {
		state.Copies = append(state.Copies, j.ID)
	}
	return state, nil
}

func (a *Nsqd) backupHold(_ *http.Request, q *params) (any, error) {
	id, release := q.required("backup"), q.optIn("release")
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

func (a *Nsqd) backupDone(req *http.Request, q *params) (any, error) {
	if failure := q.Get("error"); failure != "" {
		a.noteBackupEnd(req, failure)
		return nil, nil
	}
	q.required("age")
	age := q.duration("age", 0, 0, &apiError{http.StatusBadRequest, "INVALID_AGE"})
	if q.err != nil {
		return nil, q.err
	}
	a.noteBackupEnd(req, "")
	if err := a.Node.LastBackup.Record(age); err != nil {
		return nil, &apiError{http.StatusServiceUnavailable, "STORE_FAILED: " + err.Error()}
	}
	return nil, nil
}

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
	if s.Hold == "" { // a command may read without a hold
		a.noteBackup(req, "")
	}
	return page.Encode(), nil
}

func (a *Nsqd) restore(req *http.Request, q *params) (any, error) {
	channel, history, log := q.Get("channel"), q.optIn("history"), q.optIn("log")
	if channel != "" && (!names.ValidChannel(channel) || history || log) || history && log {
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
