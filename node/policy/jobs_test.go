package policy

import (
	"fmt"
	"strings"
	"testing"
)

func TestClashesWithJobsAreFound(t *testing.T) {
	for _, tc := range []struct {
		rules, topics, want string
		disables            bool
	}{
		{"a replace=/id; * key=/k", "a", "cannot go with key", true},
		{"a* replace=/id; ab max-depth=1; * key=/k", "a*", "cannot go with key", true},
		{"a* replace=/id; *b dedupe=/id", "a*b", "as a duplicate", true},
		{"* replace=/id; a home=off", "a", "home=off", true},
		{"a schedule=@daily; * home=off", "a", "no ticks come", true},
		{"a schedule=@daily; * key=/k require-fields=true", "a", "no ticks come", true},
		{"a replace=/id; * dedupe=body", "a", "changes only the delay", false},
		{"a replace=/order/id; * dedupe=/order", "a", "changes only the delay", false},
		{"a replace=body; * dedupe=/id", "a", "each reschedule", false},
		{rules: "a replace=/id; b* key=/k"},
		{rules: "a replace=/id key=off; * key=/k"},
		{rules: "a replace=/id dedupe=/id,/version"},
		{rules: "a schedule=@daily; * replace=/id require-fields=true"},
	} {
		got := rulesOf(strings.Split(tc.rules, "; ")...).Clashes()
		if tc.want == "" && got == nil {
			continue
		}
		if len(got) != 1 || got[0].Topics != tc.topics || got[0].Disables != tc.disables || tc.want == "" || !strings.Contains(got[0].Text, tc.want) {
			t.Errorf("%+v: got %+v", tc, got)
		}
	}
}

func TestClashNamesEachTopic(t *testing.T) {
	if got := rulesOf("a replace=/id", "b replace=/id", "* key=/k").Clashes(); len(got) != 2 {
		t.Errorf("got %+v, want a and b", got)
	}
}

func TestChangeWarnsOfWhatItDoesToJobs(t *testing.T) {
	for _, tc := range []struct{ rules, change, want string }{
		{"* dedupe=body", "a replace=/id", "a: dedupe=body skips"},
		{"a replace=/id", "* dedupe=body", "a: dedupe=body skips"},
		{"a replace=/id dedupe=body", "a max-depth=5", ""},
		{"a replace=/id", "a dedupe=/request", ""},
		{"a replace=/id max-defer=30d durability=memory", "a replace=off", "despite max-defer=720h"},
		{"a schedule=@daily max-defer=30d durability=memory", "a schedule=off", "despite max-defer"},
		{"a durability=disk max-defer=10m", "a durability=memory", ""},
		{"a replicas=3 max-defer=30d", "a replicas=1 durability=disk", ""},
	} {
		pattern, text, _ := strings.Cut(tc.change, " ")
		c, rules := Change{Verb: Merge, Pattern: pattern, Set: settingsOf(text)}, rulesOf(tc.rules)
		if _, err := rules.Judge(c); err != nil {
			t.Errorf("%+v is refused: %v", tc, err)
		}
		if got := strings.Join(rules.Ends(c), "; "); !strings.Contains(got, tc.want) || (got == "") != (tc.want == "") {
			t.Errorf("%+v: got %q", tc, got)
		}
	}
}

func TestConfigFileIsWarnedOfDedupeOfTheBody(t *testing.T) {
	rules := rulesOf("* dedupe=body", "a replace=/id")
	if got := rules.Doubts(rules[1]); len(got) != 1 || rules.Conflict(rules[1]) != "" {
		t.Errorf("got %q, want a doubt and no conflict", got)
	}
}

func TestRulesDisagreeOnlyOnWhatIsInForce(t *testing.T) {
	here := rulesOf("a* replace=/id", "b schedule=@daily", "c schedule=@daily max-depth=1")
	there := rulesOf("a* replace=/id", "ab replace=off", "c schedule=@daily", "d schedule=off")
	if got := fmt.Sprint(here.Disagreements(there)); got != "[ab] [b]" {
		t.Errorf("got %s", got)
	}
}

func TestDeadLetterTopicKnowsWhetherItHasJobs(t *testing.T) {
	rules := rulesOf("* dead-letter-topic=dead", "a replace=/id", "b:c dead-letter-topic=b_dead", "b replace=/id", "c dead-letter-topic=c_dead")
	for topic, want := range map[string]bool{"dead": true, "b_dead": true, "c_dead": false, "a": false} {
		if rules.HasJobsIn(topic) != want {
			t.Errorf("%s: want %t", topic, want)
		}
	}
}

func TestEntryThatAnotherReplacesAtOnceIsNamed(t *testing.T) {
	const full, quick = `0 3 * * * {"job":"a","full":true}`, `@hourly {"job":"a"}`
	const hidden = "`" + full + "` does not run when `" + quick + "` is due in the same second"
	for _, tc := range []struct {
		schedule, replace string
		isHidden          bool
	}{
		{full + "; " + quick, "/job", true},
		{full + `; @daily {"job":"b"}; ` + quick, "/job", true},
		{full + "; " + quick, "/at", true},
		{full + "; " + quick, "/job,/full", false},
		{full + "; " + quick, "/other", false},
		{full + "; " + quick, "off", false},
		{full + "; off " + quick, "/job", false},
		{"off " + full + "; " + quick, "/job", false},
		{full + `; 30 * * * * {"job":"a"}`, "/job", false},
		{full + `; @hourly {"job":"b"}`, "/job", false},
		{`0 3 * * * {"job":"a"}; ` + quick, "/job", false},
	} {
		check := func(where string, said []string) {
			t.Helper()
			text := strings.Join(said, "\n")
			if strings.Contains(text, hidden) != tc.isHidden || strings.Count(text, "does not run") != strings.Count(text, hidden) {
				t.Errorf("%+v: %s says %q", tc, where, said)
			}
		}
		schedule := Rule{Pattern: "t", Source: File, Policy: Policy{ScheduleSetting: tc.schedule}}
		replace := Rule{Pattern: "*", Source: File, Policy: Policy{ReplaceSetting: tc.replace}}
		for _, order := range [][2]Rule{{schedule, replace}, {replace, schedule}} {
			c := Change{Verb: Merge, Pattern: order[1].Pattern, Set: order[1].Policy}
			notes, err := NewIndex(order[:1]).Around(c.Pattern, c.Set).Judge(c)
			if err != nil {
				t.Fatal(err)
			}
			check("the change of "+c.Pattern, notes)
		}
		var clashes []string
		for _, c := range NewRules([]Rule{schedule, replace}).Clashes() {
			if clashes = append(clashes, c.Text); c.Disables || c.Topics != "t" {
				t.Errorf("%+v: got %+v", tc, c)
			}
		}
		check("the list of clashes", clashes)
	}
}
