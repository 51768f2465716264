package policy

import (
	"cmp"
	"errors"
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

func TestNewSettingIsRefusedUntilAllNodesKnowIt(t *testing.T) {
	const ofProtocol17 = 37
	if old := slices.DeleteFunc(Settings(), func(s Setting) bool { return s.Protocol() > 17 }); len(old) != ofProtocol17 {
		t.Errorf("%d settings lack the mark of a later protocol, but 1.2.0 knows %d", len(old), ofProtocol17)
	}
	defer func(before []Setting) { settings = before }(settings)
	settings = append(Settings(), Setting{Name: "new", marks: protocol18})
	for _, c := range []struct {
		setting  string
		protocol int
		want     error
	}{{"new", 17, ErrInvalid}, {"new", 18, nil}, {UniqueSetting, 17, nil}} {
		if err := CheckProtocol(Policy{c.setting: "/id"}, c.protocol); !errors.Is(err, c.want) {
			t.Errorf("%s with protocol %d: got %v, want %v", c.setting, c.protocol, err, c.want)
		}
	}
}
