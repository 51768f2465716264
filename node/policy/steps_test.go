package policy

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
)

// written reads policies as "PATTERN SETTING=VALUE...; PATTERN ...".
func written(text string) map[string]Policy {
	all := map[string]Policy{}
	for line := range strings.SplitSeq(text, ";") {
		words := strings.Fields(line)
		if len(words) < 2 {
			continue
		}
		all[words[0]] = Policy{}
		for _, word := range words[1:] {
			name, value, _ := strings.Cut(word, "=")
			all[words[0]][name] = value
		}
	}
	return all
}

// asANode treats homes as a node of this release does.
func asANode(r Rules, c Change) (Rules, error) {
	wish, _ := r.OpenWish(c)
	c = c.WithHome(wish)
	_, err := r.Judge(c)
	return r.With(c.Pattern, r.Apply(c)), err
}

func TestStepsComeInASafeOrder(t *testing.T) {
	for _, c := range []struct{ name, from, to, want string }{
		{"an exception before its rule", "", "o* message-ttl=1s; o.eu message-ttl=0", "o.eu o*"},
		{"an exception goes after its rule", "o* message-ttl=1s; o.eu message-ttl=0", "", "o* o.eu"},
		{"safety moves to a pattern", "o replicas=3", "o* replicas=3", "o* o"},
		{"retention moves to a name", "o* retain=1h", "o retain-bytes=1GB", "o o*"},
		{"a place for dead letters before attempts", "", "o* dead-letter-topic=d; o:c max-attempts=3", "o* o:c"},
		{"settings change places", "o key=/k; o* retain=1h", "o retain=1h; o* key=/k", "o o* o"},
		{"dead letters stay safe", "o replicas=3 dead-letter-topic=d", "d* replicas=3", "d* o"},
		{"a cycle turns round", "a max-attempts=1 dead-letter-topic=b", "b max-attempts=1 dead-letter-topic=a", "a b"},
		{"a named home stays", "o key=/k home=node/1", "o key=/k", ""},
		{"auto gives up no home", "o home=node/1; p key=/k", "o home=auto; p key=/k home=auto", ""},
		{"a home outlasts its key", "o key=/k home=node/1", "o home=auto", "o"},
		{"a restore goes on", "o restoring=r", "", ""},
	} {
		from := Rules{}.WithAll(written(c.from))
		steps, end, err := from.Steps(from.Goal(written(c.to), true), asANode)
		var got []string
		for _, s := range steps {
			got = append(got, s.Pattern)
		}
		if err != nil || strings.Join(got, " ") != c.want {
			t.Errorf("%s: got %v, %v, want %s", c.name, steps, err, c.want)
		}
		if again := end.ChangesTo(end.Goal(written(c.to), true)); again != nil {
			t.Errorf("%s: the second time changes %v", c.name, again)
		}
	}
}

func TestGoalRemovesNothingWithoutPrune(t *testing.T) {
	got := Rules{}.WithAll(written("a retain=1h max-depth=1; b key=/k")).Goal(written("a max-depth=2"), false).OfMesh()
	if want := written("a retain=1h max-depth=2; b key=/k"); fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func drawPolicies(draw *rand.Rand) Rules {
	patterns := strings.Fields("* a* *b ab d *:c a*:c")
	values := strings.Fields("message-ttl=1s message-ttl=0 max-attempts=2 dead-letter-topic=d replicas=3 durability=fsync retain=1h " +
		"retain-bytes=1GB key=/k key=off key-in-flight=4 max-depth=5 when-full=drop-oldest dedupe=/id home=auto")
	var r Rules
	for range 8 {
		name, value, _ := strings.Cut(values[draw.IntN(len(values))], "=")
		c := Change{Verb: Merge, Pattern: patterns[draw.IntN(len(patterns))], Set: Policy{name: value}}
		if next, err := asANode(r, c); err == nil && c.Check() == nil {
			r = next
		}
	}
	return r
}

func TestNoStepLosesWhatBothEndsKeep(t *testing.T) {
	pairs := 200
	if testing.Short() {
		pairs = 40
	}
	for seed := range uint64(pairs) {
		draw := rand.New(rand.NewPCG(seed, 0))
		from, to := drawPolicies(draw), drawPolicies(draw)
		steps, end, err := from.Steps(from.Goal(to.Portable().OfMesh(), true), asANode)
		if errors.Is(err, errNoSafeOrder) && strings.Contains(fmt.Sprint(from, to), "home=auto") {
			continue // the mesh does not keep that beside a key, so a topic may have no way from one to the other
		}
		if err != nil {
			t.Fatalf("%v to %v: %v", from, to, err)
		}
		if fmt.Sprint(end.Portable()) != fmt.Sprint(to.Portable()) {
			t.Fatalf("%v to %v ends at %v", from, to, end)
		}
		now := from
		for _, step := range steps {
			now, _ = asANode(now, step)
			for _, name := range strings.Fields("x ax xb axb ab d x:c ax:c xb:c axb:c ab:c d:c") {
				a, l, b := from.ForPattern(name), now.ForPattern(name), to.ForPattern(name)
				if l.worseThanBoth(a, b) || (a == b && a.MayLoseUnder(l)) {
					t.Fatalf("%v to %v: %s loses under %v", from, to, name, now)
				}
			}
		}
	}
}

// Each of these harms shows only in one channel of a dead-letter topic, because wide limits spare such topics.
func TestStepsSpareDeadLettersAmongManyRules(t *testing.T) {
	var others strings.Builder
	for i := range 40 {
		fmt.Fprintf(&others, "; *:s%[1]d dead-letter-topic=other%[1]d", i)
	}
	for _, c := range []struct{ from, to string }{
		{
			"*:ab dead-letter-topic=dead; *:c* max-attempts=3",
			"*:ab dead-letter-topic=dead; *:c* max-attempts=3 dead-letter-topic=other; de*:*ab max-attempts=3",
		},
		{
			"* message-ttl=1s; orders:archive dead-letter-topic=dead",
			"* message-ttl=1s; *:cab message-ttl=0",
		},
		{
			"*:c* max-attempts=3; orders:archive dead-letter-topic=dead",
			"*:c* max-attempts=3; *:cab dead-letter-topic=other",
		},
	} {
		now := Rules{}.WithAll(written(c.from + others.String()))
		steps, _, err := now.Steps(now.Goal(written(c.to+others.String()), true), asANode)
		if err != nil {
			t.Fatal(err)
		}
		for _, step := range steps {
			now, _ = asANode(now, step)
			if limits := now.inForce("dead", "cab").droppingLimits(); limits != nil {
				t.Errorf("on the way to %s, dead letters are dropped by %v", c.to, limits)
			}
		}
	}
}
