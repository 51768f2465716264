package main

// Steps that look at the logs of the fake servers.

import (
	"strconv"
	"strings"
)

// next TEXT: the next entry. seen TEXT: some entry. never TEXT: none for [for=]
// milliseconds. next-json / seen-json PREFIX JSON compare the rest as JSON.
func (r *runner) expectFake(f *fake, e expect) *failure {
	bad := func(err error) *failure { return r.fail(e.line, err.Error()) }
	opts, rest, err := options(e.rest)
	if err != nil {
		return bad(err)
	}
	limit, err := r.limit(opts)
	if err != nil {
		return bad(err)
	}
	pre := f.name + "< " + optionText(e.rest)
	kind, arg, _ := strings.Cut(rest, " ")
	history := func() []string {
		h := f.entries()
		if len(h) > 40 {
			h = append([]string{"..."}, h[len(h)-40:]...)
		}
		if len(h) == 0 {
			h = []string{"(nothing)"}
		}
		return append([]string{"log of " + f.name + ":"}, h...)
	}
	var saved map[string]string
	var matches func(string) bool
	if strings.HasSuffix(kind, "-json") {
		i := strings.IndexByte(arg, '{')
		if i < 0 {
			return r.fail(e.line, "no JSON here")
		}
		exp, err := parseJSON([]byte(arg[i:]))
		if err != nil {
			return bad(err)
		}
		prefix, err := r.text(arg[:i])
		if err != nil {
			return bad(err)
		}
		matches = func(s string) bool {
			if !strings.HasPrefix(s, prefix) {
				return false
			}
			act, err := parseJSON([]byte(s[len(prefix):]))
			if err != nil {
				return false
			}
			m := &jmatcher{extra: true, vars: r.lookup}
			if m.diff(exp, act, "") != nil {
				return false
			}
			saved = m.saved
			return true
		}
	} else if kind != "?" {
		t, err := parseTemplate(arg)
		if err != nil {
			return bad(err)
		}
		if !t.hasMask() { // find unknown variables early
			if _, err := t.expand(r.lookup); err != nil {
				return bad(err)
			}
		}
		matches = func(s string) bool {
			ok, sv, err := t.match([]byte(s), r.lookup)
			if ok && err == nil {
				saved = sv
			}
			return ok && err == nil
		}
	}
	switch kind {
	case "next", "next-json", "?":
		i, en, ok := f.find(f.cursor, limit, func(string) bool { return true })
		if !ok {
			return r.fail(e.line, append([]string{"nothing came"}, history()...)...)
		}
		f.cursor = i + 1
		r.trace("%s< %s", f.name, en.text)
		if kind == "?" || !matches(en.text) {
			if r.record {
				text := quote([]byte(en.text))
				for _, k := range sortedKeys(f.vars) {
					text = strings.ReplaceAll(text, f.vars[k], "${"+f.name+"."+k+"}")
				}
				r.learn(e, pre+"next "+text)
				return nil
			}
			if kind == "?" {
				return r.fail(e.line, "not recorded yet")
			}
			return r.fail(e.line, append([]string{"expected " + arg, "got      " + en.text}, history()...)...)
		}
		r.keepVars(saved)
		if msg := r.timing(opts, en.at); msg != "" {
			return r.fail(e.line, msg)
		}
	case "seen", "seen-json":
		_, en, ok := f.find(0, limit, matches)
		if !ok {
			return r.fail(e.line, append([]string{"not seen"}, history()...)...)
		}
		r.trace("%s< %s", f.name, en.text)
		r.keepVars(saved)
		if msg := r.timing(opts, en.at); msg != "" {
			return r.fail(e.line, msg)
		}
	case "never":
		d := 500.0
		if v := opts["for"]; v != "" {
			if d, err = strconv.ParseFloat(v, 64); err != nil {
				return bad(err)
			}
		}
		if _, en, ok := f.find(0, r.ms(d), matches); ok {
			return r.fail(e.line, append([]string{"seen: " + en.text}, history()...)...)
		}
	default:
		return r.fail(e.line, "cannot read this expectation")
	}
	return nil
}
