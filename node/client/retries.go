package client

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nsqio/go-nsq"
)

// go-nsq's defaults for failed messages defeat a channel's max-attempts and retry-delay: they discard a message before it can become a
// dead letter, delay its retry by minutes, and pause all other messages. So a node reports whether the channel has such a policy, and the
// consumer then drops those settings that its program has left alone.

// maxErrorText is a little more than the 256 bytes at which nodes cut an error, so that they see and mark the cut.
const maxErrorText = 264

var lineEnds = strings.NewReplacer("\n", `\n`, "\r", `\r`)

// errorLine returns the text of an error as the end of a command. The node escapes the other control characters.
func errorLine(err error) string {
	text := fmt.Sprint(err) // which survives a nil pointer in err
	return lineEnds.Replace(text[:min(len(text), maxErrorText)])
}

// Fail requeues a message as if its handler had returned err, for programs that answer messages themselves. An nsqmesh node shows the
// first 256 bytes of err among the channel's latest errors, and with the dead letter.
func Fail(m *nsq.Message, err error) {
	if s, ok := m.Delegate.(*subscription); ok {
		s.failures.Store(m, err)
		defer s.failures.Delete(m)
	}
	m.Requeue(-1)
}

// Outage marks a handler's error as one that any message would meet, such as that of a database that is down. The consumer then backs off
// even under a retry policy, so that the backlog does not use up its attempts. Outage(nil) is nil.
func Outage(err error) error {
	if err == nil {
		return nil
	}
	return outage{err}
}

type outage struct{ error }

func (o outage) Unwrap() error { return o.error }

// retrySettings is a set of the ways in which a Config treats failed messages.
type retrySettings uint32

const (
	attemptLimit retrySettings = 1 << iota
	requeueDelay
	backingOff
)

var settingOfOption = map[string]retrySettings{
	"max_attempts":          attemptLimit,
	"default_requeue_delay": requeueDelay, "max_requeue_delay": requeueDelay,
	"backoff_strategy": backingOff, "backoff_multiplier": backingOff, "max_backoff_duration": backingOff,
}

// KeepOptions makes options hold under a retry policy although they have their default values. It takes the names of Config.Set, such as
// "max_attempts", and ignores those that no policy overrides. Options with other values hold anyway.
func (c *Consumer) KeepOptions(options ...string) {
	for _, name := range options {
		c.chosen.Or(uint32(settingOfOption[strings.ReplaceAll(name, "-", "_")]))
	}
}

// hasChosen reports whether the program has changed a setting, or asked to keep it.
func (c *Consumer) hasChosen(setting retrySettings) bool {
	return retrySettings(c.chosen.Load())&setting != 0
}

// changedSettings returns the settings in which config differs from the defaults.
func changedSettings(config *nsq.Config) (changed retrySettings) {
	usual := nsq.NewConfig()
	if config.MaxAttempts != usual.MaxAttempts {
		changed |= attemptLimit
	}
	if config.DefaultRequeueDelay != usual.DefaultRequeueDelay || config.MaxRequeueDelay != usual.MaxRequeueDelay {
		changed |= requeueDelay
	}
	_, usualStrategy := config.BackoffStrategy.(*nsq.ExponentialStrategy)
	if !usualStrategy || config.BackoffMultiplier != usual.BackoffMultiplier || config.MaxBackoffDuration != usual.MaxBackoffDuration {
		changed |= backingOff
	}
	return changed
}

// retryPolicy is a set of the policy settings that decide about a channel's failed messages.
type retryPolicy uint32

const (
	hasMaxAttempts retryPolicy = 1 << iota
	hasRetryDelay
)

// setRetries applies the node's report of the policy settings that the channel has.
func (s *subscription) setRetries(settings []string) {
	var p retryPolicy
	if slices.Contains(settings, "max-attempts") {
		p |= hasMaxAttempts
	}
	if slices.Contains(settings, "retry-delay") {
		p |= hasRetryDelay
	}
	hadPolicy := s.retries.Swap(uint32(p)) != 0
	s.mu.Lock()
	isNewPolicy := !hadPolicy && s.received > 0
	s.mu.Unlock()
	if c := s.consumer; isNewPolicy && s.overrides(backingOff) { // a backoff from before the policy ends
		c.update(func() {
			c.backoffLevel = 0
			c.backOff()
		})
	}
}

// overrides reports whether the channel's policy takes the place of a setting.
func (s *subscription) overrides(setting retrySettings) bool {
	return s.retries.Load() != 0 && !s.consumer.hasChosen(setting)
}

// defaultDelay returns the delay of a requeue for which the program has named none. In an outage the delay of the Config stays unless the
// policy has one, or the attempts would be gone in moments.
func (s *subscription) defaultDelay(m *nsq.Message, isOutage bool) time.Duration {
	policyDelays := retryPolicy(s.retries.Load())&hasRetryDelay != 0
	if s.overrides(requeueDelay) && (policyDelays || !isOutage) {
		return 0
	}
	config := &s.consumer.config
	return min(config.DefaultRequeueDelay*time.Duration(m.Attempts), config.MaxRequeueDelay)
}
