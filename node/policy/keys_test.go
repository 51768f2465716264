package policy

import (
	"slices"
	"strings"
	"testing"
)

func TestWeightsAreWrittenAsInAFilter(t *testing.T) {
	var l Limits
	if err := l.set(keyWeight, ` urgent : 10,a\,b:3,urn:x:2`); err != nil {
		t.Fatal(err)
	}
	if got, want := l.KeyWeights.List(), []Weight{{"urgent", 10}, {"a,b", 3}, {"urn:x", 2}}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	for _, bad := range []string{"urgent", "10", ":3", "a:0", "a:-1", "a:1.5", "a:10001", "a:2,", "a:2,a:3", "urgent=10", `"a":2`, "a*:2"} {
		if err := l.set(keyWeight, bad); err == nil {
			t.Errorf("%s is accepted", bad)
		}
	}
}

func TestTurnsNeedAFittingKey(t *testing.T) {
	rules := rulesOf("jobs key=/class", "wide key=/class key-in-flight=10 key-weight=a:10", "pairs key=/a,/b")
	for line, want := range map[string]string{
		"plain key-rate=10/s":                       "needs a key",
		"plain:mail key-weight=a:2":                 "for plain, such as key=/priority",
		"plain key-rate=off":                        "",
		"pairs key-weight=a:2":                      "cannot go with key=/a,/b",
		"pairs key-rate=10/s":                       "",
		"j* key-rate=10/s":                          "no effect on topics without key",
		"jobs:mail key-weight=a:2":                  "key-in-flight=1 defeats the weight 2",
		"jobs:mail key-weight=a:2 key-in-flight=20": "",
		"wide key-in-flight=3":                      "key-in-flight=3 defeats the weight 10",
	} {
		pattern, text, _ := strings.Cut(line, " ")
		notes, err := rules.Judge(Change{Verb: Merge, Pattern: pattern, Set: settingsOf(text)})
		if err != nil {
			notes = []string{err.Error()}
		}
		if got := strings.Join(notes, "; "); !strings.Contains(got, want) || (want == "" && got != "") {
			t.Errorf("%s: got %q, want %q", line, got, want)
		}
	}
}

func FuzzWeights(f *testing.F) {
	f.Add(`urgent:10, a\,b:c:3`)
	f.Fuzz(func(t *testing.T, text string) {
		all, normal, err := parseWeights(text)
		if again := (Weights{normal}).List(); err == nil && !slices.Equal(all, again) {
			t.Errorf("%q is %v, but its normal form %q is %v", text, all, normal, again)
		}
	})
}
