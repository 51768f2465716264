package typed

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"
	_ "time/tzdata"
)

// check compares the results of read with a table. An expected text that begins with ! is a part of the error.
func check[T any](t *testing.T, read func(string) (T, error), table map[string]string) {
	t.Helper()
	for text, want := range table {
		got, err := read(text)
		if cause, refused := strings.CutPrefix(want, "!"); refused {
			if err == nil || !strings.Contains(err.Error(), cause) {
				t.Errorf("%q gives %v, %v; want an error with %q", text, got, err, cause)
			}
		} else if err != nil || fmt.Sprint(got) != want {
			t.Errorf("%q gives %v, %v; want %s", text, got, err, want)
		}
	}
}

func TestDuration(t *testing.T) {
	check(t, func(text string) (string, error) { d, err := Duration(text); return FormatDuration(d), err }, map[string]string{
		"90s": "1m30s", "1.5h": "1h30m", "0": "0s", " 0 ": "0s", "-5s": "-5s", "-1d": "-24h", "10m": "10m",
		"7d": "168h", "1w": "168h", "1.5d": "36h", "1,5h": "1h30m", "24H": "24h", "30min": "30m", "2 Weeks": "336h", "500 MS": "500ms",
		"1h 30m": "1h30m", "1H30M": "1h30m", "1d12h": "36h", "1 day, 2 hours and 3 seconds": "26h0m3s", "7\u00a0days": "168h",
		"P7D": "168h", "PT30M": "30m", "P1DT1.5S": "24h0m1.5s",
		"": "!unit", "60": "!unit", "1h30": "!unit", "h": "!unit", "1:30": "!unit", "1d 1d": "!unit", "P": "!unit", "5 parsecs": "!unit",
		"1M": "!minutes or months", "1mo": "!30d", "2 years": "!365d", "P1M": "!30d", "1,500s": "!1500 or 1.5",
		"106752d": "!too long", "9999999999999999999h": "!too long",
	})
}

func TestDurationsThatLookLikeSlips(t *testing.T) {
	check(t, func(text string) (string, error) { return "fine", CheckDuration(text) }, map[string]string{
		"1h.30m": "!a point", "1d .5h": "!a point", "10s.5m": "!a point", "10s5m": "!add up", "1m5m": "!add up", "1us1µs": "!add up",
		"1h30m": "fine", ".5h": "fine", "1m0.5s": "fine", "1 day, 2 hours and 3 seconds": "fine", "P1DT1.5S": "fine", "0": "fine",
	})
}

func TestSize(t *testing.T) {
	check(t, func(text string) (string, error) { n, err := Size(text); return FormatSize(n), err }, map[string]string{
		"0": "0", "50": "50B", "50 bytes": "50B", "1,048,576": "1MiB", "50 GB": "50GB", "50gb": "50GB", "50G": "50GB", "100k": "100kB",
		"50Gi": "50GiB", "64kib": "64KiB", "1.5GB": "1500MB", "1,5 GB": "1500MB", ".5Mi": "512KiB", "1.1KiB": "1126B", "-1MB": "-1MB",
		"": "!size", "GB": "!size", "1.5": "!size", "0.0001KiB": "!size", "5 Gbit": "!size", "1 5GB": "!size", "1.2.3MB": "!size",
		"1500,000kB": "!without groups", "1,0GB": "1GB", "2048.000MB": "2048MB", "1,500MB": "!1500 or 1.5", "10000PB": "!too large", "9223372036854775808": "!too large",
	})
}

func TestCount(t *testing.T) {
	check(t, Count, map[string]string{
		"010": "10", "+5": "5", "-3": "-3", "100k": "100000", "1.5M": "1500000", "2 million": "2000000", "1e+06": "1000000", "5.0": "5",
		"100,000": "100000", "100_000": "100000", "1 000 000": "1000000", "1'000": "1000",
		"": "!whole", "1.5": "!whole", "1,5": "!whole", "1,00,0": "!whole", "1.0005k": "!whole", "10MB": "!whole", "0x10": "!whole",
		"1000,000": "!without groups", "10,00": "!without groups", "10,0000": "!without groups", "1000.000": "!without groups",
		"100.000": "!100000 or 100", "1e19": "!too large", strings.Repeat("9", 1000): "!whole",
	})
}

func TestWordsAndSwitches(t *testing.T) {
	check(t, Switch, map[string]string{"ON": "true", "Yes": "true", "1": "true", "off": "false", " False": "false", "": "!true or false", "2": "!true"})
	check(t, func(text string) (string, error) { return Word(text, "refuse", "drop-oldest") }, map[string]string{
		"REFUSE": "refuse", "drop_oldest": "drop-oldest", "Drop Oldest": "drop-oldest", "drop": "!must be refuse or drop-oldest",
	})
}

// berlinNoon returns a time in a zone whose clocks change.
func berlinNoon(t testing.TB) time.Time {
	zone, err := time.LoadLocation("Europe/Berlin")
	if err != nil {
		t.Fatal(err)
	}
	return time.Date(2026, 12, 26, 12, 0, 0, 0, zone)
}

func TestPoint(t *testing.T) {
	now := berlinNoon(t)
	const eight = "2026-12-26T08:00:00Z"
	check(t, func(text string) (Point, error) { return ParsePoint(text, now) }, map[string]string{
		"START": "start", "earliest": "start", "0001-01-01T00:00:00Z": "start", "End": "end", "18A3F00C5D000001": "18a3f00c5d000001",
		"now": "0s", "0s": "0s", "10m": "10m", "-10m": "10m", "10 minutes ago": "10m", "now-1h": "1h", "last 1d": "24h", "in 1h": "2026-12-26T12:00:00Z",
		"yesterday": "2026-12-24T23:00:00Z", "Yesterday at 9pm": "2026-12-25T20:00:00Z", "today": "2026-12-25T23:00:00Z", "2026-12-26": "2026-12-25T23:00:00Z",
		"09:00": eight, "9:00 AM": eight, "2026-12-26 09:00": eight, "2026-12-26T09:00:00": eight, "2026/12/26 09:00": eight, "26.12.2026 09:00": eight,
		"Dec 26, 2026 9:00": eight, "Sat, 26 Dec 2026 08:00:00 GMT": eight, "08:00Z": eight, "09:00 CET": eight, "2026-12-26 08:00:00 +0000 UTC": eight,
		"2026-12-26T17:00:00+09:00": eight, "2026-12-26 02:30 -0530": eight, "10:00 UTC+2": eight, "1798272000": eight, "1798272000000": eight,
		"2026-12-26T08:00:00.25Z": "2026-12-26T08:00:00.25Z", "1798272000.25": "2026-12-26T08:00:00.25Z", "2026-07-01 09:00": "2026-07-01T07:00:00Z",
		"": "!must be start", "soon": "!must be start", "2026-02-30": "!must be start", "25:00": "!must be start", "60": "!must be start",
		"in 1h ago": "!must be start", "--1h": "!must be start", "01/02/2026": "!order of day and month", "09:00 EST": "!offset", "+10m": "!in 10m",
		"1M ago": "!months", "2026-10-25 02:30": "!go back", "2026-03-29 02:30": "!go forward", "9999-01-01": "!2262",
	})
}

func TestDescribeSaysWhatWasUnderstood(t *testing.T) {
	now := berlinNoon(t)
	check(t, func(text string) (string, error) { p, err := ParsePoint(text, now); return p.Describe(now), err }, map[string]string{
		"10m ago": "2026-12-26 11:50:00 +01:00", "13:00": "2026-12-26 13:00:00 +01:00, which is in the future", "oldest": "the start",
	})
}

// FuzzValues checks that the standard library's forms keep their meaning, and that a value is written in a form that reads back.
func FuzzValues(f *testing.F) {
	for _, text := range []string{"1h 30m", "P1DT2H", "1,5 GiB", "100,000", "1e6", "yesterday 9am", "2026-12-26T09:00:00+01:00", "10m ago", "1798272000"} {
		f.Add(text)
	}
	now := berlinNoon(f)
	f.Fuzz(func(t *testing.T, text string) {
		if d, err := Duration(text); err == nil {
			if back, err := time.ParseDuration(FormatDuration(d)); err != nil || back != d {
				t.Errorf("the duration %v reads back as %v, %v", d, back, err)
			}
		}
		if n, err := Size(text); err == nil {
			if back, err := Size(FormatSize(n)); err != nil || back != n {
				t.Errorf("the size %d reads back as %d, %v", n, back, err)
			}
		}
		n, err := Count(text)
		if plain, plainErr := strconv.ParseInt(text, 10, 64); plainErr == nil && (err != nil || n != plain) {
			t.Errorf("the count %d is read as %d, %v", plain, n, err)
		}
		if p, err := ParsePoint(text, now); err == nil {
			if back, err := ParsePoint(p.String(), now.UTC()); err != nil || back.End != p.End || back.ID != p.ID || !back.Time.Equal(p.Time) {
				t.Errorf("the point %v reads back as %v, %v", p, back, err)
			}
		}
	})
}
