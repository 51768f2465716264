package policy

import (
	"cmp"
	"slices"
	"strings"
)

// A dead letter is as safe as the message was: a dead-letter topic gets the highest durability and replicas of all topics that can send to
// it, whatever its own policies say. That follows from the rules alone, so every node comes to the same result before any letter is sent.

// inheritSafety raises durability and replicas among the settings of a topic to those of its sources. seen holds the topics on the way here,
// because config files can name each other's dead-letter topics in a circle.
func (r Rules) inheritSafety(topic string, own inForce, seen []string) {
	for _, name := range r.sourcesOf(topic) {
		source := r.own(name)
		if source[DeadLetter].Value != topic || slices.Contains(seen, name) {
			continue
		}
		r.inheritSafety(name, source, append(seen, topic))
		theirs, ours := source.limits(), own.limits()
		if theirs.Replicas > max(ours.Replicas, 1) {
			own[replicas] = source[replicas]
		}
		if theirs.Durability > ours.Durability {
			why := cmp.Or(source[durability], source[retain], source[retainBytes])
			own[durability] = Effective{durability, theirs.Durability.String(), why.Pattern, why.Source}
		}
	}
}

// sourcesOf returns a name for each kind of topic that may send dead letters to a topic: one for each rule that makes some of them safe, and
// each dead-letter topic among them.
func (r Rules) sourcesOf(topic string) (all []string) {
	for _, sends := range r {
		if sends.Policy[DeadLetter] != topic {
			continue
		}
		for _, other := range r {
			if name, ok := commonName(sends.Pattern, other.Pattern); ok && len(other.Policy.only(kept)) > 0 {
				all = append(all, name)
			}
			if name := other.Policy[DeadLetter]; name != "" && name != topic && Matches(sends.Pattern, name) {
				all = append(all, name)
			}
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// commonName returns a name that matches two patterns and as few others as possible, if there is one. Its free parts are stars, which
// only a star matches.
func commonName(a, b string) (string, bool) {
	as, bs := strings.Split(a, "*"), strings.Split(b, "*")
	switch {
	case Matches(a, b):
		return b, true
	case Matches(b, a):
		return a, true
	case len(as) == 1 || len(bs) == 1:
		return "", false
	}
	longer := func(x, y string) string {
		if len(x) > len(y) {
			return x
		}
		return y
	}
	parts := slices.Concat([]string{longer(as[0], bs[0])}, as[1:len(as)-1], bs[1:len(bs)-1], []string{longer(as[len(as)-1], bs[len(bs)-1])})
	name := strings.Join(parts, "*")
	return name, Matches(a, name) && Matches(b, name)
}

// circles returns the ways on which dead letters come back to a topic that they have left, each as "a -> b -> a" from its lowest name.
func (r Rules) circles() (all []string) {
	for _, rule := range r {
		first := rule.Policy[DeadLetter]
		var way []string
		next := first
		for next != "" && !slices.Contains(way, next) {
			way = append(way, next)
			if l := r.own(next).limits(); l.MaxAttempts > 0 {
				next = l.DeadLetter
			} else {
				next = ""
			}
		}
		if next != "" && next == first && first == slices.Min(way) {
			all = append(all, strings.Join(append(way, first), " -> "))
		}
	}
	return all
}

// Inherited is a setting that a dead-letter topic has only because its sources have it.
type Inherited struct {
	Topic   string `json:"topic"`
	Setting string `json:"setting"`
	Value   string `json:"value"`
	From    string `json:"from"` // the pattern of the policy that sets it for a source
}

// Inherited returns the inherited settings of all dead-letter topics, sorted by topic.
func (r Rules) Inherited() []Inherited {
	var topics []string
	for _, rule := range r {
		if topic := rule.Policy[DeadLetter]; topic != "" {
			topics = append(topics, topic)
		}
	}
	slices.Sort(topics)
	all := []Inherited{}
	for _, topic := range slices.Compact(topics) {
		own := r.own(topic)
		for _, e := range r.Effective(topic) {
			if e != own[e.Setting] {
				all = append(all, Inherited{topic, e.Setting, e.Value, e.Pattern})
			}
		}
	}
	return all
}
