package policy

import (
	"cmp"
	"fmt"
	"strings"
	"testing"
)

func TestReplaceIsRefusedWithTheReason(t *testing.T) {
	for _, tc := range []struct{ rules, change, want string }{
		{"x relay=true", "a replace=/id", "<nil>"},
		{"x relay=true", "a replace=topic", "same for all messages"},
		{"x relay=true", "a replace=/id key=/k", "cannot go with key"},
		{"x relay=true", "a replace=/id relay=false", "only consumers on one node"},
		{"x relay=true", "a#ephemeral replace=/id", "ephemeral"},
		{"a dedupe=/id", "a replace=/id", "as a duplicate"},
		{"a dedupe=/request", "a replace=/id", "<nil>"},
		{"a* replace=/id", "*b key=/k", "for a*b, replace cannot go with key"},
		{"a* replace=/id", "ab key=/k replace=off", "<nil>"},
		{"a* replace=/id", "ab home=off", "home=off"},
		{"a* replace=/id dead-letter-topic=a_dead", "a_dead key=/k", "<nil>"},
		{"a replace=/id key=/k", "a max-depth=5", "<nil>"}, // an old fault blocks no other change
	} {
		pattern, text, _ := strings.Cut(tc.change, " ")
		c := Change{Verb: Merge, Pattern: pattern, Set: settingsOf(text)}
		_, err := rulesOf(tc.rules).Judge(c)
		if got := fmt.Sprint(cmp.Or(c.Check(), err)); !strings.Contains(got, tc.want) {
			t.Errorf("%+v: got %s", tc, got)
		}
	}
}

func TestNoteNamesATopicWithAHomeAndNoRelay(t *testing.T) {
	for _, tc := range []struct{ rules, change, named string }{
		{"a.eu key=/k", "a* relay=false", "a.eu"},
		{"a.eu relay=false", "a* dedupe=/id", "a.eu"},
		{"*.eu replace=/id", "a* relay=false", "a*.eu"},
		{"a.eu key=/k relay=true", "a* relay=false", ""},
		{"a.eu replicas=3", "a* relay=false", ""},
		{"b key=/k", "a* relay=false", ""},
		{"*#ephemeral relay=false", "a* key=/k", ""},      // an ephemeral topic never has a home
		{"a.eu key=/k relay=false", "a* max-depth=5", ""}, // the change is not the cause
	} {
		pattern, text, _ := strings.Cut(tc.change, " ")
		notes, err := rulesOf(tc.rules).Judge(Change{Verb: Merge, Pattern: pattern, Set: settingsOf(text)})
		_, rest, _ := strings.Cut(fmt.Sprint(notes), "topics such as ")
		if named, _, _ := strings.Cut(rest, " have both a home and relay=false"); err != nil || named != tc.named {
			t.Errorf("%+v: got %q and %v", tc, notes, err)
		}
	}
}

func TestReplaceRemovesNothingInDoubt(t *testing.T) {
	rules := rulesOf("a* replace=/id dead-letter-topic=a_dead", "a_key key=/k", "a_same dedupe=/id", "a_off home=off")
	if l := rules.For("a"); l.Replace.String() != "/id" || !l.Homed() || !l.Durable() || l.Retains() || !rules.For("a_dead").Durable() {
		t.Errorf("got %+v", l)
	}
	for _, topic := range []string{"a_dead", "a_key", "a_same", "a_off"} {
		if l := rules.For(topic); !l.Replace.IsZero() {
			t.Errorf("%s has replace", topic)
		}
	}
	if got := fmt.Sprint(rules.Ends(Change{Verb: Delete, Pattern: "a*"})); !strings.Contains(got, "replace by /id ends") {
		t.Errorf("got %s", got)
	}
}
