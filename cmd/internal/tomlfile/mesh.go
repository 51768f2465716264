package tomlfile

import (
	"errors"
	"fmt"
	"slices"

	"github.com/BurntSushi/toml"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/safetext"
	"github.com/nsqmesh/nsqmesh/internal/typed"
)

const (
	topicKey    = "topic"
	channelsKey = "channels"
	endKey      = "end" // TOML that is cut between two lines is still valid, so a file says where it ends
)

// Mesh is the file of a mesh. The node that gets its definition checks the names in it.
type Mesh struct {
	api.Definition
	Whole bool // [end] comes last

	name string
	doc  *Document
}

// ParseMesh reads the text of a file, whose name is for errors.
func ParseMesh(name, text string) (*Mesh, error) {
	doc, err := Parse(text)
	if e, is := errors.AsType[toml.ParseError](err); is {
		// Prefer the offset, because the parser's line is one too high if the mistake is a newline.
		line := max(e.Position.Line, 1)
		if e.Position.Start > 0 {
			line = lineAt(text, e.Position.Start)
		}
		return nil, located(name, line, e.Message)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	if len(doc.Keys) == 0 {
		return nil, fmt.Errorf("%s is empty", name)
	}
	keys := doc.meta.Keys()
	lastTable := keys[len(keys)-1][0] // a final [end] shows that the file was not cut off
	m := &Mesh{name: name, doc: doc, Whole: typed.Name(lastTable) == endKey}
	m.Policies, m.Topics = map[string]map[string]string{}, map[string][]string{}
	var wrong problems
	for _, key := range sortedKeys(doc.Keys) {
		wrong = append(wrong, m.readTable(key, doc.Keys[key])...)
	}
	return m, m.Explain(wrong)
}

// readTable reads a top-level table of the file into m: policy, topic or the [end] marker, in any spelling.
func (m *Mesh) readTable(key string, value any) (wrong problems) {
	table, isTable := value.(map[string]any)
	switch usual := typed.Name(key); {
	case usual == PolicyKey && len(m.Policies) > 0, usual == topicKey && len(m.Topics) > 0:
		wrong.add([]string{key}, "%s is spelt in two ways", usual)
	case usual == PolicyKey:
		rules, bad := Policies(value)
		for _, rule := range rules {
			m.Policies[rule.Pattern] = rule.Policy
		}
		return bad
	case usual == topicKey && isTable:
		for _, topic := range sortedKeys(table) {
			wrong = append(wrong, m.readTopic(topic, table[topic])...)
		}
	case usual == endKey && isTable:
		for _, stray := range sortedKeys(table) {
			wrong.add([]string{key, stray}, "%s comes after [end]", stray)
		}
	default:
		wrong.add([]string{key}, `unexpected key %s: a file has the tables [policy."PATTERN"], [topic.NAME] and [end]`, key)
	}
	return wrong
}

func (m *Mesh) readTopic(topic string, value any) (wrong problems) {
	table, ok := value.(map[string]any)
	if !ok {
		wrong.add([]string{topicKey, topic}, "topic.%s is not a table; a topic has the form [topic.NAME]", topic)
	}
	m.Topics[topic] = []string{}
	for _, key := range sortedKeys(table) {
		at := []string{topicKey, topic, key}
		_, nested := table[key].(map[string]any)
		channels, isList := stringsOf(table[key])
		switch {
		case nested:
			wrong.add(at, `a name with a dot needs quotes, as in [topic."%s.%s"]`, topic, key)
		case typed.Name(key) != channelsKey:
			wrong.add(at, "unknown key %s: a topic has only channels, and its settings go under [%v]", key, toml.Key{PolicyKey, topic})
		case !isList:
			wrong.add(at, `channels must be a list of names, such as ["billing", "mail"]`)
		default:
			m.Topics[topic] = append(m.Topics[topic], channels...)
		}
	}
	return wrong
}

func stringsOf(value any) (all []string, ok bool) {
	list, ok := value.([]any)
	for _, one := range list {
		if s, is := one.(string); is {
			all = append(all, s)
		}
	}
	return all, ok && len(all) == len(list)
}

const maxExplained = 20

// Explain returns an error with a line FILE:LINE: TEXT for each problem, or nil if there is none.
func (m *Mesh) Explain(all []api.Problem) error {
	type found struct {
		line int
		text string
	}
	var shown []found
	for _, p := range all[:min(len(all), maxExplained)] {
		shown = append(shown, found{m.doc.Line(p.Key), p.Text})
	}
	slices.SortStableFunc(shown, func(a, b found) int { return a.line - b.line })
	var lines []error
	for _, p := range slices.Compact(shown) {
		lines = append(lines, located(m.name, p.line, p.text))
	}
	if more := len(all) - maxExplained; more > 0 {
		lines = append(lines, fmt.Errorf("and %d more", more))
	}
	return errors.Join(lines...)
}

// located returns an error of the form FILE:LINE: TEXT, on one line of limited length.
func located(name string, line int, text string) error {
	if line > 0 {
		name = fmt.Sprintf("%s:%d", name, line)
	}
	return fmt.Errorf("%s: %.1000s", name, safetext.OneLine(text))
}
