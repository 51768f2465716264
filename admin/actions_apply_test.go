package admin

import (
	"context"
	"testing"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

func TestRolloutWhoseCallerLeavesEndsItsPauseAndStops(t *testing.T) {
	create := []api.QueueName{{Topic: "t", Channel: "a"}, {Topic: "t", Channel: "b"}, {Topic: "u"}}
	r := Rollout{Actions: actionsFor(api.Comparison{Create: create}, []string{"t"})}
	ctx, leave := context.WithCancel(t.Context())
	defer leave()
	p := r.Run(ctx, func(ctx context.Context, _ Action) (*Result, error) {
		leave()
		return new(Result), ctx.Err()
	})
	if p.Done != 4 || r.Actions[p.Done-1].Kind != UnpauseTopic || p.Failure == "" {
		t.Errorf("got %+v of %+v", p, r.Actions)
	}
}
