package cli

import (
	"slices"
	"testing"
	"time"
)

func TestFlagsTakeTypedNamesAndValues(t *testing.T) {
	var (
		size, count int
		wait        time.Duration
		on          bool
		text        string
		from        Point
	)
	f := NewFlags("test", func(f *Flags) Run {
		f.Add(Bytes(&size), "max-size", "")
		f.Add(&count, "count", "")
		f.Add(&wait, "max-wait", "")
		f.Add(&on, "dry-run", "")
		f.Add(&text, "text", "")
		f.Add(&from, "from", "")
		return nil
	})
	words, err := f.ParseWords([]string{
		"--max_size=2 KiB", "max_wait", "--DRY_RUN", "-Max_Wait", "1d", "--count=0x10", "--text", "--dry_run", "--from=1h ago", "--", "--max_size",
	})
	if err != nil || size != 2048 || count != 16 || wait != 24*time.Hour || !on || text != "--dry_run" || from.String() != "1h" ||
		!slices.Equal(words, []string{"max_wait", "--max_size"}) {
		t.Errorf("got %v, size %d, count %d, wait %v, on %v, text %q, from %v, words %q", err, size, count, wait, on, text, &from, words)
	}
}
