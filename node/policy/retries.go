package policy

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/typed"
)

// clientAttempts is how often go-nsq and pynsq pass a message to its handler, unless they are configured otherwise.
const clientAttempts = 5

// recommendedDelay is the retry-delay that spreads clientAttempts over several hours.
const recommendedDelay = "15m..2h"

// ClientLimitNote returns a warning if a setting allows more attempts than common client libraries do, and otherwise "".
func ClientLimitNote(setting, value string) string {
	if n, _ := strconv.Atoi(value); setting != maxAttempts || n <= clientAttempts {
		return ""
	}
	return fmt.Sprintf("go-nsq and pynsq discard a message after %d attempts, before %s=%s applies, so it is lost and becomes no dead letter: "+
		"set MaxAttempts (go-nsq) or max_tries (pynsq) to 0 in the consumers", clientAttempts, setting, value)
}

// concernsRetries reports whether c names a setting that decides how long a message is retried.
func (c Change) concernsRetries() bool {
	return slices.ContainsFunc([]string{maxAttempts, retryDelay, MessageTTL, "max-defer"}, func(name string) bool {
		return c.Set[name] != "" || slices.Contains(c.Unset, name)
	})
}

// RetryNote says about how long a failing message is retried. It returns "" if l allows no retry, or leaves retries to
// the consumers.
func (l Limits) RetryNote() string {
	const retried = "a failing message is retried"
	delayed, limited := l.RetryDelay.First > 0, l.MaxAttempts > 0
	seconds := l.retrySeconds()
	outlivesTTL := l.MessageTTL > 0 && (!limited || seconds > l.MessageTTL.Seconds())
	switch {
	case l.MaxAttempts == 1, !limited && !delayed:
		return ""
	case !delayed:
		return fmt.Sprintf("a short outage may use up all %d attempts, unless consumers delay their retries: set %s=%s",
			l.MaxAttempts, retryDelay, recommendedDelay)
	case outlivesTTL:
		return fmt.Sprintf("%s until %s=%s drops it", retried, MessageTTL, typed.FormatDuration(l.MessageTTL))
	case !limited:
		return fmt.Sprintf("%s until its consumer gives up, which go-nsq and pynsq do after %d attempts by default",
			retried, clientAttempts)
	}
	return fmt.Sprintf("%s for %s, in %d attempts", retried, roughly(seconds), l.MaxAttempts)
}

// retrySeconds returns the mean sum of the delays between the first attempt and the last. A Duration could overflow.
func (l Limits) retrySeconds() (sum float64) {
	for attempt := uint16(1); attempt < l.MaxAttempts; attempt++ {
		sum += l.meanRetryDelay(attempt).Seconds()
	}
	return sum
}

// meanRetryDelay returns the mean delay after a failed attempt.
func (l Limits) meanRetryDelay(attempt uint16) time.Duration {
	shortest, longest := l.RetryDelay.After(attempt)
	return min((shortest+longest)/2, cmp.Or(l.MaxDefer, longest))
}

// Retries outlast an outage if they go on for outageLength, with delays that grow to gentleDelay. With shorter delays a
// backlog would keep the failing service busy.
const (
	outageLength = time.Hour
	gentleDelay  = time.Minute
)

// AttemptsToOutlast returns how many attempts a message needs to outlast an outage, or 0 if it cannot under l.
// message-ttl plays no part, because it also drops the messages of a consumer that pauses.
func (l Limits) AttemptsToOutlast() uint16 {
	if longest := l.RetryDelay.Longest; min(longest, cmp.Or(l.MaxDefer, longest)) < gentleDelay {
		return 0
	}
	var sum time.Duration
	for attempt := uint16(1); attempt < cmp.Or(l.MaxAttempts, math.MaxUint16); attempt++ {
		if sum += l.meanRetryDelay(attempt); sum >= outageLength {
			return attempt + 1
		}
	}
	return 0
}

// roughly rounds a time to the largest unit of which it has at least two.
func roughly(seconds float64) string {
	about := func(unit time.Duration, name string) string {
		return "about " + typed.Plural(int64(math.Round(seconds/unit.Seconds())), name)
	}
	const day = 24 * time.Hour
	switch {
	case seconds >= 2*day.Seconds():
		return about(day, "day")
	case seconds >= 2*time.Hour.Seconds():
		return about(time.Hour, "hour")
	case seconds >= 2*time.Minute.Seconds():
		return about(time.Minute, "minute")
	case seconds >= 1:
		return about(time.Second, "second")
	}
	return "less than a second"
}
