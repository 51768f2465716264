package policy

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/internal/typed"
)

// Policy holds the values of a policy by the name of the setting.
type Policy map[string]string

// ErrInvalid means that a pattern, a setting or a value is not valid.
var ErrInvalid = errors.New("invalid policy")

// maxSize limits the encoded form, so that it fits into a node document.
const maxSize = 2048

// Check returns an error if a pattern or its policy is not valid.
func Check(pattern string, p Policy) error {
	if !ValidPattern(pattern) {
		return fmt.Errorf("%w: %q is neither a topic's name nor a pattern of it with *, nor TOPIC:CHANNEL with such parts", ErrInvalid, pattern)
	}
	if len(p) == 0 {
		return fmt.Errorf("%w: %s sets nothing", ErrInvalid, pattern)
	}
	for _, name := range slices.Sorted(maps.Keys(p)) {
		if err := checkNewSetting(pattern, name, p[name]); err != nil {
			return fmt.Errorf("%w: %s: %w", ErrInvalid, pattern, err)
		}
	}
	if excess, tooLong := p.excess(); tooLong {
		return fmt.Errorf("%w: %s is too long%s", ErrInvalid, pattern, excess)
	}
	return nil
}

// spareSize is the room that a schedule must leave for home and restoring. A policy that is full could otherwise
// neither move its topic nor be restored.
const spareSize = 160

// excess reports whether the policy is too long to be stored. If a schedule may be the cause, advice says so, as the end
// of a sentence.
func (p Policy) excess() (advice string, tooLong bool) {
	tooLong = len(p.Encode()) > maxSize
	table := p.crontab()
	if table == nil {
		return "", tooLong
	}
	counted := maps.Clone(p)
	delete(counted, HomeSetting)
	delete(counted, Restoring)
	counted[ScheduleSetting] = table.Longest() // so that no switch is refused
	over := len(counted.Encode()) + spareSize - maxSize
	if over <= 0 {
		return "", tooLong
	}
	return fmt.Sprintf(" by %s: spread the entries of its schedule over several topics, or shorten their bodies", typed.Plural(int64(over), "byte")), true
}

// Normal returns the policy in its canonical spelling: Message_TTL=7d becomes message-ttl=168h. A setting that is
// invalid, a slip, or given in two spellings, stays as it is for Check to refuse.
func (p Policy) Normal() Policy {
	normal := Policy{}
	for _, name := range slices.Sorted(maps.Keys(p)) {
		text, usual := p[name], typed.Name(name)
		_, alreadyAdded := normal[usual]
		_, alsoSpeltRight := p[usual]
		if s, err := findSetting(usual); err == nil && (name == usual || (!alreadyAdded && !alsoSpeltRight)) {
			name = usual
			if value, err := s.set(&Limits{}, text); err == nil && s.checkSlip(text) == nil {
				text = value
			}
		}
		normal[name] = text
	}
	return normal
}

// Encode returns the form that nodes exchange, the same for equal policies.
func (p Policy) Encode() string {
	b, _ := json.Marshal(p) // a map of strings cannot fail
	return string(b)
}

// Decode is the reverse of Encode. It keeps unknown settings, which a later release may have written.
func Decode(text string) (Policy, error) {
	var p Policy
	if err := json.Unmarshal([]byte(text), &p); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	return p, nil
}

// String lists the settings as name=value.
func (p Policy) String() string {
	var all []string
	for _, name := range slices.Sorted(maps.Keys(p)) {
		all = append(all, name+"="+p[name])
	}
	return strings.Join(all, " ")
}
