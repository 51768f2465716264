package access

import (
	"errors"
	"net"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

// LockoutOf describes the client at a remote address that the Gate has refused with err, in the same way
// for all protocols. A nil error stands for a client that has not tried to log in.
func LockoutOf(remoteAddress string, err error) api.Lockout {
	l := api.Lockout{Cause: api.LockoutLogin}
	l.Host, _, _ = net.SplitHostPort(remoteAddress)
	switch r, isRefusal := errors.AsType[*Refusal](err); {
	case err == nil, isBadLogin(err):
	case errors.Is(err, ErrTooManyConnections):
		l.Cause = api.LockoutConnections
	case !isRefusal, r.Unchecked:
		l.Cause = api.LockoutUnchecked
	case !r.Stranger:
		l.Cause, l.User = api.LockoutPermission, r.Who
	}
	return l
}

// LockoutWithoutTLS describes a client that lacks the required TLS.
func LockoutWithoutTLS(remoteAddress string) api.Lockout {
	l := LockoutOf(remoteAddress, nil)
	l.Cause = api.LockoutTLS
	return l
}

// isBadLogin reports whether a login has failed for its credentials, and not for lack of an authorization server.
func isBadLogin(err error) bool {
	return errors.Is(err, errNoToken) || errors.Is(err, ErrUnknown) || errors.Is(err, errQueryRefused)
}
