package policy

import (
	"cmp"
	"fmt"
	"strings"
	"testing"
)

func TestUniqueIsRefusedWithTheReason(t *testing.T) {
	for _, tc := range []struct{ rules, change, want string }{
		{"x relay=true", "a unique=/id key=/k key-weight=urgent:10", "<nil>"},
		{"x relay=true", "a unique=topic", "same for all messages"},
		{"x relay=true", "a unique=/id relay=false", "only consumers on one node"},
		{"x relay=true", "a#ephemeral unique=/id", "ephemeral"},
		{"a dedupe=/request", "a unique=/id", "unique cannot go with dedupe"},
		{"a-* replace=/id", "a* unique=/id", "for a-*, unique cannot go with replace"},
		{"a* unique=/id", "ab replace=/id unique=off", "<nil>"},
		{"a* unique=/id", "ab home=off", "unique cannot go with home=off"},
		{"a* unique=/id dead-letter-topic=a_dead", "a_dead replace=/id", "<nil>"},
	} {
		pattern, text, _ := strings.Cut(tc.change, " ")
		c := Change{Verb: Merge, Pattern: pattern, Set: settingsOf(text)}
		_, err := rulesOf(tc.rules).Judge(c)
		if got := fmt.Sprint(cmp.Or(c.Check(), err)); !strings.Contains(got, tc.want) {
			t.Errorf("%+v: got %s", tc, got)
		}
	}
}

func TestUniqueLeavesNothingOutInDoubt(t *testing.T) {
	rules := rulesOf("a* unique=/id dead-letter-topic=a_dead", "a_both replace=/id", "a_dedupe dedupe=/request", "a_off home=off")
	if l := rules.For("a"); l.JobField().String() != "/id" || !l.Replace.IsZero() || !l.Homed() || !l.Durable() {
		t.Errorf("got %+v", l)
	}
	for _, topic := range []string{"a_dead", "a_both", "a_dedupe", "a_off"} {
		if l := rules.For(topic); !l.JobField().IsZero() || (topic != "a_off" && !l.Durable()) {
			t.Errorf("%s has job ids, or is not durable: %+v", topic, l)
		}
	}
	if got := fmt.Sprint(rules.Clashes()); strings.Count(got, "jobs are not unique") != 3 {
		t.Errorf("the clashes are %s", got)
	}
	if got := fmt.Sprint(rules.Ends(Change{Verb: Delete, Pattern: "a*"})); !strings.Contains(got, "unique by /id ends") {
		t.Errorf("got %s", got)
	}
}

func TestNotesOnTicksUnderUniqueNameTheLaterEntry(t *testing.T) {
	const full, quick, nameless = `0 3 * * * {"job":"a","full":true}`, `@hourly {"job":"a"}`, `@daily {"n":1}`
	before := NewRules([]Rule{{Pattern: "t", Source: Mesh, Policy: Policy{ScheduleSetting: full + ";" + quick + ";" + nameless, maxAttempts: "5"}}})
	notes, err := before.Judge(Change{Verb: Merge, Pattern: "t", Set: Policy{UniqueSetting: "/job"}})
	text := strings.Join(notes, "\n")
	for _, want := range []string{
		"`" + quick + "` does not run when `" + full + "` is due in the same second, because both have the same id for unique=/job",
		"`" + nameless + "` has no id for unique=/job",
	} {
		if err != nil || !strings.Contains(text, want) || strings.Contains(text, "replace") || strings.Count(text, "does not run") != 1 {
			t.Errorf("got %q (%v), want %q and no word of replace", notes, err, want)
		}
	}
}
