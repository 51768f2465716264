package policy

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Names of the settings that say whose turn it is among the keys of a channel.
const (
	keyWeight = "key-weight"
	KeyRate   = "key-rate"
)

// NeedsKey reports whether the mesh refuses a setting for queues that have no key yet.
func NeedsKey(setting string) bool { return setting == keyWeight || setting == KeyRate }

const maxKeyWeight = 10_000

// Weight gives the key with a value several turns for each turn of another key.
type Weight struct {
	// Value is the key without its escapes, as field.Compare takes it.
	Value string

	Turns int
}

// Weights is the value of key-weight. Weights are comparable, and the zero value gives each key one turn.
type Weights struct {
	// text is the list in its normal form. It is parsed on demand, so that Limits stays comparable.
	text string
}

// List returns the weights in the order in which they are written.
func (w Weights) List() []Weight {
	all, _, _ := parseWeights(w.text) // setKeyWeight has validated it
	return all
}

// parseWeights reads a list such as urgent:10,normal:3. A value may have colons itself, so the last one counts.
func parseWeights(text string) (all []Weight, normal string, err error) {
	if !valueList.MatchString(text) {
		return nil, "", errors.New("must list values of the key with their weights, such as urgent:10,normal:3; " + escapeAdvice)
	}
	var written []string
	for _, item := range oneValue.FindAllString(text, -1) {
		colon := strings.LastIndex(item, ":")
		value := strings.TrimSpace(item[:max(colon, 0)])
		turns, err := strconv.Atoi(strings.TrimSpace(item[colon+1:]))
		if value == "" || err != nil || turns < 1 || turns > maxKeyWeight {
			return nil, "", fmt.Errorf("must give each value a weight from 1 to %d, such as urgent:10,normal:3", maxKeyWeight)
		}
		w := Weight{escapedSign.ReplaceAllString(value, "$1"), turns}
		if slices.ContainsFunc(all, func(other Weight) bool { return other.Value == w.Value }) {
			return nil, "", fmt.Errorf("must name %s only once", value)
		}
		all, written = append(all, w), append(written, value+":"+strconv.Itoa(turns))
	}
	return all, strings.Join(written, ","), nil
}

func setKeyWeight(l *Limits, text string) (string, error) {
	if text = strings.TrimSpace(text); text == "0" || text == "" {
		l.KeyWeights = Weights{}
		return "off", nil
	}
	if len(text) > maxSize {
		return "", errors.New("is too long")
	}
	_, normal, err := parseWeights(text)
	l.KeyWeights = Weights{normal}
	return normal, err
}

func (l Limits) hasWeights() bool { return l.KeyWeights != Weights{} }

// keyIsOneValue reports whether a weight can name the key of a message.
func (l Limits) keyIsOneValue() bool {
	return !l.Key.IsZero() && !l.Key.Several() && l.Key.String() != "topic"
}

// checkKeySettings returns an error if a change sets key-weight or key-rate, and none of its queues has a key that fits. r holds the
// rules after the change.
func (r Rules) checkKeySettings(c Change) error {
	var asked Limits
	_, _ = asked.set(keyWeight, c.Set[keyWeight]), asked.set(KeyRate, c.Set[KeyRate]) // a missing one stays off
	setting, example := KeyRate, "/tenant"
	if asked.hasWeights() {
		setting, example = keyWeight, "/priority"
	} else if asked.KeyRate.Count == 0 {
		return nil
	}
	var key string
	v := newResolver(r)
	for _, name := range r.reachOf(c.Pattern) {
		switch l := v.forPattern(name); {
		case l.Key.IsZero():
		case l.keyIsOneValue() || !asked.hasWeights():
			return nil
		default:
			key = l.Key.String()
		}
	}
	if key != "" {
		return fmt.Errorf("%s names values of one field, so it cannot go with key=%s: write a key such as key=%s", setting, key, example)
	}
	topics, _ := SplitPattern(c.Pattern)
	return fmt.Errorf("%s needs a key: name that field of the body for %s, such as key=%s", setting, topics, example)
}

// MissingKeys describes each rule that sets key-weight or key-rate although the rules give none of its queues a key that fits.
func (r Rules) MissingKeys() (all []string) {
	for _, rule := range r {
		if err := r.checkKeySettings(Change{Pattern: rule.Pattern, Set: rule.Policy}); err != nil {
			all = append(all, fmt.Sprintf("policy %s: %v", rule.Pattern, err))
		}
	}
	return all
}

// weightNotes warns the user if key-in-flight keeps a key from using its weight. r holds the rules after the change.
func (r Rules) weightNotes(c Change) []string {
	if c.Set[keyWeight]+c.Set[keyInFlight]+c.Set[Key] == "" && !slices.Contains(c.Unset, keyInFlight) {
		return nil
	}
	v := newResolver(r)
	for _, name := range r.reachOf(c.Pattern) {
		l := v.forPattern(name)
		if !l.hasWeights() || l.Key.IsZero() {
			continue
		}
		if !l.keyIsOneValue() {
			return []string{fmt.Sprintf("%s names values of one field, so it has no effect with key=%v", keyWeight, l.Key)}
		}
		heaviest := slices.MaxFunc(l.KeyWeights.List(), func(a, b Weight) int { return cmp.Compare(a.Turns, b.Turns) })
		if heaviest.Turns > l.Places() {
			return []string{fmt.Sprintf("key-in-flight=%d defeats the weight %d once the consumers of %s take more messages at once than that: "+
				"raise it to the sum of their max-in-flight, unless a key needs that limit or its order", l.Places(), heaviest.Turns, name)}
		}
	}
	return nil
}
