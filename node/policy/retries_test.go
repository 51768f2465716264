package policy

import (
	"strings"
	"testing"
)

func TestChangeSaysHowLongAMessageIsRetried(t *testing.T) {
	rules := rulesOf("a max-attempts=5 dead-letter-topic=dead retry-delay=" + recommendedDelay)
	for _, tc := range []struct{ set, unset, want string }{
		{set: "max-attempts=5", want: "for about 4 hours, in 5 attempts"},
		{set: "retry-delay=1s..10m", want: "for about 17 seconds"},
		{set: "retry-delay=1s..1h max-attempts=20", want: "for about 8 hours"},
		{set: "retry-delay=30m max-attempts=2", want: "for about 30 minutes"},
		{set: "retry-delay=10ms", want: "for less than a second"},
		{set: "retry-delay=8760h max-attempts=65535", want: "for about 23,919,910 days"},
		{set: "max-defer=1m", want: "for about 4 minutes"},
		{set: "message-ttl=1h", want: "until message-ttl=1h drops it"},
		{set: "message-ttl=5h", want: "for about 4 hours"},
		{unset: maxAttempts, want: "until its consumer gives up"},
		{unset: retryDelay, want: "a short outage may use up all 5 attempts"},
		{set: "max-attempts=1"},
		{set: "max-depth=5"},
	} {
		change := Change{Verb: Merge, Pattern: "a", Set: settingsOf(tc.set), Unset: strings.Fields(tc.unset)}
		notes, err := rules.Judge(change)
		got := strings.Join(notes, "\n")
		if err != nil || (got == "") != (tc.want == "") || !strings.Contains(got, tc.want) {
			t.Errorf("%+v: got the notes %q and the error %v", tc, got, err)
		}
	}
}
