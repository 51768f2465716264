package watch

import (
	"errors"
	"testing"
)

func TestLookupAddresses(t *testing.T) {
	for given, want := range map[string]string{
		"localhost:4161":                "http://localhost:4161",
		"[::1]:4161":                    "http://[::1]:4161",
		"https://mesh.example.com":      "https://mesh.example.com",
		"https://mesh.example.com/nsq/": "https://mesh.example.com/nsq",
		"localhost":                     "",
		"ftp://localhost:4161":          "",
		"http://":                       "",
		"http://a b:1":                  "",
	} {
		u, err := parseLookup(given)
		if (err == nil && u.String() != want) || (err != nil) != (want == "") {
			t.Errorf("%s: got %v, %v, want %q", given, u, err, want)
		}
		if err != nil && !errors.Is(err, ErrLookup) {
			t.Errorf("%s: got %v, want ErrLookup", given, err)
		}
	}
}
