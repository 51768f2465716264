package policy

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/internal/typed"
)

// A slip is a text that its setter reads, but as another value than it seems to be: 10s...5m is 10s..30s. Check refuses
// it in a new policy. The setters do not, because earlier releases have stored some as they were typed.

var (
	errThreePoints  = fmt.Errorf("%w: a range has two points, as in %s", typed.ErrAmbiguous, recommendedDelay)
	errEndlessDelay = errors.New("would mean no delay: write a duration, or end the retries with " + maxAttempts)
	errFutureStart  = errors.New("must be start, end, or a duration without +, such as 2h")
)

// checkSlip returns an error if a value of the setting is a slip. The error continues a sentence that begins with the value.
func (s *Setting) checkSlip(text string) error {
	word := typed.Name(text)
	switch {
	case !strings.Contains(s.Form, "duration"):
		return nil
	case s.Name == retryDelay && strings.Contains(text, "..."):
		return errThreePoints
	case s.Name == retryDelay && (word == "never" || slices.Contains(endlessWords, word)):
		return errEndlessDelay
	case s.Name == newChannelFrom && strings.HasPrefix(text, "+"):
		return errFutureStart
	}
	for part := range strings.SplitSeq(text, "..") {
		if err := typed.CheckDuration(part); err != nil {
			return err
		}
	}
	return nil
}

// checkNewSetting is checkSetting for a value that is not stored yet.
func checkNewSetting(pattern, name, text string) error {
	if err := checkSetting(pattern, name, text); err != nil {
		return err
	}
	s, _ := findSetting(name) // checkSetting has found it
	if err := s.checkSlip(text); err != nil {
		return fmt.Errorf("%s: %q %w", name, text, err)
	}
	normal, _ := s.set(&Limits{}, text) // checkSetting has accepted it
	return checkReserved(pattern, name, normal)
}

// WithoutSlips returns a stored policy with the same meaning, in a spelling that Check accepts.
func WithoutSlips(p Policy) Policy {
	p = maps.Clone(p)
	for _, s := range settings {
		if d, err := typed.Duration(p[s.Name]); err == nil && s.checkSlip(p[s.Name]) != nil {
			p[s.Name] = typed.FormatDuration(d)
		}
	}
	return p
}
