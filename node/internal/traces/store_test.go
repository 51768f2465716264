package traces

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/errtext"
	"github.com/nsqmesh/nsqmesh/internal/safetext"
)

var jobs, mails = api.QueueName{Topic: "jobs", Channel: "c"}, api.QueueName{Topic: "mails", Channel: "c"}

func example(short, text string) *Example {
	return NewExample(api.Trace{Reason: "requeued", Error: short, Text: Clean(text), Worker: "w", Time: time.Now().UTC()})
}

// raisedAt returns a traceback of about size bytes.
func raisedAt(line int, cause string, size int) string {
	return fmt.Sprintf("Traceback:\n  File \"%s.py\", line %d, in f\n%s", strings.Repeat("x", size), line, cause)
}

// word returns an id without digits.
func word(n int) string {
	return strings.Map(func(r rune) rune { return r - '0' + 'a' }, fmt.Sprint(n))
}

func checkBounds(t *testing.T, s *Store) {
	t.Helper()
	sum := 0
	for name, c := range s.channels {
		for _, e := range c.examples {
			sum += e.bytes()
			if len(e.Text) > MaxText || safetext.Lines(e.Text) != e.Text {
				t.Errorf("it keeps %q", e.Text)
			}
		}
		if len(c.examples) == 0 || len(c.examples) > maxPerChannel || c.bytes > s.limit/channelDivisor {
			t.Errorf("%v has %d traces in %d bytes", name, len(c.examples), c.bytes)
		}
	}
	if sum != s.bytes || sum > s.limit {
		t.Errorf("it has %d bytes, and counts %d of %d", sum, s.bytes, s.limit)
	}
}

func TestTracesDifferByTheirCodeAndNotByIDs(t *testing.T) {
	for _, c := range []struct {
		pattern string
		want    int
	}{
		{"  File \"a.py\", line 7, in f\nTimeoutError: order %d", 1},
		{"dial tcp 10.0.0.1:%d: refused", 1},
		{"goroutine %[1]d [running]:\nmain.f(0xc%[1]d)\n\t/app/main.go:12 +0x%[1]d", 1},
		{"main.go:12: order %d", 1},
		{"  File \"a.py\", line %d, in f\nKeyError", 2},
		{"TypeError\n    at f (/app/a.js:1:%d)", 2},
		{"main.f()\n\t/app/main.go:%d +0x1d", 2},
		{"#0 /app/index.php(%d): f()", 2},
		{"a.rb:%d:in 'f'", 2},
		{strings.Repeat("failed: ", 40) + "status %d ...", 2},
	} {
		s, last := NewStore(0), fmt.Sprintf(c.pattern, 503)
		s.Add(jobs, example("e", fmt.Sprintf(c.pattern, 44)))
		s.Add(jobs, example("e", last))
		if got := s.Of(jobs); len(got) != c.want || got[0].Text != last {
			t.Errorf("got %+v, want %d with the latest first", got, c.want)
		}
	}
}

func TestAFloodPushesOutNoOtherTrace(t *testing.T) {
	for name, c := range map[string]struct {
		most  int
		flood func(i int) *Example
	}{
		"ids":          {1, func(i int) *Example { return example(fmt.Sprint("order ", i), raisedAt(2, fmt.Sprint(i), 9)) }},
		"the same row": {maxPerKind, func(i int) *Example { return example("KeyError", raisedAt(2, word(i), 9)) }},
		"names":        {maxPerChannel, func(i int) *Example { return example(word(i), raisedAt(2, word(i), 9)) }},
		"any line":     {maxPerChannel, func(i int) *Example { return example("timeout", raisedAt(2+i, "", 15_000)) }},
		"no frames":    {maxPerChannel, func(i int) *Example { return example("send mail: "+word(i), word(i)) }},
	} {
		s := NewStore(0)
		s.Add(mails, example("other", "other"))
		s.Add(jobs, example("KeyError", raisedAt(1, "rare", 9)))
		s.Add(jobs, example("charge card", "without frames"))
		for i := range maxPerChannel + 50 {
			s.Add(jobs, c.flood(i))
		}
		got := s.Of(jobs)
		n := len(got) - 2
		if n > c.most || got[n].Text != "without frames" || !strings.HasSuffix(got[n+1].Text, "rare") || len(s.Of(mails)) != 1 {
			t.Errorf("%s: a rare trace is gone, or %d are too many", name, n)
		}
		checkBounds(t, s)
	}
}

func TestTheLargestChannelGivesWayAndThenTheOldest(t *testing.T) {
	s := NewStore(16 << 20)
	fill := func(channels, each, size int) {
		for i := range channels * each {
			s.Add(api.QueueName{Topic: word(i % channels), Channel: "c"}, example("e", raisedAt(i, "", size)))
		}
	}
	s.Add(mails, example("rare", "rare"))
	fill(6, 10, 10_000)
	if len(s.Of(mails)) != 1 {
		t.Error("large channels have pushed out a small one")
	}
	fill(300, 1, 1000)
	latest := example("e", raisedAt(1, "", 15_000))
	latest.Time = latest.Time.Add(time.Hour)
	s.Add(jobs, latest)
	if len(s.Of(jobs)) != 1 {
		t.Error("old traces keep a new one out")
	}
	checkBounds(t, s)
}

func TestTextsAreRestoredAndCleaned(t *testing.T) {
	for line, want := range map[string]string{
		`[running]:\nmain.f()\r\n` + "\tb\x1b\xff": "[running]:\nmain.f()\n\tb" + `\x1b\xff`,
		`open "C:\new": denied\nnext\n`:            `open "C:\new": denied` + "\nnext",
		` \n`:                                      "",
	} {
		if got := Clean(FromLine(line)); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	if got := Clean(strings.Repeat("\x00", MaxText)); len(got) > MaxText || Clean(got) != got {
		t.Errorf("escapes have made it %d bytes", len(got))
	}
}

func TestARareTraceOutlastsAFloodWhereverItsWordsVary(t *testing.T) {
	long := "call billing:" + strings.Repeat(" lorem ipsum", 30)
	for name, c := range map[string]struct{ rare, floods []string }{
		"second word": {[]string{"charge card: declined", "charge card: expired"}, []string{"user %: mailbox is full"}},
		"first word":  {[]string{"db: connection reset"}, []string{"%.example.com: connection refused"}},
		"most words":  {[]string{"bad card", "bad order"}, []string{"% x% y% z% bad input v% w%"}},
		"a late word": {[]string{long + " card declined", long + " no such plan gold"}, []string{long + " no such tenant %"}},
		"added words": {[]string{long + " no tenant x, and rollback failed"}, []string{long + " no tenant %"}},
		"other line":  {[]string{raisedAt(1, "no user", 9)}, []string{raisedAt(2, "no user % x% y%", 9)}},
		"three":       {[]string{"failed: mail host", "failed: mail host again"}, []string{"% failed: mail full", "% failed: host down", "% failed: no plan"}},
	} {
		const length = 2 * maxPerChannel
		for _, when := range []int{0, length / 2, length} {
			s := NewStore(0)
			add := func(text string) { s.Add(jobs, example(errtext.BriefError(text), text)) }
			for i := range length + 1 {
				add(strings.ReplaceAll(c.floods[i%len(c.floods)], "%", word(i)))
				if i == when {
					for _, text := range c.rare {
						add(text)
					}
				}
			}
			for _, text := range c.rare {
				if !slices.ContainsFunc(s.Of(jobs), func(kept api.Trace) bool { return kept.Text == text }) {
					t.Errorf("%s: the trace that came after %d others is gone", name, when)
				}
			}
		}
	}
}

func TestALongTraceIsReadWithoutAllocatingForEachLine(t *testing.T) {
	line := strings.Repeat(`shop.(*Service).step(0xc000123456)\n`+"\t"+`/src/service.go:12 +0x1d\n`, 200)
	if n := testing.AllocsPerRun(10, func() { example("e", FromLine(line)) }); n > 20 {
		t.Errorf("got %v allocations", n)
	}
}
