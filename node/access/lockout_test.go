package access

import (
	"io"
	"testing"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

func TestLockoutHasOneCauseForTheErrorsOfBothProtocols(t *testing.T) {
	for want, errs := range map[string][]error{
		api.LockoutLogin:       {nil, ErrUnknown, errQueryRefused, &Refusal{Stranger: true}},
		api.LockoutUnchecked:   {io.EOF, &Refusal{Stranger: true, Unchecked: true}},
		api.LockoutPermission:  {&Refusal{Who: "anna"}},
		api.LockoutConnections: {ErrTooManyConnections},
	} {
		for _, err := range errs {
			if got := LockoutOf("host:1", err); got.Cause != want || got.Host != "host" {
				t.Errorf("%v: got %+v, want %s", err, got, want)
			}
		}
	}
}
