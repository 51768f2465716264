package policy

import (
	"errors"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"
)

func TestTypedSettingsAreStoredInTheirNormalForm(t *testing.T) {
	for typed, want := range map[string]string{
		"retain=7d": "retain=168h", "retain=1440m": "retain=1440m", "retain=Off": "retain=0", "message_ttl=forever": "message-ttl=0",
		"retain-bytes=1.5 gb": "retain-bytes=1500MB", "retain-bytes=1000MB": "retain-bytes=1000MB", "retain-bytes=50Gi": "retain-bytes=50GiB",
		"retain-bytes=1PB": "retain-bytes=1000000000000000", "MAX_DEPTH=100k": "max-depth=100000", "max-attempts=unlimited": "max-attempts=0",
		"durability=FSYNC": "durability=fsync", "relay=off": "relay=false", "when_full=drop_oldest": "when-full=drop-oldest",
		"new-channel-from=Earliest": "new-channel-from=start", "new-channel-from=1d ago": "new-channel-from=24h",
		"dead_letter_topic=Dead_Orders": "dead-letter-topic=Dead_Orders",
		"retry-delay=1 s .. 10 min":     "retry-delay=1s..10m", "retry-delay=off": "retry-delay=0s", "max-rate=1k / Second": "max-rate=1000/s",
		"max-rate=30/min": "max-rate=30/m", "max-rate=1/10s": "max-rate=1/10s", "max-rate=5/d": "max-rate=5/24h", "max-rate=off": "max-rate=0",
		"max-rate=5/.5s": "max-rate=5/500ms", "retry-delay=10s..0.5m": "retry-delay=10s..30s",
		"filter=/Type != Paid, new": "filter=/Type!=Paid,new", "filter=none": "filter=off",
	} {
		name, value, _ := strings.Cut(typed, "=")
		got := Policy{name: value}.Normal()
		if err := Check("orders", got); err != nil || got.String() != want {
			t.Errorf("%s becomes %v, %v; want %s", typed, got, err, want)
		}
	}
}

func TestDoubtfulSettingsAreRefusedWithTheCause(t *testing.T) {
	for cause, p := range map[string]Policy{
		"need a bound":      {"retain": "forever"},
		"minutes or months": {"retain": "1M"},
		"100000 or 100":     {"max-depth": "100.000"},
		"to 65535":          {"max-attempts": "100k"},
		"such as 2h":        {"new-channel-from": "yesterday"},
		"with its unit":     {"max-defer": "never"},
		"such as 50/s":      {"max-rate": "50"},
		"whole number":      {"max-rate": "0.5/s"},
		"to a longer one":   {"retry-delay": "10m..1s"},
		"must name a field": {"filter": "type=paid"},
		"with = or !=":      {"filter": "/total>=100"},
		"part of the body":  {"filter": "topic=orders"},
		"only once":         {"max-depth": "1", "max_depth": "2"},
	} {
		if err := Check("orders", p.Normal()); err == nil || !strings.Contains(err.Error(), cause) {
			t.Errorf("%v: %v, want an error with %q", p, err, cause)
		}
	}
}

func TestSlipsAreRefusedButStillLoad(t *testing.T) {
	for _, c := range []struct{ name, slip, cause, meaning string }{
		{retryDelay, "10s...5m", "two points", "10s..30s"},
		{retryDelay, "10s.5m", "a point after a unit", "40s"},
		{retryDelay, "1s..1m5m", "add up", "1s..6m"},
		{retryDelay, "Never", "no delay", "0"},
		{retryDelay, "forever", "no delay", "0"},
		{MessageTTL, "1h.30m", "a point after a unit", "1h0m18s"},
		{retain, "30m1h", "add up", "1h30m"},
		{dedupeWindow, "5m5m", "add up", "10m"},
	} {
		slipped := Policy{c.name: c.slip}
		if err := Check("orders", slipped.Normal()); !errors.Is(err, ErrInvalid) || !strings.Contains(err.Error(), c.cause) {
			t.Errorf("%v: %v, want an error with %q", slipped, err, c.cause)
		}
		stored, meant := Rule{Pattern: "orders", Policy: slipped}, Rule{Pattern: "orders", Policy: Policy{c.name: c.meaning}}
		if got, want := NewRules([]Rule{stored}).For("orders"), NewRules([]Rule{meant}).For("orders"); got != want || len(Ignored(stored)) > 0 {
			t.Errorf("the stored %v no longer means %s", slipped, c.meaning)
		}
	}
	if err := Check("orders", Policy{newChannelFrom: "+2h"}.Normal()); err == nil {
		t.Error("a start that no new channel could use was accepted")
	}
}

// FuzzNormal checks that a value keeps its meaning in its normal form, and that nodes which know no typed values can read that.
func FuzzNormal(f *testing.F) {
	for _, text := range []string{"7d", "1,5 GiB", "100k", "OFF", "Drop Oldest", "2h ago", "3", "1s..1d", "5 / min", `/a != b\,c , d`} {
		f.Add(text)
	}
	plain := map[string]func(string) bool{
		"duration": func(text string) bool { _, err := time.ParseDuration(text); return err == nil },
		"number":   func(text string) bool { _, err := strconv.ParseInt(text, 10, 64); return err == nil },
		"size":     regexp.MustCompile(`^\d+(|B|kB|[KMGT]B|[kKMGT]iB)$`).MatchString,
	}
	f.Fuzz(func(t *testing.T, text string) {
		for _, s := range settings {
			var first, second Limits
			normal, err := s.set(&first, text)
			if err != nil {
				continue
			}
			if again, err := s.set(&second, normal); err != nil || again != normal || first != second {
				t.Errorf("%s=%q becomes %q, and that %q, %v", s.Name, text, normal, again, err)
			}
			if reads := plain[s.Form]; reads != nil && !reads(normal) {
				t.Errorf("%s=%q becomes %q, which is not in the normal form", s.Name, text, normal)
			}
		}
	})
}
