package field

import "testing"

func TestAJobIDIsFormattedAsUsersTypeIt(t *testing.T) {
	for _, c := range []struct{ field, body, want string }{
		{"/id", `{"id":"M\u00fcller"}`, "Müller"},
		{"/id", `{"id":7.0}`, "7"},
		{"/id", `{"id":0}`, ""},
		{"/id", `{}`, ""},
		{"/shop,/id", `{"id":7,"shop":"a,\"b"}`, `"a,""b",7`},
		{"/shop,/id", `{"id":0,"shop":"a"}`, "a,0"},
		{"/shop,/id", `{"id":7,"shop":"a\r\nb"}`, ""},
	} {
		f, err := Parse(c.field)
		if got := f.FormatJobID(c.body, true); err != nil || got != c.want {
			t.Errorf("%s of %s: got %q and error %v, want %q", c.field, c.body, got, err, c.want)
		}
	}
}
