package policy

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

// alongEveryPath is the plain definition of what a dead-letter topic inherits. It takes factorial time.
func (r Rules) alongEveryPath(topic, channel string, path []string) inForce {
	own := r.withoutInherited(topic, channel)
	for _, name := range r.directSources(topic) {
		if slices.Contains(path, name) {
			continue
		}
		source := r.alongEveryPath(name, "", append(path, topic))
		theirs, ours := source.limits(), own.limits()
		if theirs.Replicas > max(ours.Replicas, 1) {
			own[replicas] = source[replicas]
		}
		if theirs.Durability > ours.Durability {
			own[durability] = Effective{Setting: durability, Value: theirs.Durability.String()}
		}
	}
	return own
}

func (r Rules) directSources(topic string) (all []string) {
	for _, sends := range r {
		if sends.Policy[DeadLetter] != topic {
			continue
		}
		topics, channels := SplitPattern(sends.Pattern)
		add := func(name string) {
			if r.withoutInherited(name, channels)[DeadLetter].Value == topic {
				all = append(all, name)
			}
		}
		add(topics) // it has the default, unless a rule says otherwise
		for _, other := range r {
			if name, ok := commonName(topics, other.Pattern); ok && other.Policy.setsSafety() {
				add(name)
			}
			if name := other.Policy[DeadLetter]; name != "" && Matches(topics, name) {
				add(name)
			}
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// onlySettings returns limits without the facts on where they come from.
func onlySettings(l Limits) Limits {
	l.hasDefaultDurability, l.askedDurability, l.takesLetters, l.hasDefaultDeadLetter = false, 0, false, false
	return l
}

func TestDeadLetterTopicsInheritAlongEveryPath(t *testing.T) {
	letters := strings.Fields("a ab b d")
	topics := slices.Concat(letters, strings.Fields("* a* *b x y"))
	safeties := strings.Fields("replicas=1 replicas=3 replicas=5 durability=memory durability=fsync retain=1h replace=/id home=auto home=node/n")
	inheriting := 0
	for seed := range uint64(300) {
		rnd := rand.New(rand.NewPCG(seed, 0))
		pick := func(list ...string) string { return list[rnd.IntN(len(list))] }
		var lines []string
		for range 1 + rnd.IntN(7) {
			sends := pick(topics...) + pick("", "", ":c", ":e", ":*") + " dead-letter-topic=" + pick(append(letters, "")...)
			lines = append(lines, sends, pick(topics...)+" "+pick(safeties...))
		}
		rules := rulesOf(lines...)
		if seed%3 > 0 { // the default would hide most of what is inherited
			rules = NewRules(append(rules, Rule{pick("*", "a*"), Policy{durability: "memory"}, File}))
		}
		x := NewIndex(rules)
		for _, topic := range letters {
			channel := pick("", "c")
			want := rules.alongEveryPath(topic, channel, nil).enforced()
			got, indexed := rules.ForChannel(topic, channel), x.ForChannel(topic, channel)
			if onlySettings(got) != onlySettings(want) || indexed != got {
				t.Fatalf("%s/%s under %v has %v, and %v by the index; want %v", topic, channel, rules, got.Safety(), indexed.Safety(), want.Safety())
			}
			if want != rules.withoutInherited(topic, channel).enforced() {
				inheriting++
			}
		}
	}
	if inheriting < 100 {
		t.Errorf("only %d topics have inherited anything", inheriting)
	}
}

func TestOnlyTheStepsOfCyclesStay(t *testing.T) {
	got := deadLetterGraph{"a": {"b"}, "b": {"a", "c"}, "c": {"d"}, "d": {"e"}, "e": {"c", "f"}, "f": nil, "g": {"a", "f"}}.onlyCycles()
	if want := "map[a:[b] b:[a] c:[d] d:[e] e:[c] f:[] g:[]]"; fmt.Sprint(got) != want {
		t.Errorf("got %v, want %s", got, want)
	}
}

// Allocations stand for the work, because they do not depend on the machine's load.
func TestAChangeCostsInProportionToTheRulesWithDeadLetters(t *testing.T) {
	try := func(r Rules, c Change) (Rules, error) {
		_, err := r.Judge(c)
		return r.With(c.Pattern, r.Apply(c)), err
	}
	for name, shape := range map[string]string{
		"a rule for each service":   "*:s%[1]d dead-letter-topic=dead%[1]d",
		"one topic for all":         "*:s%[1]d dead-letter-topic=dead0",
		"cycles from a config file": "*:s%[1]d dead-letter-topic=dead%[1]d max-attempts=3",
		"a chain":                   "dead%[1]d dead-letter-topic=dead%[2]d max-attempts=3",
	} {
		cost := func(n int) float64 {
			lines := []string{"* max-attempts=5 durability=memory", "dead* max-attempts=0", "orders replicas=3 replace=/id dead-letter-topic=dead0"}
			for i := range n {
				lines = append(lines, fmt.Sprintf(shape, i, i+1))
			}
			rules := rulesOf(lines...)
			return testing.AllocsPerRun(1, func() {
				c := Change{Verb: Merge, Pattern: "*:new", Set: Policy{DeadLetter: "last", maxAttempts: "0"}}
				verdict(rules, c)
				_, after, err := rules.Steps(rules.With(c.Pattern, c.Set), try)
				if err != nil || len(after.Inherited()) != 2*len(after.DeadLetterTopics())-1 { // the default one has its durability
					t.Fatalf("%s: not all inherit replicas and durability: %v, %v", name, after.Inherited(), err)
				}
			})
		}
		if ratio := cost(200) / cost(50); ratio > 6 {
			t.Errorf("%s: four times the rules cost %.1f times as much", name, ratio)
		}
	}
}
