package timetable

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestTicks(t *testing.T) {
	const berlin = "CRON_TZ=Europe/Berlin "
	for _, c := range []struct{ text, after, want string }{
		{berlin + "30 2 * * *", "2027-03-27 00:00", "03-27 02:30+01:00, 03-28 03:30+02:00, 03-29 02:30+02:00"},
		{berlin + "30 2 * * *", "2027-10-30 00:00", "10-30 02:30+02:00, 10-31 02:30+02:00, 11-01 02:30+01:00"},
		{berlin + "30 2 * * *", "2027-10-31 01:10", "11-01 02:30+01:00"}, // set within the repeated hour
		{berlin + "@hourly", "2027-10-30 23:30", "10-31 02:00+02:00, 10-31 02:00+01:00, 10-31 03:00+01:00"},
		{berlin + "30 * * * *", "2027-03-28 00:00", "03-28 01:30+01:00, 03-28 03:30+02:00, 03-28 04:30+02:00"},
		{berlin + "*/15 0-6 * * *", "2027-10-31 00:40", "10-31 02:45+02:00, 10-31 02:00+01:00, 10-31 02:15+01:00"},
		{"30 2 * * *", "2027-03-27 00:00", "03-27 02:30Z, 03-28 02:30Z"},
		{"0 0 13 * FRI", "2027-01-07 00:00", "01-08 00:00Z, 01-13 00:00Z, 01-15 00:00Z"},
		{"0 0 L * *", "2027-01-07 00:00", "01-31 00:00Z, 02-28 00:00Z"},
		{"0 0 29 2 *", "2097-01-01 00:00", "02-29 00:00Z"},
		{"@every 90m", "2027-01-07 00:17", "01-07 01:30Z, 01-07 03:00Z"},
		{"@every 1d", "2027-01-07 00:17", "01-08 00:00Z"},
	} {
		table, err := Parse(c.text)
		if err != nil {
			t.Fatal(c.text, err)
		}
		at, _ := time.Parse("2006-01-02 15:04", c.after)
		at = at.In(time.FixedZone("of the node", 5*3600))
		for want := range strings.SplitSeq(c.want, ", ") {
			if at = table.Next(at); at.Format("01-02 15:04Z07:00") != want {
				t.Errorf("%s after %s: got %v, want %s", c.text, c.after, at, want)
			}
		}
	}
}

// The zones change at midnight, by half an hour, by two hours, and backwards for a month.
func TestAYearHasEachTickOnce(t *testing.T) {
	if testing.Short() {
		t.Skip("takes long: make check runs it")
	}
	for _, zone := range []string{"Europe/Berlin", "America/New_York", "America/Havana", "America/Santiago", "America/Nuuk",
		"Australia/Lord_Howe", "Antarctica/Troll", "Africa/Casablanca", "Pacific/Chatham"} {
		lines := map[string]int{"*/15 * * * *": 365 * 96}
		for _, hour := range []int{23, 0, 1, 2, 3} {
			for _, minute := range []int{0, 15, 45} {
				lines[fmt.Sprint(minute, hour, " * * *")] = 365
			}
		}
		for line, want := range lines {
			table, err := Parse("CRON_TZ=" + zone + " " + line)
			if err != nil {
				t.Fatal(err)
			}
			got, from := 0, time.Date(2025, 1, 1, 12, 1, 0, 0, time.UTC)
			for at := table.Next(from); at.Before(from.AddDate(1, 0, 0)); at = table.Next(at) {
				got++
			}
			if got != want {
				t.Errorf("%s in %s has %d ticks, want %d", line, zone, got, want)
			}
		}
	}
}

var wrongValues = map[string]string{
	"": "five fields", "30 2 * *": "five fields", "0 30 2 * * *": "five fields", "@manual": "five fields", "@reboot": "five fields",
	"CRON_TZ=UTC": "a zone without times", "TZ=UTC TZ=Local @daily": "five fields", "@every": "five fields",
	"61 * * * *": "61", "0 0 30 2 *": "never fires", ", * * * *": "field", "0 0 31 4,6 *": "never fires",
	"@every 0s": "from 1s", "@every 1500ms": "whole seconds", "@every -1h": "from 1s", "@every 400d": "366d",
	"CRON_TZ=Asia/Tokyo @every 1d": "means nothing",
	"CRON_TZ=Berlin @daily":        "time zone", "CRON_TZ=Local @daily": "time zone", "TZ=localtime @daily": "time zone", "TZ= @daily": "time zone",
}

func TestWrongValueSaysWhy(t *testing.T) {
	for text, want := range wrongValues {
		if _, err := Parse(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}

// checkTicks checks that Next and Latest agree about an entry.
func checkTicks(t *testing.T, e Entry, now time.Time) {
	first := e.Next(now)
	if _, found := e.Latest(now, first.Add(-1)); found || !first.After(now) {
		t.Fatalf("the first tick after %v is %v", now, first)
	}
	end := first.AddDate(1, 0, 0)
	last, _ := e.Latest(now, end)
	if last.After(end) || !e.Next(last).After(end) || !e.Next(last.Add(-time.Second)).Equal(last) {
		t.Fatalf("the last tick until %v is %v", end, last)
	}
}
