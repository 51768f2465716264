package attempts

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// parseReports reads reports of the form "ROLE ATTEMPT WORKER OUTCOME FROM_MS TO_MS", separated by
// semicolons. The worker ? is unknown.
func parseReports(t *testing.T, text string) (all []Received) {
	for line := range strings.SplitSeq(text, ";") {
		var r Received
		var from, to int64
		if _, err := fmt.Sscan(line, &r.From, &r.Attempt, &r.Worker, &r.Outcome, &from, &to); err != nil {
			t.Fatal(err)
		}
		r.Role = map[string]Role{"source": Source, "adopted": Adopted}[r.From]
		r.IsStandIn = r.Worker == "?"
		r.Began, r.Took = time.UnixMilli(from), time.Duration(to-from)*time.Millisecond
		all = append(all, r)
	}
	return all
}

func TestMergeShowsEachDeliveryOnce(t *testing.T) {
	for _, c := range []struct{ name, reports, want string }{
		{"relayed", "source 1 a timed_out 0 900; direct 1 a timed_out 5 899; source 2 ? finished 901 950; direct 2 b finished 902 949",
			"1 a timed_out; 2 b finished"},
		{"the worker's node has restarted", "source 1 a requeued 0 9; source 2 ? finished 10 20", "1 a requeued; 2 ? finished"},
		{"postponed quickly", "source 1 a postponed 0 1; source 1 ? finished 2 3; direct 1 a postponed 2 3; direct 1 a finished 4 5",
			"1 a postponed; 1 a finished"},
		{"replayed", "direct 1 a finished 0 1; direct 1 a finished 50 51", "1 a finished; 1 a finished"},
		{"replayed, and each node knows one run", "source 1 ? finished 0 1; direct 1 a finished 9000 9001", "1 ? finished; 1 a finished"},
		{"one number at two workers", "source 1 a postponed 0 1; direct 1 b running 5 9", "1 a postponed; 1 b running"},
		{"released", "source 1 ? released 0 50; direct 1 a taken_back 1 51", "1 a released"},
		{"the FIN is on its way", "source 1 ? running 0 50; direct 1 a finished 1 49", "1 a finished"},
		{"the FIN was lost", "source 1 ? timed_out 0 60000; direct 1 a finished 1 49", "1 a timed_out " + answerCameLate},
		{"finished before a failover", "direct 1 a finished 0 5; adopted 1 ? finished 9000 9000", "1 a finished"},
		{"crashed during a failover", "direct 1 a disconnected 0 5; adopted 1 ? unclaimed 9000 9500", "1 a disconnected"},
		{"two nodes answer at different speeds", "direct 1 a requeued 30 31; other 2 b finished 2 3", "1 a requeued; 2 b finished"},
	} {
		var got []string
		for _, r := range Merge(parseReports(t, c.reports)) {
			got = append(got, strings.TrimSpace(fmt.Sprintln(r.Attempt, r.Worker, r.Outcome, r.Error)))
		}
		if strings.Join(got, "; ") != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}
