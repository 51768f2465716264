package policy

import (
	"cmp"
	"fmt"
	"strings"
	"testing"
)

func TestScheduleWorksBesideOtherSettingsOrSaysWhyNot(t *testing.T) {
	for _, tc := range []struct{ others, pattern, want string }{
		{"relay=true", "a*", "exact name"},
		{"relay=true", "a:c", "whole topic"},
		{"relay=true", "a#ephemeral", "not ephemeral"},
		{"relay=false", "a", "only consumers on one node"},
		{"home=off", "a", "home=off"},
		{"key=/k dedupe=/id retain=1h message-ttl=1m", "a", "<nil>"},
		{"key=/k require-fields=true", "a", "and not /k"},
		{"dedupe=/at require-fields=true", "a", "<nil>"},
		{"replace=/id", "a", "<nil>"},
		{"replace=body", "a", "neither replaced nor cancelled"},
	} {
		c := Change{Verb: Merge, Pattern: tc.pattern, Set: settingsOf("schedule=@daily")}
		_, err := rulesOf("* " + tc.others).Judge(c)
		if got := fmt.Sprint(cmp.Or(c.Check(), err)); !strings.Contains(got, tc.want) {
			t.Errorf("%+v: got %s", tc, got)
		}
	}
	l := rulesOf("* idle-delete=1s", "a schedule=@daily").For("a")
	if !l.Homed() || !l.Durable() || l.Retains() || !l.Dedupe.IsZero() || l.IdleDelete != 0 {
		t.Errorf("got %+v", l)
	}
}
