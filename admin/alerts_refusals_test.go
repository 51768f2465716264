package admin

import (
	"testing"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

func TestAdviceOfARefusalWinsOverThatForADeepTopic(t *testing.T) {
	row := TopicRow{Name: "t", Refusals: []PublishRefusal{{Reason: api.RefusedInvalid, Lately: 1}}}
	row.Stuck = Deep
	row.explainRefusals()
	if got := row.alert().Next; got != refusalAdvice[api.RefusedInvalid] {
		t.Errorf("the advice is %q", got)
	}
}
