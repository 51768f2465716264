package audit

import "io"

// MaxStringRun is how many strings of a list or map a Cutter passes on. It exceeds the names and
// values of any struct, and of a policy with all settings.
const MaxStringRun = 200

// MaxString is how many characters of a string a Cutter passes on.
const MaxString = 8 << 10

// Cutter passes lines of JSON on, without the ends of long strings and of long lists of strings.
// Releases up to 0.11.0 wrote audit entries of up to 100 MB, which a small node cannot decode whole.
type Cutter struct {
	In io.Reader

	// HasCut is set once anything was left out.
	HasCut bool

	// line begins again after each newline, so that a damaged line spoils no other.
	line cutterState
}

// cutterState is the position of a Cutter within a line.
type cutterState struct {
	inString bool

	// characters counts those of the present string. An escape counts as one, and is never split.
	characters int

	// escaped is set after a backslash, and hexDigits counts the digits that a \u still lacks.
	escaped   bool
	hexDigits int

	// run counts the strings since the last bracket or brace.
	run int

	// skipsList is set from the first element that is left out until the end of its list.
	skipsList bool
}

// Read implements io.Reader.
func (c *Cutter) Read(p []byte) (kept int, err error) {
	for kept == 0 && err == nil && len(p) > 0 {
		var n int
		n, err = c.In.Read(p)
		for _, b := range p[:n] {
			if c.line.keeps(b) {
				p[kept] = b
				kept++
			}
		}
		c.HasCut = c.HasCut || kept < n
	}
	return kept, err
}

// keeps advances by one byte, and reports whether that is passed on.
func (s *cutterState) keeps(b byte) bool {
	switch {
	case b == '\n':
		*s = cutterState{}
	case s.inString:
		return s.keepsInString(b) && !s.skipsList
	case b == '"':
		s.inString, s.characters = true, 0
		s.run++
	case b == ',':
		s.skipsList = s.run >= MaxStringRun
	case b == '[', b == ']', b == '{', b == '}':
		s.run, s.skipsList = 0, false
	}
	return !s.skipsList
}

func (s *cutterState) keepsInString(b byte) bool {
	switch {
	case s.escaped:
		if s.escaped = false; b == 'u' {
			s.hexDigits = 4
		}
	case s.hexDigits > 0:
		s.hexDigits--
	case b == '"':
		s.inString = false
		return true
	default:
		s.escaped = b == '\\'
		s.characters++
	}
	return s.characters <= MaxString
}
