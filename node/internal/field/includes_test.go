package field

import "testing"

func TestIncludes(t *testing.T) {
	both, _ := Parse("/a,/b")
	for text, want := range map[string]bool{"/a,/b": true, "/b,/a": true, "/a": true, "/a,/c": false, "/a,/b,/c": false, "body": false, "": false} {
		if other, _ := Parse(text); both.Includes(other) != want {
			t.Errorf("%v includes %q: got %t", both, text, !want)
		}
	}
}

func TestEncloses(t *testing.T) {
	for _, c := range []struct {
		outer, inner string
		want         bool
	}{
		{"body", "/a,bytes:0-4", true}, {"body", "", false}, {"", "/a", false}, {"/a", "body", false},
		{"/a", "/a/b", true}, {"/a", "/ab", false}, {"/a/b", "/a", false}, {"/a,/b", "/b/c,/a", true}, {"/a", "/a,/b", false},
		{"bytes:2-8", "bytes:2-4", true}, {"bytes:2-8", "bytes:1-4", false}, {"bytes:2-8", "bytes:4-9", false},
	} {
		outer, _ := Parse(c.outer)
		inner, _ := Parse(c.inner)
		if outer.Encloses(inner) != c.want {
			t.Errorf("%+v: got the opposite", c)
		}
	}
}
