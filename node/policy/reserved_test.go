package policy

import (
	"errors"
	"testing"
	"time"
)

const (
	shopResults = "shop-nsqmesh-results"
	shopUnique  = "shop.nsqmesh-unique"
)

// limitsByBoth returns a topic's limits from the rules, and from an index that has cached those of other topics.
func limitsByBoth(rules Rules, topic string) []Limits {
	index := NewIndex(rules)
	for _, other := range []string{"shop", shopResults, shopUnique, DefaultDeadLetters, "shop#ephemeral"} {
		index.For(other)
	}
	return []Limits{rules.For(topic), index.For(topic)}
}

func TestOnlyReservedNamesHaveIDsWithoutAPolicy(t *testing.T) {
	for topic, want := range map[string][2]string{
		shopResults: {"/id", ""}, "a.b-nsqmesh-results": {"/id", ""}, shopUnique: {"", "/name"}, "nsqmesh-unique": {"", "/name"},
		"search-results": {}, "shop.nsqmesh-results": {}, "shop-nsqmesh-unique": {}, shopUnique + ".eu": {}, shopResults + "#ephemeral": {},
	} {
		for _, l := range limitsByBoth(nil, topic) {
			if got := [2]string{l.Replace.String(), l.Unique.String()}; got != want || l.Homed() != IsReserved(topic) {
				t.Errorf("%s has replace and unique %q, want %q; homed: %v", topic, got, want, l.Homed())
			}
		}
	}
	if got := (Rules{}).DeliveryTTL(shopResults); got != ResultTTL {
		t.Errorf("results are kept for %v", got)
	}
}

func TestNoPolicyChangesTheIDsOfAReservedTopic(t *testing.T) {
	for _, setting := range []string{"replace=/cart", "replace=off", "unique=/cart", "unique=off", "dedupe=/id", "key=/cart", "home=off"} {
		for _, pattern := range []string{"*", "shop*", shopResults, shopUnique} {
			rules := rulesOf(pattern + " " + setting)
			for _, l := range limitsByBoth(rules, shopResults) {
				if l.Replace.String() != "/id" || !l.Unique.IsZero() || !l.Dedupe.IsZero() || !l.Homed() {
					t.Errorf("under %s %s, results have %+v", pattern, setting, l)
				}
			}
			for _, l := range limitsByBoth(rules, shopUnique) {
				if l.Unique.String() != "/name" || !l.Replace.IsZero() || !l.Dedupe.IsZero() || !l.Homed() {
					t.Errorf("under %s %s, unique calls have %+v", pattern, setting, l)
				}
			}
		}
	}
}

func TestPoliciesOverrideTheOtherSettingsOfAReservedTopic(t *testing.T) {
	l := rulesOf("* message-ttl=1h durability=disk replicas=5").For(shopResults)
	if l.MessageTTL != time.Hour || l.Durability != OnDisk || l.Replicas != 5 {
		t.Errorf("results have %+v", l)
	}
	const forQueues = " alert-depth=7 auto-create=false"
	for _, c := range []struct {
		pattern, topic string
		applies        bool
	}{{"shop*", shopResults, false}, {"*-nsqmesh-results", shopResults, true}, {shopResults, shopResults, true}, {"shop*", shopUnique, true}} {
		if l := rulesOf(c.pattern + forQueues).For(c.topic); (l.AlertDepth == 7) != c.applies || l.NoAutoCreate != c.applies {
			t.Errorf("%+v: got alert-depth %d, and no auto-create: %v", c, l.AlertDepth, l.NoAutoCreate)
		}
	}
}

func TestSettingThatAReservedTopicWouldIgnoreIsRefused(t *testing.T) {
	for text, refused := range map[string]bool{
		shopResults + " replace=/cart": true, "*-nsqmesh-results replace=off": true, shopResults + " key=/id": true, shopUnique + " home=off": true,
		shopUnique + " dedupe=/id": true, "jobs dead-letter-topic=" + shopResults: true, "jobs dead-letter-topic=" + shopUnique: true,
		shopResults + " replace=/id": false, shopUnique + " key=/task": false, shopUnique + " dedupe=off": false, "shop* replace=/cart": false,
	} {
		rule := rulesOf(text)[0]
		if err := Check(rule.Pattern, rule.Policy); errors.Is(err, ErrInvalid) != refused {
			t.Errorf("%s: got %v", text, err)
		}
	}
}
