package httpapi

import (
	"net/http/httptest"
	"testing"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

func TestEachPublishThatIsNotLetInCountsAsDenied(t *testing.T) {
	type reports struct{ denied, lockedOut bool }
	for cause, want := range map[string]reports{
		api.LockoutPermission:  {denied: true},
		api.LockoutTLS:         {denied: true},
		api.LockoutLogin:       {denied: true, lockedOut: true},
		api.LockoutConnections: {denied: true, lockedOut: true},
		api.LockoutUnchecked:   {denied: true, lockedOut: true},
	} {
		var got reports
		var a Nsqd
		a.Refused = func(string, api.Reason, error) { got.denied = true }
		a.TurnedAway = func(api.Lockout) { got.lockedOut = true }
		a.countDenied(httptest.NewRequest("POST", "/pub?topic=t", nil), api.Lockout{Cause: cause})
		if got != want {
			t.Errorf("%s: got %+v, want %+v", cause, got, want)
		}
	}
}
