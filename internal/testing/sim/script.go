package sim

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Script is a list of steps, of which the first is "mesh". Its text has a step on each line, and comments after "# ".
//
//	mesh nodes=3
//	policy node=1 topic=orders replicas=3
//	publish node=2 topic=orders count=5
//	stop node=2 how=kill
type Script []Step

// Step is a verb with arguments of the form name=value. A step that cannot be taken, such as a publish to a node that is down, is a call
// that fails, so that any part of a script is a script.
type Step struct {
	Verb string
	Args []string
}

// Parse reads the text of a script.
func Parse(text string) (script Script, err error) {
	for i, line := range strings.Split(text, "\n") {
		line, _, _ = strings.Cut(line, "# ")
		words := strings.Fields(line)
		if len(words) == 0 {
			continue
		}
		step := Step{words[0], words[1:]}
		if err := step.check(len(script) == 0); err != nil {
			return nil, fmt.Errorf("line %d: %w", i+1, err)
		}
		script = append(script, step)
	}
	if len(script) == 0 {
		return nil, fmt.Errorf("the script has no steps")
	}
	return script, nil
}

// check finds mistyped words, which would otherwise make a script test less than it says.
func (s Step) check(first bool) error {
	v, known := verbs[s.Verb]
	switch {
	case !known:
		return fmt.Errorf("unknown step %q", s.Verb)
	case first != (s.Verb == "mesh"):
		return fmt.Errorf("the first step, and no other, must be mesh")
	}
	for _, arg := range s.Args {
		name, value, _ := strings.Cut(arg, "=")
		forms := strings.Fields(v.args)
		i := slices.IndexFunc(forms, func(form string) bool { return strings.HasPrefix(form, name+"=") })
		if i < 0 || value == "" || !fits(value, forms[i][len(name)+1:]) {
			return fmt.Errorf("%s takes %s, not %s", s.Verb, v.args, arg)
		}
	}
	if answer := s.text("answer", ""); s.text("by", "") != "http" && slices.Contains([]string{"reject", "postpone", "late"}, answer) {
		return fmt.Errorf("answer=%s needs by=http", answer)
	}
	return nil
}

// fits reports whether a value has a form: N is a number, D a duration, S any text, and a|b one of these words.
func fits(value, form string) bool {
	switch form {
	case "N":
		_, err := strconv.ParseUint(value, 10, 31)
		return err == nil
	case "D":
		_, err := time.ParseDuration(value)
		return err == nil
	}
	return form == "S" || slices.Contains(strings.Split(form, "|"), value)
}

func (s Script) String() string {
	var b strings.Builder
	for _, step := range s {
		fmt.Fprintln(&b, step)
	}
	return b.String()
}

func (s Step) String() string { return strings.Join(append([]string{s.Verb}, s.Args...), " ") }

// text returns an argument, or otherwise if the step does not have it.
func (s Step) text(name, otherwise string) string {
	for _, arg := range s.Args {
		if value, ok := strings.CutPrefix(arg, name+"="); ok {
			return value
		}
	}
	return otherwise
}

func (s Step) number(name string, otherwise int) int {
	n, _ := strconv.Atoi(s.text(name, strconv.Itoa(otherwise))) // check has seen that it is one
	return n
}

func (s Step) duration(name string, otherwise time.Duration) time.Duration {
	d, _ := time.ParseDuration(s.text(name, otherwise.String()))
	return d
}

func (s Step) node() int       { return s.number("node", 1) }
func (s Step) topic() string   { return s.text("topic", "orders") }
func (s Step) channel() string { return s.text("channel", "") }

// seed is that of the network and the disks.
func (s Script) seed() uint64 { return uint64(s[0].number("seed", 1)) }

// durability is what all config files name for the pattern "*", or empty if topics have the default.
func (s Script) durability() string { return s[0].text("durability", "") }

// topics returns the topics that the steps are about, without patterns.
func (s Script) topics() (all []string) {
	for _, step := range s {
		for topic := range strings.SplitSeq(step.topic(), ",") {
			if !strings.Contains(topic, "*") && !slices.Contains(all, topic) {
				all = append(all, topic)
			}
		}
	}
	return all
}

// has reports whether any step has a verb.
func (s Script) has(verb string) bool {
	return slices.ContainsFunc(s, func(step Step) bool { return step.Verb == verb })
}
