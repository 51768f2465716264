package main

// Structural comparison of JSON. The expected document is ordinary JSON whose
// strings may hold variables and masks; a string that is nothing but one mask
// may stand for a value of any type.

import (
	"encoding/json"
	"fmt"
	"io"
	"math"
	"sort"
	"strconv"
	"strings"
	"time"
)

// jnode is a JSON value that keeps the order of object keys.
type jnode struct {
	kind byte     // o object, a array, s string, n number, b bool, z null
	text string   // string value, number text, "true" or "false"
	keys []string // objects
	kids []*jnode // objects and arrays
}

func parseJSON(data []byte) (*jnode, error) {
	d := json.NewDecoder(strings.NewReader(string(data)))
	d.UseNumber()
	n, err := readJSON(d)
	if err != nil {
		return nil, err
	}
	if _, err := d.Token(); err != io.EOF {
		return nil, fmt.Errorf("text after the JSON value")
	}
	return n, nil
}

func readJSON(d *json.Decoder) (*jnode, error) {
	t, err := d.Token()
	if err != nil {
		return nil, err
	}
	switch v := t.(type) {
	case json.Delim:
		n := &jnode{kind: 'a'}
		if v == '{' {
			n.kind = 'o'
		}
		for d.More() {
			if n.kind == 'o' {
				k, err := d.Token()
				if err != nil {
					return nil, err
				}
				n.keys = append(n.keys, k.(string))
			}
			kid, err := readJSON(d)
			if err != nil {
				return nil, err
			}
			n.kids = append(n.kids, kid)
		}
		_, err := d.Token()
		return n, err
	case string:
		return &jnode{kind: 's', text: v}, nil
	case json.Number:
		return &jnode{kind: 'n', text: v.String()}, nil
	case bool:
		return &jnode{kind: 'b', text: strconv.FormatBool(v)}, nil
	}
	return &jnode{kind: 'z', text: "null"}, nil
}

func (n *jnode) get(key string) *jnode {
	for i, k := range n.keys {
		if k == key {
			return n.kids[i]
		}
	}
	return nil
}

// at follows a path like topics.0.channels.0.depth.
func (n *jnode) at(path string) *jnode {
	for _, p := range strings.Split(path, ".") {
		if n == nil {
			return nil
		}
		if i, err := strconv.Atoi(p); err == nil && n.kind == 'a' {
			if i < 0 || i >= len(n.kids) {
				return nil
			}
			n = n.kids[i]
		} else {
			n = n.get(p)
		}
	}
	return n
}

func (n *jnode) compact() string {
	var s strings.Builder
	n.write(&s, "", "")
	return s.String()
}

// pretty breaks a document over lines only where it is long.
func (n *jnode) pretty() string {
	var s strings.Builder
	n.write(&s, "", "  ")
	return s.String()
}

func jsonString(s string) string {
	var b strings.Builder
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	_ = e.Encode(s)
	return strings.TrimSuffix(b.String(), "\n")
}

func (n *jnode) write(s *strings.Builder, indent, step string) {
	open, end := "[", "]"
	switch n.kind {
	case 'o':
		open, end = "{", "}"
	case 'a':
	case 's':
		s.WriteString(jsonString(n.text))
		return
	default:
		s.WriteString(n.text)
		return
	}
	long := step != "" && len(n.kids) > 0 && len(n.compact()) > 96
	s.WriteString(open)
	for i, kid := range n.kids {
		if i > 0 {
			s.WriteString(",")
		}
		if long {
			s.WriteString("\n" + indent + step)
		} else if i > 0 && step != "" {
			s.WriteString(" ")
		}
		if n.kind == 'o' {
			s.WriteString(jsonString(n.keys[i]) + ":")
			if step != "" {
				s.WriteString(" ")
			}
		}
		if long {
			kid.write(s, indent+step, step)
		} else {
			kid.write(s, indent, step)
		}
	}
	if long {
		s.WriteString("\n" + indent)
	}
	s.WriteString(end)
}

// jmatcher holds the options of one comparison.
type jmatcher struct {
	extra     bool // the answer may have object fields that are not expected
	unordered bool // arrays compare as multisets
	vars      lookup
	saved     map[string]string
}

// diff lists the differences, one per line; none means a match.
func (m *jmatcher) diff(exp, act *jnode, path string) []string {
	where := path
	if where == "" {
		where = "(top)"
	}
	differ := func(note string) []string {
		a := "(absent)"
		if act != nil {
			a = act.compact()
		}
		return []string{fmt.Sprintf("%s: expected %s%s, got %s", where, exp.compact(), note, a)}
	}
	if exp.kind == 's' {
		ok, err := m.leaf(exp.text, act)
		if err != nil {
			return differ(" (" + err.Error() + ")")
		}
		if !ok {
			return differ("")
		}
		return nil
	}
	if act == nil || exp.kind != act.kind {
		return differ("")
	}
	switch exp.kind {
	case 'o':
		var out []string
		for i, k := range exp.keys {
			out = append(out, m.diff(exp.kids[i], act.get(k), join(path, k))...)
		}
		if !m.extra {
			for i, k := range act.keys {
				if exp.get(k) == nil {
					out = append(out, fmt.Sprintf("%s: not expected, got %s", join(path, k), act.kids[i].compact()))
				}
			}
		}
		return out
	case 'a':
		if len(exp.kids) != len(act.kids) {
			return []string{fmt.Sprintf("%s: expected %d elements %s, got %d %s", where, len(exp.kids), exp.compact(), len(act.kids), act.compact())}
		}
		if m.unordered {
			if !m.pair(exp.kids, act.kids) {
				// Show the nearest ordered comparison.
				for i := range exp.kids {
					if d := m.diff(exp.kids[i], act.kids[i], join(path, strconv.Itoa(i))); d != nil {
						return append(d, where+": no order of the elements matches")
					}
				}
			}
			return nil
		}
		var out []string
		for i := range exp.kids {
			out = append(out, m.diff(exp.kids[i], act.kids[i], join(path, strconv.Itoa(i)))...)
		}
		return out
	case 'n':
		a, err1 := strconv.ParseFloat(exp.text, 64)
		b, err2 := strconv.ParseFloat(act.text, 64)
		if exp.text == act.text || (err1 == nil && err2 == nil && a == b) {
			return nil
		}
		return differ("")
	default:
		if exp.text != act.text {
			return differ("")
		}
		return nil
	}
}

func join(path, k string) string {
	if path == "" {
		return k
	}
	return path + "." + k
}

// pair finds an assignment of actual to expected elements.
func (m *jmatcher) pair(exp, act []*jnode) bool {
	used := make([]bool, len(act))
	var try func(i int) bool
	try = func(i int) bool {
		if i == len(exp) {
			return true
		}
		for j := range act {
			if !used[j] && m.diff(exp[i], act[j], "") == nil {
				used[j] = true
				if try(i + 1) {
					return true
				}
				used[j] = false
			}
		}
		return false
	}
	return try(0)
}

// leaf compares an expected string, which may be a mask, with any value.
func (m *jmatcher) leaf(exp string, act *jnode) (bool, error) {
	t, err := parseTemplate(jsonTemplate(exp))
	if err != nil {
		return false, err
	}
	if len(t) == 1 && t[0].kind == maskNode {
		ok, known := jsonMask(t[0].text, act)
		if known {
			if ok && t[0].save != "" && act != nil {
				m.save(t[0].save, act.text)
			}
			return ok, nil
		}
	}
	if act == nil {
		return false, nil
	}
	special := false // only strings with a variable or mask may stand for non-strings
	for _, n := range t {
		if n.kind == varNode || n.kind == maskNode {
			special = true
		}
	}
	if act.kind != 's' && !(special && (act.kind == 'n' || act.kind == 'b')) {
		return false, nil
	}
	ok, saved, err := t.match([]byte(act.text), m.vars)
	if ok {
		for k, v := range saved {
			m.save(k, v)
		}
	}
	return ok, err
}

func (m *jmatcher) save(k, v string) {
	if m.saved == nil {
		m.saved = map[string]string{}
	}
	m.saved[k] = v
}

// jsonTemplate guards the characters that JSON strings may hold literally but
// that mean something in a template (backslashes are already decoded).
func jsonTemplate(s string) string {
	s = strings.ReplaceAll(s, `\`, `\\`)
	s = strings.ReplaceAll(s, "<<", `\<<`)
	s = strings.ReplaceAll(s, ">>", `\>>`)
	return s
}

// jsonMask checks the masks that know JSON types.
func jsonMask(name string, act *jnode) (ok, known bool) {
	kind := byte(0)
	if act != nil {
		kind = act.kind
	}
	number := math.NaN()
	if kind == 'n' {
		number, _ = strconv.ParseFloat(act.text, 64)
	}
	integer := kind == 'n' && !strings.ContainsAny(act.text, ".eE")
	f := strings.Fields(name)
	if len(f) == 0 {
		return false, false
	}
	switch f[0] {
	case "absent":
		return act == nil, true
	case "any":
		return act != nil, true
	case "int":
		if len(f) == 2 { // {{int 3..5}}, either end may be left out
			lo, hi, ok := strings.Cut(f[1], "..")
			if !ok {
				return false, false
			}
			l, err1 := strconv.ParseFloat(lo, 64)
			h, err2 := strconv.ParseFloat(hi, 64)
			return integer && (err1 != nil || number >= l) && (err2 != nil || number <= h), true
		}
		return integer, true
	case "num":
		return kind == 'n', true
	case "str":
		return kind == 's', true
	case "nonempty":
		return kind == 's' && act.text != "", true
	case "bool":
		return kind == 'b', true
	case "object":
		return kind == 'o', true
	case "array":
		return kind == 'a', true
	case "none": // null, an empty list, or not there
		return kind == 0 || kind == 'z' || (kind == 'a' && len(act.kids) == 0), true
	case "unixtime": // seconds, near now
		return integer && math.Abs(number-float64(time.Now().Unix())) < 300, true
	case "nanotime":
		return integer && math.Abs(number-float64(time.Now().UnixNano())) < 300e9, true
	case "hex16", "word", "hostport", "duration", "rfc3339", "some":
		return false, false // text masks
	}
	return false, false
}

// mask replaces, in a freshly recorded document, the values that differ from
// run to run.
func (n *jnode) mask(path string, reverse func(string) (string, bool)) {
	for i, kid := range n.kids {
		p := path
		if n.kind == 'o' {
			p = join(path, n.keys[i])
		}
		kid.mask(p, reverse)
	}
	if n.kind == 'o' || n.kind == 'a' {
		return
	}
	last := path[strings.LastIndexByte(path, '.')+1:]
	set := func(m string) { n.kind, n.text = 's', "{{"+m+"}}" }
	switch {
	case n.kind == 'n' && (last == "start_time" || last == "connect_ts"):
		set("unixtime")
	case n.kind == 'n' && (last == "last_update"):
		set("nanotime")
	case n.kind == 'n' && strings.HasPrefix(path, "memory."):
		set("int")
	case last == "version" && n.text != "V2" && n.kind == 's':
		set("nonempty")
	case n.kind == 's' || n.kind == 'n':
		if v, ok := reverse(n.text); ok {
			n.kind, n.text = 's', v
		} else if last == "remote_address" || last == "id" {
			set("hostport")
		}
	}
}

// adopt builds the new expected document from an answer: values that the old
// document masked (and that still fit) keep their mask, and fields that the
// old document left out stay out if extra fields are allowed.
func (m *jmatcher) adopt(old, act *jnode) *jnode {
	if old == nil {
		return act
	}
	if m.diff(old, act, "") == nil {
		return old
	}
	if act == nil {
		return &jnode{kind: 's', text: "{{absent}}"}
	}
	if old.kind != act.kind {
		return act
	}
	out := &jnode{kind: act.kind, text: act.text}
	switch act.kind {
	case 'o':
		if m.extra && len(old.keys) > 0 {
			for i, k := range old.keys {
				out.keys = append(out.keys, k)
				out.kids = append(out.kids, m.adopt(old.kids[i], act.get(k)))
			}
			return out
		}
		for i, k := range act.keys {
			out.keys = append(out.keys, k)
			out.kids = append(out.kids, m.adopt(old.get(k), act.kids[i]))
		}
	case 'a':
		for i, kid := range act.kids {
			var o *jnode
			if i < len(old.kids) {
				o = old.kids[i]
			}
			out.kids = append(out.kids, m.adopt(o, kid))
		}
	}
	return out
}

func sortedKeys[V any](m map[string]V) []string {
	var out []string
	for k := range m {
		out = append(out, k)
	}
	sort.Strings(out)
	return out
}
