package admin

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/access"
)

// UserKeeper lists and changes the users of the mesh, and ends their sessions.
type UserKeeper interface {
	List() *api.Users
	Change(context.Context, api.UserChange) (*api.UserChanged, error)
	LogOut(ctx context.Context, cookie string)
}

// ManagesUsers requires the right to list and change users.
func ManagesUsers(*http.Request) access.Need { return access.ToManageUsers }

// ErrNoUsers means that the node has no users file, or that the Admin is not inside a node.
var ErrNoUsers error = &apiError{http.StatusConflict, "NO_USERS: users of the mesh need nodes with --auth-file, which holds the first admin"}

func (a *Admin) mayManageUsers(ctx context.Context) error {
	if a.Users == nil || a.UserKeeper == nil {
		return ErrNoUsers
	}
	return a.Allow(ctx, access.ToManageUsers)
}

// ListUsers returns the users that are in force on this node.
func (a *Admin) ListUsers(ctx context.Context) (*api.Users, error) {
	if err := a.mayManageUsers(ctx); err != nil {
		return nil, err
	}
	return a.UserKeeper.List(), nil
}

// ChangeUser changes a user on all nodes, and records that as an event of the kind VERB-user.
func (a *Admin) ChangeUser(ctx context.Context, c api.UserChange) (*api.UserChanged, error) {
	if err := a.mayManageUsers(ctx); err != nil {
		return nil, err
	}
	text, _ := json.Marshal(c) // strings cannot fail
	c = api.UserChange{}
	_ = json.Unmarshal(text, &c) // the copy's strings keep no form in memory
	changed, err := a.UserKeeper.Change(ctx, c)
	if err != nil {
		return nil, err
	}
	result := Result{OK: true, Summary: changed.Done + " on " + Plural(int64(changed.Nodes), "node")}
	const named = 5
	for _, m := range changed.Missing[:min(len(changed.Missing), named)] {
		result.Summary += "; " + m.Node + " " + m.Reason
	}
	by := UserOf(ctx)
	a.Record(AuditEntry{Who: by.Name, From: by.From, Action: Action{Kind: Kind(c.Verb + "-user"), Name: c.Name}, Result: result})
	return changed, nil
}

const maxUserChange = 1 << 20

// postUserChange serves POST /api/v1/users. An error without a status of its own becomes a 404 for
// an unknown user, and a 400 otherwise.
func (a *Admin) postUserChange(req *http.Request) (any, error) {
	var c api.UserChange
	body := json.NewDecoder(http.MaxBytesReader(nil, req.Body, maxUserChange))
	body.DisallowUnknownFields()
	if err := body.Decode(&c); err != nil {
		return nil, &apiError{http.StatusBadRequest, "INVALID_JSON"}
	}
	changed, err := a.ChangeUser(req.Context(), c)
	switch _, hasStatus := errors.AsType[*apiError](err); {
	case err == nil || hasStatus:
		return changed, err
	case errors.Is(err, access.ErrNoUser):
		return nil, &apiError{http.StatusNotFound, "USER_NOT_FOUND: " + err.Error()}
	}
	return nil, &apiError{http.StatusBadRequest, "USER_NOT_CHANGED: " + err.Error()}
}
