package admin

import (
	"strings"
	"testing"
)

func TestEachStuckQueueHasANextStep(t *testing.T) {
	for _, kind := range StuckKinds {
		a := Alert{Kind: kind, Topic: "orders", Channel: "billing"}
		if step := a.nextStep(); step == "" || strings.Contains(step, "{") {
			t.Errorf("%s has the next step %q", kind, step)
		}
	}
}
