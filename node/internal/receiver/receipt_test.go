package receiver

import (
	"math"
	"regexp"
	"strings"
	"testing"
)

var safeEverywhere = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9_-]*$`)

func longest() string {
	name := strings.Repeat("n", 64)
	o := origin{run: math.MaxUint64, worker: math.MaxUint64, topic: name, channel: name}
	return string(delivery{math.MaxUint64, math.MaxUint64}.append([]byte(o.String())))
}

func TestLongestReceiptIsRead(t *testing.T) {
	if _, err := ParseReceipts([]string{longest()}); err != nil {
		t.Error(err)
	}
}

// FuzzParseReceipts checks that a receipt has only one spelling, and is read the same alone and behind another.
func FuzzParseReceipts(f *testing.F) {
	short := string(delivery{1, 2}.append([]byte((&origin{topic: "t", channel: "c#ephemeral"}).String())))
	for _, text := range []string{short, longest(), "", short[1:], short + "=", short[:40] + "\n" + short[41:], strings.Repeat("A", 23)} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		alone, err := ParseReceipts([]string{text})
		both, errOfBoth := ParseReceipts([]string{short, text})
		if (err == nil) != (errOfBoth == nil) {
			t.Fatalf("alone it gives %v, behind another %v", err, errOfBoth)
		}
		if err != nil {
			return
		}
		r := alone[0]
		written := string(r.append([]byte(r.origin.String())))
		if written != text || !safeEverywhere.MatchString(text) || *both[1].origin != *r.origin || both[1].delivery != r.delivery {
			t.Errorf("%q is read as %q", text, written)
		}
	})
}
