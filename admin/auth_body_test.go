package admin

import (
	"encoding/json"
	"errors"
	"io"
	"strings"
	"testing"
)

// Commas and brackets in a message are no values, whatever quotes and backslashes it has.
func FuzzOnlyValuesCountTowardsTheLimit(f *testing.F) {
	for _, text := range []string{"", `,[{`, `",`, `\\`, `\",\\",`, `\`} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		body, _ := json.Marshal([]string{text, text})
		if _, err := io.ReadAll(&valueLimiter{in: strings.NewReader(string(body)), values: maxJSONValues - 2}); err != nil {
			t.Errorf("%s has more than two values: %v", body, err)
		}
		if _, err := io.ReadAll(&valueLimiter{in: strings.NewReader(string(body)), values: maxJSONValues - 1}); !errors.Is(err, errTooManyValues) {
			t.Errorf("%s has fewer than two values: %v", body, err)
		}
	})
}
