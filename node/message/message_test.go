package message

import "testing"

func TestFrontCountsBodiesThatWereLeftInAJournal(t *testing.T) {
	for name, c := range map[string]struct {
		each Message
		want int
	}{
		"with their bodies":    {Message{Body: "1234"}, 2},
		"without their bodies": {Message{Origin: FromJournal, Source: 4}, 2},
		"too large":            {Message{Origin: FromJournal, Source: 40}, 1},
		"relayed":              {Message{Body: "1", Origin: FromRelay, Source: 40}, 3},
	} {
		if got := len(Front([]Message{c.each, c.each, c.each, c.each}, 3, 10)); got != c.want {
			t.Errorf("%s: got %d messages, want %d", name, got, c.want)
		}
	}
}
