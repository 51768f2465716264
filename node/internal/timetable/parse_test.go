package timetable

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"time"
)

var normalForms = map[string]string{
	"CRON_TZ=Asia/Tokyo\r\n30  2 * * *\n":       "CRON_TZ=Asia/Tokyo 30 2 * * *",
	"@every 1h\n30m":                            "@every 1h 30m",
	"0 9 * * MON#2 #since 2027-01-04T03:00:00Z": "0 9 * * MON#2",
	"@daily {}":                      "@daily",
	"@daily; TZ=UTC @daily\n@daily;": "@daily",
	"\n OFF @daily\r\n\r\n@hourly{ \"a\": [1,\n 2] } ;;":    `off @daily; @hourly {"a":[1,2]}`,
	`@daily {"a": "x;  y #since 2020-01-01T00:00:00Z }\n"}`: `@daily {"a":"x;  y #since 2020-01-01T00:00:00Z }\n"}`,
	`@daily {"z": 9223372036854775809, "a": {"at": "<é>"}}`: `@daily {"z":9223372036854775809,"a":{"at":"<é>"}}`,
	"@daily {\"a\": \"\u009b\"}":                            `@daily {"a":"\u009b"}`,
	"TZ=Asia/Tokyo @daily; @every 1h; CRON_TZ=UTC @weekly":  "TZ=Asia/Tokyo @daily; @every 1h; CRON_TZ=UTC @weekly",

	`@daily {"a":1} #since 2027-01-04T03:00:00Z; off @weekly; @hourly #since 2027-01-04T04:00:00Z`: `@daily {"a":1}; off @weekly; @hourly`,
}

func mustParse(t *testing.T, value string) *Table {
	t.Helper()
	table, err := Parse(value)
	if err != nil {
		t.Fatal(err)
	}
	return table
}

func TestValueHasOneNormalForm(t *testing.T) {
	for value, want := range normalForms {
		if got := mustParse(t, value).String(); got != want {
			t.Errorf("%q: got %q, want %q", value, got, want)
		}
	}
}

var wrongEntries = map[string]string{
	"@daily\n\n61 * * * * {}":                 "line 3: `61 * * * * {}` has a wrong field",
	"@daily {\n}\n@hourly run-it":             "line 3: `@hourly run-it` must be five fields",
	"@daily; 0 0 30 2 *":                      "`0 0 30 2 *` never fires",
	"@daily\n@hourly {\"a\": 1\n@weekly":      "line 2: `@hourly {\"a\": 1` has a body that is no JSON object",
	"@daily {a: 1}":                           "no JSON object",
	"@daily [1]":                              "a JSON object may come last",
	`@daily {"\u0061t": null}`:                `has "at" in its body`,
	"@daily {\"a\": \"\xff\"}":                "UTF-8",
	"@daily {} @hourly {}":                    "goes on after its body",
	"@daily\n{\"a\": 1}":                      "line 2: `{\"a\": 1}` is a body without times",
	"# reports; all\n@daily":                  "line 1: `# reports; all` is a comment",
	"@daily; off":                             "`off` must be five fields",
	"@daily {\"a\":1}\noff @daily {\"a\": 1}": "line 2: `off @daily {\"a\": 1}` is there twice",
	"CRON_TZ=Asia/Tokyo\n@daily\n@weekly":     "line 1: `CRON_TZ=Asia/Tokyo` is a zone without times",
	"CRON_TZ=Asia/Tokyo @daily\n0 6 * * *":    "line 2: `0 6 * * *` has no zone",
	" ; ":                                     "five fields",

	`@daily {"a": "` + strings.Repeat("x", maxValue) + `"}`: "is too long",
}

func TestWrongEntryIsNamedWithItsLineAndCause(t *testing.T) {
	for value, want := range wrongEntries {
		if _, err := Parse(value); err == nil || !strings.Contains(err.Error(), want) || len(err.Error()) > 500 {
			t.Errorf("%.100q: got %.600v, want %q", value, err, want)
		}
	}
}

func TestTickIsTheBodyWithItsTime(t *testing.T) {
	table := mustParse(t, `@daily; TZ=Asia/Tokyo @daily {"task": "a.b", "kwargs": {}}`)
	at := time.Date(2027, 1, 4, 15, 0, 0, 0, time.UTC)
	for i, want := range []string{`{"at":"2027-01-04T15:00:00Z"}`, `{"at":"2027-01-05T00:00:00+09:00","task":"a.b","kwargs":{}}`} {
		if got := table.Entries[i].Message(at); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestOnlyEntriesThatBeginGetANewStart(t *testing.T) {
	const old, fresh = " #since 2020-01-01T00:00:00Z", " #since 2027-01-04T03:00:00Z"
	now := time.Date(2027, 1, 4, 3, 0, 0, 0, time.UTC)
	if got := mustParse(t, "@daily").Stored(nil, now); got != "@daily"+fresh {
		t.Errorf("a plain schedule is stored as %q, which release 1.0.0 must read", got)
	}
	inForce := mustParse(t, "@daily"+old+"; @weekly"+old+"; off @hourly; @monthly")
	got := mustParse(t, `@hourly; @daily {"a":1}; off @weekly; @monthly; CRON_TZ=UTC @daily`).Stored(inForce, now)
	if want := "@hourly" + fresh + `; @daily {"a":1}` + fresh + "; off @weekly; @monthly; CRON_TZ=UTC @daily" + old; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// parseAsRelease100 returns the normal form that release 1.0.0 gives a value, if it accepts that.
func parseAsRelease100(value string) (normal string, accepted bool) {
	text, _ := cutStart(value)
	normal = strings.Join(strings.Fields(text), " ")
	_, err := parseTimes(normal)
	return normal, err == nil
}

func FuzzParse(f *testing.F) {
	for _, values := range []map[string]string{wrongValues, wrongEntries, normalForms} {
		for value := range values {
			f.Add(value[:min(len(value), 300)], uint32(1824944400))
		}
	}
	for _, value := range []string{"@every 1s", "@monthly", "CRON_TZ=Europe/Berlin 30 2 * * *", "*/7 1-3 LW * 5#2"} {
		f.Add(value, uint32(1824944400))
	}
	f.Fuzz(func(t *testing.T, value string, second uint32) {
		table, err := parse(value)
		if normal, accepted := parseAsRelease100(value); accepted && (err != nil || !table.IsPlain() || table.String() != normal) {
			t.Fatalf("the value has meant %q, and now gives %v, %v", normal, table, err)
		}
		if err != nil {
			if e, named := errors.AsType[*Error](err); !named || e.Line > 1+strings.Count(value, "\n") {
				t.Fatalf("the error %v names no place in the value", err)
			}
			return
		}
		now := time.Unix(int64(second), 0)
		stored := table.Stored(nil, now)
		if _, accepted := parseAsRelease100(stored); accepted != table.IsPlain() {
			t.Fatalf("release 1.0.0 accepts %q: %t", stored, accepted)
		}
		for _, form := range []string{table.String(), stored, strings.Join(table.Lines(), "\n")} {
			if again, err := parse(form); len(form) <= maxValue && (err != nil || again.String() != table.String()) {
				t.Fatalf("%q is read back as %v, %v", form, again, err)
			}
		}
		for _, e := range table.Entries {
			checkTicks(t, e, now)
			var tick map[string]json.RawMessage
			if err := json.Unmarshal([]byte(e.Message(now)), &tick); err != nil || string(tick["at"]) != `"`+e.In(now).Format(time.RFC3339)+`"` {
				t.Fatalf("the tick is %s: %v", e.Message(now), err)
			}
		}
	})
}
