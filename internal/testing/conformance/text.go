package main

// Templates: the little notation in which case files write bytes.
//
//	\n \r \t \s \\ \xNN      single bytes (\s is a space)
//	\i{N}                    N as a 4-byte big-endian signed integer
//	<<...>>                  the inner bytes, preceded by their 4-byte size
//	\rep{N,...}              the inner bytes N times; \# inside is the round, from 1
//	${name}                  the value of a variable
//	{{mask}}                 (expected text only) something that varies
//	{{name=mask}}            the same, and the text found is kept in a variable
//	\< \> \{ \} \$           the character itself
//
// Everything else stands for itself.

import (
	"encoding/binary"
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

type nodeKind int

const (
	litNode nodeKind = iota
	varNode
	intNode
	sizedNode
	repNode
	indexNode
	maskNode
)

type node struct {
	kind nodeKind
	text string // literal bytes, variable name, mask name, or number text
	save string // maskNode: variable that receives the match
	n    int    // repNode: rounds
	kids template
}

type template []node

// textMasks are the masks usable in text; the JSON matcher knows a few more.
var textMasks = map[string]string{
	"any":      `(?s:.*?)`,
	"some":     `(?s:.+?)`,
	"int":      `-?[0-9]+`,
	"num":      `-?[0-9]+(?:\.[0-9]+)?`,
	"hex16":    `[0-9a-f]{16}`,
	"word":     `\S+`,
	"spaces":   ` *`,
	"hostport": `\S+:[0-9]+`,
	"duration": `(?:[0-9]+h)?(?:[0-9]+m)?(?:[0-9]+(?:\.[0-9]+)?(?:s|ms|us|\x{c2}\x{b5}s|ns))`,
	"rfc3339":  `[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9:.]+(?:Z|[+-][0-9:]+)`,
}

func parseTemplate(s string) (template, error) {
	p := &tparser{s: s}
	t, err := p.parse("")
	if err != nil {
		return nil, fmt.Errorf("%w at column %d of %q", err, p.i+1, s)
	}
	return t, nil
}

type tparser struct {
	s string
	i int
}

func (p *tparser) parse(end string) (template, error) {
	var out template
	var lit strings.Builder
	flush := func() {
		if lit.Len() > 0 {
			out = append(out, node{kind: litNode, text: lit.String()})
			lit.Reset()
		}
	}
	for p.i < len(p.s) {
		rest := p.s[p.i:]
		if end != "" && strings.HasPrefix(rest, end) {
			p.i += len(end)
			flush()
			return out, nil
		}
		switch {
		case strings.HasPrefix(rest, "${"):
			j := strings.IndexByte(rest, '}')
			if j < 0 {
				return nil, fmt.Errorf("unclosed ${")
			}
			flush()
			out = append(out, node{kind: varNode, text: rest[2:j]})
			p.i += j + 1
		case strings.HasPrefix(rest, "{{"):
			j := strings.Index(rest, "}}")
			if j < 0 {
				return nil, fmt.Errorf("unclosed {{")
			}
			// A mask of the form re:... may itself contain braces.
			for strings.HasPrefix(rest[j+2:], "}") {
				j++
			}
			flush()
			n := node{kind: maskNode, text: rest[2:j]}
			if m := saveMask.FindStringSubmatch(n.text); m != nil {
				n.save, n.text = m[1], m[2]
			}
			out = append(out, n)
			p.i += j + 2
		case strings.HasPrefix(rest, "<<"):
			flush()
			p.i += 2
			kids, err := p.parse(">>")
			if err != nil {
				return nil, err
			}
			out = append(out, node{kind: sizedNode, kids: kids})
		case rest[0] == '\\':
			if len(rest) < 2 {
				return nil, fmt.Errorf("lone backslash")
			}
			switch {
			case strings.HasPrefix(rest, `\rep{`):
				j := strings.IndexByte(rest, ',')
				if j < 0 {
					return nil, fmt.Errorf(`\rep{ needs a count and a comma`)
				}
				n, err := strconv.Atoi(rest[5:j])
				if err != nil {
					return nil, fmt.Errorf(`bad count in \rep{`)
				}
				flush()
				p.i += j + 1
				kids, err := p.parse("}")
				if err != nil {
					return nil, err
				}
				out = append(out, node{kind: repNode, n: n, kids: kids})
			case strings.HasPrefix(rest, `\i{`):
				j := strings.IndexByte(rest, '}')
				if j < 0 {
					return nil, fmt.Errorf(`unclosed \i{`)
				}
				flush()
				out = append(out, node{kind: intNode, text: rest[3:j]})
				p.i += j + 1
			case rest[1] == '#':
				flush()
				out = append(out, node{kind: indexNode})
				p.i += 2
			case rest[1] == 'x':
				if len(rest) < 4 {
					return nil, fmt.Errorf(`short \x`)
				}
				v, err := strconv.ParseUint(rest[2:4], 16, 8)
				if err != nil {
					return nil, fmt.Errorf(`bad \x`)
				}
				lit.WriteByte(byte(v))
				p.i += 4
			default:
				c, ok := map[byte]byte{'n': '\n', 'r': '\r', 't': '\t', 's': ' ', '\\': '\\', '<': '<', '>': '>', '{': '{', '}': '}', '$': '$', '|': '|'}[rest[1]]
				if !ok {
					return nil, fmt.Errorf(`unknown escape \%c`, rest[1])
				}
				lit.WriteByte(c)
				p.i += 2
			}
		default:
			lit.WriteByte(rest[0])
			p.i++
		}
	}
	if end != "" {
		return nil, fmt.Errorf("missing %s", end)
	}
	flush()
	return out, nil
}

var saveMask = regexp.MustCompile(`^([A-Za-z][A-Za-z0-9_.]*)=(.*)$`)

// lookup finds variables; ok is false for unknown names.
type lookup func(name string) (value string, ok bool)

// expand turns a template without masks into bytes.
func (t template) expand(vars lookup) ([]byte, error) { return t.render(vars, 0) }

func (t template) render(vars lookup, round int) ([]byte, error) {
	var out []byte
	for _, n := range t {
		switch n.kind {
		case litNode:
			out = append(out, n.text...)
		case varNode:
			v, ok := vars(n.text)
			if !ok {
				return nil, fmt.Errorf("unknown variable ${%s}", n.text)
			}
			out = append(out, v...)
		case indexNode:
			out = append(out, strconv.Itoa(round)...)
		case intNode:
			s := n.text
			if m := strings.TrimPrefix(s, "$"); m != s {
				v, ok := vars(m)
				if !ok {
					return nil, fmt.Errorf("unknown variable %s", s)
				}
				s = v
			}
			v, err := strconv.ParseInt(s, 10, 64)
			if err != nil {
				return nil, fmt.Errorf(`bad number in \i{%s}`, n.text)
			}
			out = binary.BigEndian.AppendUint32(out, uint32(v))
		case sizedNode:
			b, err := n.kids.render(vars, round)
			if err != nil {
				return nil, err
			}
			out = binary.BigEndian.AppendUint32(out, uint32(len(b)))
			out = append(out, b...)
		case repNode:
			for i := 1; i <= n.n; i++ {
				b, err := n.kids.render(vars, i)
				if err != nil {
					return nil, err
				}
				out = append(out, b...)
			}
		case maskNode:
			return nil, fmt.Errorf("mask {{%s}} cannot be sent", n.text)
		}
	}
	return out, nil
}

func (t template) hasMask() bool {
	for _, n := range t {
		if n.kind == maskNode || n.kids.hasMask() {
			return true
		}
	}
	return false
}

// match compares bytes with the template; values of {{name=mask}} parts come
// back in saved.
func (t template) match(data []byte, vars lookup) (ok bool, saved map[string]string, err error) {
	if !t.hasMask() {
		want, err := t.expand(vars)
		return err == nil && string(want) == string(data), nil, err
	}
	var re strings.Builder
	var names []string
	re.WriteString(`\A`)
	for _, n := range t {
		if n.kind != maskNode {
			b, err := template{n}.expand(vars)
			if err != nil {
				return false, nil, err
			}
			re.WriteString(regexp.QuoteMeta(latin1(b)))
			continue
		}
		expr, ok := textMasks[n.text]
		if e := strings.TrimPrefix(n.text, "re:"); e != n.text {
			expr, ok = `(?:`+e+`)`, true
		}
		if !ok {
			return false, nil, fmt.Errorf("unknown mask {{%s}}", n.text)
		}
		if n.save != "" {
			re.WriteString(`(?P<m` + strconv.Itoa(len(names)) + `>` + expr + `)`)
			names = append(names, n.save)
		} else {
			re.WriteString(expr)
		}
	}
	re.WriteString(`\z`)
	r, err := regexp.Compile(re.String())
	if err != nil {
		return false, nil, err
	}
	m := r.FindStringSubmatch(latin1(data))
	if m == nil {
		return false, nil, nil
	}
	saved = map[string]string{}
	for i, name := range names {
		saved[name] = fromLatin1(m[r.SubexpIndex("m"+strconv.Itoa(i))])
	}
	return true, saved, nil
}

// latin1 maps every byte to the rune of the same number, so that arbitrary
// bytes can go through package regexp.
func latin1(b []byte) string {
	r := make([]rune, len(b))
	for i, c := range b {
		r[i] = rune(c)
	}
	return string(r)
}

func fromLatin1(s string) string {
	var b []byte
	for _, r := range s {
		b = append(b, byte(r))
	}
	return string(b)
}

// quote writes bytes in template notation.
func quote(b []byte) string {
	var s strings.Builder
	for i, c := range b {
		next := byte(0)
		if i+1 < len(b) {
			next = b[i+1]
		}
		switch {
		case c == '\n':
			s.WriteString(`\n`)
		case c == '\r':
			s.WriteString(`\r`)
		case c == '\t':
			s.WriteString(`\t`)
		case c == '\\':
			s.WriteString(`\\`)
		case c == ' ' && (i == 0 || i == len(b)-1):
			s.WriteString(`\s`)
		case c == '$' && next == '{', c == '{' && next == '{', c == '<' && next == '<', c == '>' && next == '>':
			s.WriteByte('\\')
			s.WriteByte(c)
		case c < 0x20 || c > 0x7e:
			fmt.Fprintf(&s, `\x%02x`, c)
		default:
			s.WriteByte(c)
		}
	}
	return s.String()
}

// shorten keeps quoted text readable in reports.
func shorten(b []byte) string {
	const max = 400
	if len(b) > max {
		return quote(b[:max]) + fmt.Sprintf("... (%d bytes)", len(b))
	}
	return quote(b)
}
