package policy

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

var (
	someTopics = strings.Fields("a ab abc b ba c1 c2 c3 c4 c5 dead a_dead z nsqmesh_dead")
	someStars  = strings.Fields("* a* ab* abc* a*c *a *b* b* c* c1* d* *dead z*z")
	someValues = strings.Fields("dead-letter-topic=dead dead-letter-topic=dead dead-letter-topic=a_dead dead-letter-topic=b " +
		"dead-letter-topic=nsqmesh_dead dead-letter-topic= max-attempts=3 max-attempts=0 message-ttl=1h message-ttl=off replicas=3 replicas=5 replicas=1 durability=fsync " +
		"retain=1h key=/k key=off replace=/id dedupe=/id schedule=@daily schedule=@hourly schedule=off home=off home=journal3/j")
)

// randomChange returns a valid change. So few names occur that most rules have to do with others.
func randomChange(rnd *rand.Rand) Change {
	pick := func(list []string) string { return list[rnd.IntN(len(list))] }
	for {
		c := Change{Verb: []Verb{Merge, Merge, Replace, Delete}[rnd.IntN(4)], Set: Policy{}}
		c.Pattern = pick(slices.Concat(someTopics, someTopics, someStars)) + pick([]string{"", "", "", ":c", ":*"})
		for n := rnd.IntN(2); n >= 0 && c.Verb != Delete; n-- {
			name, value, _ := strings.Cut(pick(someValues), "=")
			c.Set[name] = value
		}
		if c.Check() == nil {
			return c
		}
	}
}

// verdict returns all that a user is told about a change.
func verdict(r Rules, c Change) string {
	notes, err := r.Judge(c)
	home, _ := r.OpenWish(c)
	return fmt.Sprintln(r.Apply(c), r.Ends(c), notes, err, home)
}

func TestIndexAgreesWithAllRules(t *testing.T) {
	for seed := range uint64(8) {
		rnd := rand.New(rand.NewPCG(seed, 0))
		rules := Rules{{Pattern: "a", Policy: Policy{"max-depth": "1", "retain": "2h"}, Source: File}}
		x := NewIndex(rules)
		for range 50 {
			c := randomChange(rnd)
			if got, want := verdict(x.Around(c.Pattern, c.Set), c), verdict(rules, c); got != want {
				t.Fatalf("%v under %v:\ngot  %swant %s", c, rules, got, want)
			}
			changed, before := map[string]Policy{c.Pattern: rules.Apply(c)}, x
			rules, x = rules.WithAll(changed), x.WithAll(changed)
			if fmt.Sprint(x.Rules()) != fmt.Sprint(rules) {
				t.Fatalf("got the rules %v, want %v", x.Rules(), rules)
			}
			concerned := append(before.Concerned(c.Pattern), x.Concerned(c.Pattern)...)
			for _, topic := range someTopics {
				isConcerned := slices.ContainsFunc(concerned, func(topics string) bool { return Matches(topics, topic) })
				for _, channel := range []string{"", "c"} {
					want := rules.ForChannel(topic, channel)
					if x.ForChannel(topic, channel) != want {
						t.Fatalf("%s/%s has another policy under %v than under %v", topic, channel, x.RulesOf(topic), rules)
					}
					if !isConcerned && before.ForChannel(topic, channel) != want {
						t.Fatalf("%v is said not to concern %s/%s under %v", c, topic, channel, rules)
					}
				}
			}
		}
	}
}

func TestAChangeReadsFewOfManyRules(t *testing.T) {
	rules := Rules{{Pattern: "*", Policy: Policy{"replicas": "3"}, Source: Mesh}}
	for i := range 200 {
		rules = append(rules,
			Rule{fmt.Sprint("report", i), Policy{"schedule": fmt.Sprint(i%60, " * * * *"), DeadLetter: "dead"}, Mesh},
			Rule{fmt.Sprintf("shop%d.*", i), Policy{DeadLetter: fmt.Sprintf("shop%d.dead", i)}, Mesh})
	}
	x := NewIndex(rules)
	for _, pattern := range []string{"report7", "report7:mail", "shop7.*", "shop7.orders", "dead", "new"} {
		if around := x.Around(pattern, nil); len(around) > 3 {
			t.Errorf("%d rules are around %s", len(around), pattern)
		}
	}
	x.For("report7")
	x.For("shop7.a")
	parsed := len(x.parsed.byIDs)
	x = x.WithAll(map[string]Policy{"new": {"max-depth": "1"}})
	allocations := testing.AllocsPerRun(10, func() { x.For("report7"); x.ForChannel("shop7.b", "c") })
	if allocations > 0 || len(x.parsed.byIDs) != parsed {
		t.Errorf("policies that have not changed were parsed again, with %v allocations", allocations)
	}
}

func TestOverlapAgreesWithCommonName(t *testing.T) {
	patterns := []string{""}
	for i := 0; len(patterns[i]) < 4; i++ {
		patterns = append(patterns, patterns[i]+"a", patterns[i]+"b", patterns[i]+"*")
	}
	for _, a := range patterns {
		for _, b := range patterns {
			if _, want := commonName(a, b); hasStar(a) && overlap(a, b) != want {
				t.Errorf("%q and %q overlap: %t, want %t", a, b, !want, want)
			}
		}
	}
}
