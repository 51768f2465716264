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
