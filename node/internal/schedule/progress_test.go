package schedule

import (
	"errors"
	"fmt"
	"hash/crc64"
	"reflect"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/node/internal/field"
	"github.com/nsqmesh/nsqmesh/node/internal/timetable"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// Times in these tests are small Unix seconds.
const (
	since100 = " #since 1970-01-01T00:01:40Z"
	since500 = " #since 1970-01-01T00:08:20Z"
)

// jobOf returns the job of a schedule that a node sees at a time.
func jobOf(t *testing.T, stored string, old *job, seen int64) *job {
	t.Helper()
	table, err := timetable.Parse(stored)
	if err != nil {
		t.Fatal(err)
	}
	return newJob("reports", stored, table, old, time.Unix(seen, 0))
}

// describe lists through and last of each mark.
func describe(p progress) (text string) {
	for _, m := range p.marks {
		text += fmt.Sprintf("%d/%d ", m.through, m.last)
	}
	return text
}

func TestEachEntryKeepsItsProgress(t *testing.T) {
	const a, b, c = "@every 1m", "@every 10s", "@every 5s"
	const ofMesh = a + since100 + ";" + b + since100
	for name, tc := range map[string]struct{ before, after, want string }{
		"reordered":                  {ofMesh, b + since100 + ";" + a + since100, "600/600 120/120 "},
		"added":                      {ofMesh, ofMesh + ";" + c + since500, "120/120 600/600 500/0 "},
		"edited, and ran on":         {ofMesh, a + since100 + ";" + c + since500, "120/120 600/0 "},
		"removed and set again":      {ofMesh, a + since500 + ";" + b + since100, "500/120 600/600 "},
		"edited in a file":           {a + ";" + b, c + ";" + a, "1000/0 120/120 "},
		"switched off":               {a + ";" + b, "off " + a + ";" + b, "120/120 600/600 "},
		"switched on in a file":      {"off " + a + ";" + b, a + ";" + b, "1000/120 600/600 "},
		"back from the mesh to file": {ofMesh, a, "120/120 "},
	} {
		p := progress{}.under(jobOf(t, tc.before, nil, 100).plan, time.Unix(100, 0))
		p.marks[0].through, p.marks[0].last, p.marks[1].through, p.marks[1].last = 120, 120, 600, 600
		p = parseProgress(p.String()).under(jobOf(t, tc.after, nil, 1000).plan, time.Unix(1000, 0))
		if got := describe(p); got != tc.want || !reflect.DeepEqual(parseProgress(p.String()), p) {
			t.Errorf("%s: got %q in the note %q, want %q", name, got, p, tc.want)
		}
	}
}

func TestNoteIsSharedWithRelease100(t *testing.T) {
	sumOf := func(stored string) uint64 { return crc64.Checksum([]byte(stored), crc64.MakeTable(crc64.ISO)) }
	for _, tc := range []struct{ before, after, want string }{
		{"@every 1m" + since100, "@every 1m" + since100, "120/120 "},
		{"@every 1m", "@every 1m", "120/0 "},
		{"@every 1m", "@every 5s; @every 1m", "1000/0 120/0 "},
		{"@every 1m", "@every 5s" + since100, "120/0 "},
	} {
		p := parseProgress(fmt.Sprintf("%x 120", sumOf(tc.before))).under(jobOf(t, tc.after, nil, 1000).plan, time.Unix(1000, 0))
		if got := describe(p); got != tc.want {
			t.Errorf("%+v: got %q", tc, got)
		}
		var sum uint64
		var through int64
		if _, err := fmt.Sscanf(p.String(), "%x %d", &sum, &through); err != nil || sum != sumOf(tc.after) || through != p.marks[0].through {
			t.Errorf("%+v: release 1.0.0 misreads the note %q", tc, p)
		}
	}
}

// A node that takes over may be the first to record an entry of a config file.
func TestEditKeepsTheStartAndTheFailureOfAnotherEntry(t *testing.T) {
	old := jobOf(t, "@every 1m; @every 1h", nil, 100)
	old.err = errNoHome
	j := jobOf(t, "@every 5m; @every 1m", old, 130)
	if j.starts[0].Unix() != 130 || j.starts[1].Unix() != 100 || j.next.Unix() != 120 || !errors.Is(j.err, errNoHome) {
		t.Errorf("with the overdue entry: got %+v", j)
	}
	if j := jobOf(t, "off @every 1m; @every 1h", old, 130); j.next.Unix() != 3600 || j.err != nil {
		t.Errorf("without it: got %+v", j)
	}
	if j := jobOf(t, "off @every 1m", old, 130); j.isDue(time.Unix(1e6, 0)) {
		t.Errorf("all entries are off, and a tick is due at %v", j.next)
	}
}

func TestOversizedTickHoldsUpNoOther(t *testing.T) {
	j := jobOf(t, `@every 1m {"text":"more than the limit"}; @every 1m`, nil, 100)
	v := visit{o: &Options{MaxMsgSize: 40}, plan: j.plan, now: time.Unix(120, 0), progress: progress{}.under(j.plan, time.Unix(100, 0))}
	if ticks, obstacle := v.owed(); len(ticks) != 1 || ticks[0].entry != 1 || obstacle == nil {
		t.Errorf("got %v and the obstacle %v", ticks, obstacle)
	}
}

func TestJobsThatReplaceTakeTurnsAtComingFirst(t *testing.T) {
	j := jobOf(t, `@every 1s {"job":"a"}; @every 1s {"job":"b"}; @every 1s {"job":"a","full":true}`, nil, 100)
	byJob, err := field.Parse("/job")
	if err != nil {
		t.Fatal(err)
	}
	orders := map[string]int{}
	for second := range int64(100) {
		v := visit{o: &Options{}, plan: j.plan, now: time.Unix(101+second, 0), limits: &policy.Limits{Replace: byJob}}
		v.progress = progress{}.under(j.plan, time.Unix(100, 0))
		ticks, _ := v.owed()
		orders[fmt.Sprint(ticks[0].entry, ticks[1].entry, ticks[2].entry)]++
	}
	if len(orders) != 2 || orders["0 2 1"] < 30 || orders["1 0 2"] < 30 {
		t.Errorf("the entries came in these orders: %v", orders)
	}
}

func FuzzParseProgress(f *testing.F) {
	for _, note := range []string{"", "0 120", "ab 120 60 cd:-1:120:120 ef:0:60:0", "ab 120 60 later"} {
		f.Add(note)
	}
	f.Fuzz(func(t *testing.T, note string) {
		p := parseProgress(note)
		if again := parseProgress(p.String()); !reflect.DeepEqual(again, p) {
			t.Errorf("%+v is read back as %+v", p, again)
		}
	})
}

func TestEntryThatIsSetAgainForgetsAClockThatWasFast(t *testing.T) {
	const a, b = "@every 1m", "@every 10s"
	p := progress{}.under(jobOf(t, a+since100+";"+b+since100, nil, 100).plan, time.Unix(100, 0))
	for i := range p.marks {
		p.marks[i].through, p.marks[i].last = 6000, 6000
	}
	j := jobOf(t, a+since500+";"+b+since100, nil, 500)
	v := visit{o: &Options{}, plan: j.plan, now: time.Unix(540, 0), progress: p.under(j.plan, time.Unix(500, 0))}
	if ticks, obstacle := v.owed(); len(ticks) != 1 || ticks[0].entry != 0 || obstacle == nil {
		t.Errorf("got %v and the obstacle %v, want a tick of the first entry, and a report of the second", ticks, obstacle)
	}
}
