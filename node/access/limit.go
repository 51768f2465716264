package access

import (
	"context"
	"errors"
	"net/http"
	"strings"
)

// Limit is the most that a port offers to an anonymous client, whatever else the Gate would give it.
// It keeps the ports and routes that NSQ does not have from leading around the way in which an nsqd
// is guarded. It takes nothing from a user.
type Limit int

// The limits, from the widest to the narrowest.
const (
	NoLimit Limit = iota

	// LikeNsqd allows anything but reading messages.
	LikeNsqd

	// LikeNsqadmin allows viewing, and creating, pausing, emptying and deleting topics and channels.
	LikeNsqadmin

	// LikeLookupd allows viewing, creating names and setting tombstones.
	LikeLookupd
)

// allows returns the most rights that a restricted port gives an anonymous client for a request. They mirror what the
// NSQ program that the limit is named after offers to anybody.
func (l Limit) allows(n Need) Rights {
	switch {
	case l == NoLimit:
		return AllRights
	case l == LikeNsqd:
		return AllRights &^ Consume
	case l == LikeNsqadmin && n.subject() != theMesh:
		return View | Pause | Manage
	case n.OnlyLookups:
		return View | Manage
	}
	return View
}

type limitKey struct{}

// limitValue is the context value of a request that has come through a restricted port.
type limitValue struct {
	Limit

	// unlimited has the rights that the same anonymous request would have without the limit.
	unlimited Principal

	// elsewhere is the URL of the same request at an unrestricted port, or empty.
	elsewhere string
}

// explains reports whether a request was refused only because this port restricts anonymous clients.
func (v limitValue) explains(refusal error) bool {
	r, lacksRight := errors.AsType[*Refusal](refusal)
	if !lacksRight {
		return false
	}
	withheldRights := r.Need.Rights &^ v.allows(r.Need)
	return withheldRights != 0 && v.unlimited.May(r.Need)
}

// WithLimit marks a request as coming through a port that restricts anonymous clients to l. elsewhere is the URL of the
// same request at an unrestricted port, for a redirect, or empty.
func (g *Gate) WithLimit(req *http.Request, l Limit, elsewhere string) *http.Request {
	return req.WithContext(context.WithValue(req.Context(), limitKey{}, limitValue{l, g.Stranger(req), elsewhere}))
}

// LimitOf returns how far the port of a request restricts anonymous clients.
func LimitOf(ctx context.Context) Limit {
	v, _ := ctx.Value(limitKey{}).(limitValue)
	return v.Limit
}

// Redirect redirects nsqadmin or a command to an unlimited port if only this port's limit caused the refusal, and reports
// whether it did. This grants no access, because the client must be able to reach the other port.
func Redirect(w http.ResponseWriter, req *http.Request, refusal error) bool {
	v, _ := req.Context().Value(limitKey{}).(limitValue)
	isTool := strings.Contains(req.Header.Get("Accept"), "application/vnd.nsq")
	if v.elsewhere == "" || !isTool || !v.explains(refusal) {
		return false
	}
	http.Redirect(w, req, v.elsewhere, http.StatusTemporaryRedirect)
	return true
}

// Explain returns the reasons to show to a refused client. If the request failed only because this port restricts
// anonymous clients, a second reason points to the ports that would allow it.
func Explain(ctx context.Context, refusal error) []string {
	reasons := []string{refusal.Error()}
	if v, _ := ctx.Value(limitKey{}).(limitValue); v.explains(refusal) {
		reasons = append(reasons, "without a login this port offers only what it does in NSQ: use nsqd's own ports")
	}
	return reasons
}
