// Package tomlfile reads the TOML of a node's config file and of a mesh's file, finds the line of a key, and writes the file of a mesh.
package tomlfile

import (
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/BurntSushi/toml"

	"github.com/nsqmesh/nsqmesh/internal/typed"
)

// Document is a parsed file.
type Document struct {
	Keys map[string]any

	text string
	meta toml.MetaData
	root toml.Primitive
}

// Parse reads a text as package plaintext returns it. Its errors name the line.
func Parse(text string) (*Document, error) {
	if err := checkDepth(text); err != nil {
		return nil, err
	}
	d := &Document{text: text}
	var err error
	d.meta, err = toml.Decode(text, &d.root)
	if err != nil {
		return nil, err
	}
	return d, d.meta.PrimitiveDecode(d.root, &d.Keys)
}

const maxDepth = 32

// token matches the next string, comment or punctuation.
var token = regexp.MustCompile(`"""(?s:\\.|[^\\])*?"{3,5}|'''(?s:.)*?'{3,5}|"(?:\\.|[^"\\\n])*"|'[^'\n]*'|#.*|[][{}.,=\n]`)

// checkDepth refuses deep nesting, for which the parser takes quadratic time or overflows the stack.
func checkDepth(text string) error {
	brackets, dots := 0, 0
	for at := 0; ; {
		found := token.FindStringIndex(text[at:])
		if found == nil {
			return nil
		}
		switch text[at+found[0]] {
		case '[', '{':
			brackets++
		case ']', '}':
			brackets--
		case '.':
			dots++
		case ',', '=', '\n':
			dots = 0
		}
		at += found[1]
		if brackets+dots > maxDepth {
			return toml.ParseError{Message: fmt.Sprintf("more than %d levels of nesting", maxDepth), Position: toml.Position{Line: lineAt(text, at)}}
		}
	}
}

func lineAt(text string, offset int) int {
	return 1 + strings.Count(text[:min(max(offset, 0), len(text))], "\n")
}

// Line returns the line of a key, whose last part may be a string in a list. It returns 0 if the file has no such key.
func (d *Document) Line(key []string) int {
	value := d.root
	for _, part := range key {
		table := d.table(value)
		if table == nil {
			return d.lineOfString(d.position(value), part)
		}
		var found bool
		value, found = find(table, part)
		if !found {
			return 0
		}
	}
	if len(key) == 0 {
		return 0
	}
	return d.position(value).Line
}

// table returns the keys of a value, or nil if it is no table.
func (d *Document) table(value toml.Primitive) (keys map[string]toml.Primitive) {
	_ = d.meta.PrimitiveDecode(value, &keys)
	return keys
}

// find returns the value of a key in any of its spellings, such as max_depth for max-depth.
func find(table map[string]toml.Primitive, name string) (toml.Primitive, bool) {
	if value, found := table[name]; found {
		return value, true
	}
	for _, key := range sortedKeys(table) {
		if typed.Name(key) == name {
			return table[key], true
		}
	}
	return toml.Primitive{}, false
}

// refuser fails to decode anything, because the library reveals a position only in an error.
type refuser struct{}

// UnmarshalTOML always fails, because the TOML library reveals a value's position only in an error.
func (*refuser) UnmarshalTOML(any) error { return errors.ErrUnsupported }

// position returns where a value begins. The TOML library reveals that only in errors, so it provokes one. An implicit
// table, such as a in [a.b], has the position of its first key.
func (d *Document) position(value toml.Primitive) toml.Position {
	e, _ := errors.AsType[toml.ParseError](d.meta.PrimitiveDecode(value, &refuser{}))
	if table := d.table(value); e.Position.Line == 0 && len(table) > 0 {
		return d.position(table[sortedKeys(table)[0]])
	}
	return e.Position
}

// lineOfString returns the line of the string s in a TOML list by searching the text, or else the line of the list.
func (d *Document) lineOfString(list toml.Position, s string) int {
	start := min(max(list.Start, 0), len(d.text))
	for _, quote := range []string{`"`, `'`} {
		if i := strings.Index(d.text[start:], quote+s+quote); i >= 0 {
			return lineAt(d.text, start+i)
		}
	}
	return list.Line
}

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }
