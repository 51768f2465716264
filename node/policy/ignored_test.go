package policy

import (
	"cmp"
	"slices"
	"testing"
)

func TestSettingsOfALaterReleaseAreNamedAndCanBeUnset(t *testing.T) {
	rules := rulesOf("jobs future=1 max-depth=5 when-full=block")
	if got := Ignored(rules[0]); !slices.Equal(got, []string{"future", "when-full"}) {
		t.Errorf("got %q", got)
	}
	for name, accepted := range map[string]bool{"future": true, "retain": true, "futur": false} {
		c := Change{Verb: Merge, Pattern: "jobs", Unset: []string{name}}
		if _, err := rules.Judge(c); (cmp.Or(c.Check(), err) == nil) != accepted {
			t.Errorf("unset %s: got %v", name, cmp.Or(c.Check(), err))
		}
	}
}

func TestNewSettingIsIgnoredByTheEarlierRelease(t *testing.T) {
	const ofProtocol6 = 34
	if old := slices.DeleteFunc(Settings(), func(s Setting) bool { return s.Protocol() > 6 }); len(old) != ofProtocol6 {
		t.Errorf("%d settings lack the mark of a later protocol, but 0.6.0 knows %d", len(old), ofProtocol6)
	}
	defer func(before []Setting) { settings = before }(settings)
	settings = append(Settings(), Setting{Name: "new", marks: protocol7, set: onOff(func(*Limits, bool) {})})
	rule := rulesOf("jobs new=true key-rate=1/s")[0]
	if got := IgnoredAt(rule, 6); !slices.Equal(got, []string{"new"}) || len(Ignored(rule)) > 0 {
		t.Errorf("0.6.0 ignores %q, and this release %q", got, Ignored(rule))
	}
}
