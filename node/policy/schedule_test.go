package policy

import (
	"cmp"
	"fmt"
	"strings"
	"testing"
	"time"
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
		{"replace=body", "a", "<nil>"},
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

func scheduleChange(value string) Change {
	return Change{Verb: Merge, Pattern: "a", Set: Policy{ScheduleSetting: value}}
}

func TestEachEntryIsJudgedByItsBody(t *testing.T) {
	const with, without = `@daily {"job":"x"};`, `@hourly {"name":"y"};`
	for _, tc := range []struct{ others, value, want string }{
		{"replace=/job require-fields=true", with, "[] <nil>"},
		{"replace=/job require-fields=true", with + "off " + without, "[] <nil>"},
		{"key=/job require-fields=true", with + without, "`@hourly {\"name\":\"y\"}` lacks the field /job"},
		{"replace=/job", with + without, "`@hourly {\"name\":\"y\"}` has no id for replace=/job"},
		{"replace=/job max-attempts=3", with, "never reaches max-attempts"},
		{"replace=/job max-attempts=3", "@daily", "[] <nil>"},
	} {
		if got := fmt.Sprint(rulesOf("* " + tc.others).Judge(scheduleChange(tc.value))); !strings.Contains(got, tc.want) {
			t.Errorf("%+v: got %s", tc, got)
		}
	}
}

func TestLongestScheduleCanBeSwitchedMovedAndRestored(t *testing.T) {
	entries := `%[1]s@every 1h {"job":"<%[2]s>"};`
	for i := range 19 {
		entries += fmt.Sprintf(`%%[1]s@every 1h {"job":"%d"};`, i)
	}
	padding := ""
	for scheduleChange(fmt.Sprintf(entries, "", padding+"x")).Check() == nil {
		padding += "x"
	}
	if err := scheduleChange(fmt.Sprintf(entries, "", padding+"x")).Check(); !strings.Contains(err.Error(), "is too long by 1 byte:") {
		t.Errorf("one byte more is refused with %v", err)
	}
	for _, off := range []string{"", "off "} {
		c := scheduleChange(fmt.Sprintf(entries, off, padding))
		c.Set[HomeSetting], c.Set[Restoring] = "journal3/"+strings.Repeat("f", 64), "20270104-030000.000-0123abcd/100"
		if err := c.Check(); err != nil {
			t.Fatal(err)
		}
		c.Set[ScheduleSetting] = c.Set.crontab().Stored(nil, time.Now())
		if size := len(c.Set.Encode()); size > maxSize {
			t.Errorf("the stored policy has %d bytes", size)
		}
	}
}
