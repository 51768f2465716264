package policy

import (
	"strings"
	"testing"
	"time"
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

func TestAttemptsToOutlastAnOutage(t *testing.T) {
	const s, m, h = time.Second, time.Minute, time.Hour
	for _, tc := range []struct {
		limits Limits
		want   uint16
	}{
		{Limits{MaxAttempts: 100}, 0},
		{Limits{RetryDelay: Backoff{First: 15 * m, Longest: 2 * h}, MaxAttempts: 5}, 4},
		{Limits{RetryDelay: Backoff{First: 15 * m, Longest: 2 * h}, MaxAttempts: 3}, 0},
		{Limits{RetryDelay: Backoff{First: 15 * m, Longest: 2 * h}, MaxAttempts: 5, MaxDefer: 10 * m}, 0},
		{Limits{RetryDelay: Backoff{First: 15 * m, Longest: 15 * m}, MaxAttempts: 5}, 5},
		{Limits{RetryDelay: Backoff{First: 2 * h, Longest: 2 * h}, MaxAttempts: 1}, 0},
		{Limits{RetryDelay: Backoff{First: s, Longest: h}}, 13},
		{Limits{RetryDelay: Backoff{First: m, Longest: m}}, 61},
		{Limits{RetryDelay: Backoff{First: s, Longest: 59 * s}}, 0},
		{Limits{RetryDelay: Backoff{First: m, Longest: h}, MaxDefer: s}, 0},
	} {
		if l := tc.limits; l.AttemptsToOutlast() != tc.want {
			t.Errorf("delay %v, max-attempts %d, max-defer %v: got %d, want %d",
				l.RetryDelay, l.MaxAttempts, l.MaxDefer, l.AttemptsToOutlast(), tc.want)
		}
	}
}
