package inspect

import (
	"testing"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/internal/attempts"
)

func TestBesideAnOlderReleaseOnlyTheWorkersNodeProvesASuccess(t *testing.T) {
	for _, c := range []struct {
		protocol int
		role     attempts.Role
		outcome  string
		want     int
	}{
		{10, attempts.Source, api.AttemptFinished, 0},
		{10, attempts.Adopted, api.AttemptFinished, 0},
		{10, attempts.Direct, api.AttemptFinished, 1},
		{10, attempts.Source, api.AttemptRequeued, 1},
		{11, attempts.Source, api.AttemptFinished, 1},
	} {
		var report attempts.Received
		report.Role, report.Outcome = c.role, c.outcome
		s := subject{into: new([]api.Attempt)}
		s.show(reportsByChannel{"c": {report}}, c.protocol)
		if len(*s.into) != c.want {
			t.Errorf("%+v: got %+v", c, *s.into)
		}
	}
}
