package main

import (
	"bytes"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"testing"
)

func vars(m map[string]string) lookup {
	return func(n string) (string, bool) { v, ok := m[n]; return v, ok }
}

func TestTemplates(t *testing.T) {
	for _, c := range []struct{ in, want string }{
		{`PUB t\n<<hi>>`, "PUB t\n\x00\x00\x00\x02hi"},
		{`<<\i{2}<<a>><<bc>>>>`, "\x00\x00\x00\x0f\x00\x00\x00\x02\x00\x00\x00\x01a\x00\x00\x00\x02bc"},
		{`\i{-1}\s\x7f\\`, "\xff\xff\xff\xff \x7f\\"},
		{`\rep{3,m\# }`, "m1 m2 m3 "},
		{`${a}-\${a}`, "1-${a}"},
		{`{"a":{"b":[1]}}`, `{"a":{"b":[1]}}`},
	} {
		tm, err := parseTemplate(c.in)
		if err != nil {
			t.Errorf("%s: %v", c.in, err)
			continue
		}
		got, err := tm.expand(vars(map[string]string{"a": "1"}))
		if err != nil || string(got) != c.want {
			t.Errorf("%s: got %q, %v", c.in, got, err)
		}
	}
	for _, bad := range []string{`<<x`, `\q`, `\xg0`, `${a`, `\rep{x,y}`} {
		if _, err := parseTemplate(bad); err == nil {
			t.Errorf("%s: no error", bad)
		}
	}
}

func TestQuoteReadsBack(t *testing.T) {
	var all []byte
	for i := 0; i < 256; i++ {
		all = append(all, byte(i))
	}
	for _, b := range [][]byte{all, []byte(" x "), []byte("${a} {{b}} <<c>> \\ | {}"), []byte("<<<>>>")} {
		tm, err := parseTemplate(quote(b))
		if err != nil {
			t.Fatalf("%q: %v", quote(b), err)
		}
		if got, err := tm.expand(vars(nil)); err != nil || !bytes.Equal(got, b) {
			t.Errorf("%q: got %q, %v", b, got, err)
		}
	}
}

func TestMasks(t *testing.T) {
	tm, err := parseTemplate(`E_FIN FIN {{id=hex16}} failed {{re:a|b{2}}} ${x}\xff`)
	if err != nil {
		t.Fatal(err)
	}
	v := vars(map[string]string{"x": "(.)"})
	ok, saved, err := tm.match([]byte("E_FIN FIN 0123456789abcdef failed bb (.)\xff"), v)
	if err != nil || !ok || saved["id"] != "0123456789abcdef" {
		t.Errorf("%v %v %v", ok, saved, err)
	}
	if ok, _, _ := tm.match([]byte("E_FIN FIN 0123456789abcdef failed c (.)\xff"), v); ok {
		t.Error("matched what it should not")
	}
}

func TestJSON(t *testing.T) {
	act := `{"a":1,"b":[{"n":"x"},{"n":"y"}],"c":null,"d":"127.0.0.1:80","e":1.0}`
	for _, c := range []struct {
		exp       string
		unordered bool
		diffs     int
	}{
		{`{"a":1}`, false, 0},
		{`{"a":2,"c":0}`, false, 2},
		{`{"a":"{{int}}","c":"{{none}}","z":"{{absent}}"}`, false, 0},
		{`{"a":"{{int 2..}}"}`, false, 1},
		{`{"a":"1"}`, false, 1},
		{`{"a":"${one}"}`, false, 0},
		{`{"b":[{"n":"y"},{"n":"x"}]}`, false, 2},
		{`{"b":[{"n":"y"},{"n":"x"}]}`, true, 0},
		{`{"b":[{"n":"y"},{"n":"y"}]}`, true, 2},
		{`{"d":"{{hostport}}","e":1}`, false, 0},
		{`{"b":[]}`, false, 1},
	} {
		e, err := parseJSON([]byte(c.exp))
		if err != nil {
			t.Fatal(err)
		}
		a, err := parseJSON([]byte(act))
		if err != nil {
			t.Fatal(err)
		}
		m := &jmatcher{extra: true, unordered: c.unordered, vars: vars(map[string]string{"one": "1"})}
		if d := m.diff(e, a, ""); len(d) != c.diffs {
			t.Errorf("%s: %d differences %v", c.exp, len(d), d)
		}
	}
	e, _ := parseJSON([]byte(`{"a":1}`))
	a, _ := parseJSON([]byte(act))
	if d := (&jmatcher{vars: vars(nil)}).diff(e, a, ""); len(d) != 4 {
		t.Errorf("strict: %v", d)
	}
}

func TestDifferencesNameCasesAndTargets(t *testing.T) {
	files, err := loadCases([]string{"cases"})
	if err != nil {
		t.Fatal(err)
	}
	differ, err := readDifferences()
	if err != nil || len(differ) == 0 {
		t.Fatal(differ, err)
	}
	for name, of := range differ {
		if _, err := pick(files, &targets[0], "^"+regexp.QuoteMeta(name)+"$", false); err != nil {
			t.Error(err)
		}
		for _, name := range of {
			if !slices.ContainsFunc(targets, func(x target) bool { return x.name == name && name != "memory" }) {
				t.Errorf("%q is no durable target", name)
			}
		}
	}
}

func TestCaseFiles(t *testing.T) {
	files, err := loadCases([]string{"cases"})
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range files {
		for _, c := range f.cases {
			if len(c.steps) == 0 {
				t.Errorf("%s has no steps", c.name)
			}
			for _, s := range c.steps {
				for _, e := range s.expect {
					if e.rest == "?" || e.rest == "?h" {
						t.Errorf("%s line %d is not recorded", c.name, e.no+1)
					}
				}
			}
		}
	}
	bad := filepath.Join(t.TempDir(), "bad.case")
	os.WriteFile(bad, []byte("case x\nnonsense here\n"), 0o600)
	if _, err := loadCases([]string{bad}); err == nil {
		t.Error("nonsense was accepted")
	}
}
