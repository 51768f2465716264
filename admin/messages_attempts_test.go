package admin

import (
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

func clockTime(t time.Time) string { return t.Format(time.TimeOnly) }

func TestAttemptsAreToldInWords(t *testing.T) {
	at := time.Date(2026, 3, 2, 13, 4, 0, 0, time.UTC)
	got := DescribeAttempts([]api.Attempt{
		{Channel: "billing", Number: 1, Worker: "mailer-2", Node: "n2", Outcome: api.AttemptTimedOut, Started: at, Ended: at, TookMs: 60_004},
		{Channel: "billing", Number: 2, Outcome: api.AttemptUnclaimed, Ended: at},
		{Channel: "billing", Number: 3, Worker: "a\nb", Outcome: "vanished", Error: "\x1b[2J", Started: at, Ended: at, TookMs: 1234},
		{Channel: "mail", Number: 2, Worker: "mailer-1", Node: "n1", Outcome: api.AttemptRunning, Started: at, TookMs: 780_000},
	}, clockTime)
	want := `attempt 1 in billing at mailer-2 via n2 timed out after 60 s, at 13:04:00
attempt 2 in billing at an unknown worker was unclaimed in a failover, at 13:04:00
attempt 3 in billing at a\nb ended as vanished after 1.2 s, at 13:04:00: \x1b[2J
earlier attempts in mail are not shown: no node remembers them, or they are too many
attempt 2 in mail at mailer-1 via n1 has been running for 13 min`
	if strings.Join(got, "\n") != want {
		t.Errorf("got\n%s", strings.Join(got, "\n"))
	}
}

func TestRecordsReachOnlyAsFarAsThoseOfEveryNode(t *testing.T) {
	at := func(hour int) time.Time { return time.Date(2026, 3, 2, hour, 0, 0, 0, time.UTC) }
	got := DescribeRecords(&api.AttemptRecords{
		Nodes:   []api.NodeRecords{{Node: "n1", Since: at(9), FirstSuccessesSince: at(13)}, {Node: "n2", Since: at(11), FirstSuccessesSince: at(12)}},
		Missing: []api.Unsearched{{Node: "n3", Reason: "is down"}},
	}, clockTime)
	want := "Failures and retries are on record since 11:00:00, and on other nodes than n2 some older ones. " +
		"First successes on topics with retain are on record since 13:00:00. n3 is down, so its records are missing."
	if got != want {
		t.Errorf("got %s", got)
	}
}

func TestRecordsNameOnlyAFewOfManyMissingNodes(t *testing.T) {
	gone := slices.Repeat([]api.Unsearched{{Node: "sidecar", Reason: "is down"}}, 100)
	got := DescribeRecords(&api.AttemptRecords{Missing: gone}, clockTime)
	if strings.Count(got, "sidecar") != 3 || !strings.HasSuffix(got, "So are those of 97 other nodes.") {
		t.Errorf("got %s", got)
	}
}

func TestManualExplainsEachFailedAttempt(t *testing.T) {
	manual, err := os.ReadFile("../docs/appendix/failures.md")
	if err != nil {
		t.Fatal(err)
	}
	for outcome, words := range attemptOutcomes {
		isExplained := strings.Contains(string(manual), "| "+words+" |") || strings.Contains(string(manual), `"`+words+`"`)
		if outcome != api.AttemptFinished && !isExplained {
			t.Errorf("the code prints %q, which docs/appendix/failures.md does not explain. Either the code is wrong "+
				"(see attemptOutcomes), or the manual is out of date", words)
		}
	}
}

func TestAFinishBeyondTheLimitOfLibrariesMayBeADiscard(t *testing.T) {
	for a, want := range map[api.Attempt]bool{
		{Number: 5, Outcome: api.AttemptFinished}:                 false,
		{Number: 6, Outcome: api.AttemptFinished}:                 true,
		{Number: 7, Outcome: api.AttemptFinished}:                 true,
		{Number: 6, Outcome: api.AttemptRequeued}:                 false,
		{Number: 6, Outcome: api.AttemptFinished, OverHTTP: true}: false,
	} {
		got := strings.Join(DescribeAttempts([]api.Attempt{a}, clockTime), "\n")
		if strings.Contains(got, "discarded") != want {
			t.Errorf("%+v reads %q; want a remark: %v", a, got, want)
		}
	}
}
