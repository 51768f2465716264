package commands

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

func TestLagCountsMessagesThatWaitForARetry(t *testing.T) {
	channel := admin.ChannelRow{Topic: "t", Name: "c"}
	channel.Deferred = 2
	list := &admin.Listing{Errors: map[string][]api.Failure{"t/c": {{}}}}
	list.Channels = append(list.Channels, channel)
	if rows := withErrors(lagRows(list), list); len(rows) != 1 || rows[0].Deferred != 2 || len(rows[0].Errors) != 1 {
		t.Errorf("got %+v, want one row with 2 deferred messages and an error", rows)
	}
}

func TestLagListsAnEmptyChannelOnlyIfItHasGivenUpMessages(t *testing.T) {
	for lost, want := range map[api.Lost]int{{}: 0, {Filtered: 1}: 0, {DeadLettered: 1}: 1, {Discarded: 1}: 1} {
		channel := admin.ChannelRow{Topic: "t", Name: "c"}
		channel.Lost = lost
		list := &admin.Listing{Errors: map[string][]api.Failure{"t/c": {{}}}}
		list.Channels = append(list.Channels, channel)
		if rows := withErrors(lagRows(list), list); len(rows) != want {
			t.Errorf("with %+v there are %d rows, want %d", lost, len(rows), want)
		}
	}
}

func TestLagShowsASlowFallAndItsEnd(t *testing.T) {
	channel := admin.ChannelRow{Topic: "t", Name: "c", Growth: -0.04, ClearsInMs: 25 * 60_000}
	channel.Depth = 60
	var out strings.Builder
	new(lagTool).print(lagRows(&admin.Listing{Channels: []admin.ChannelRow{channel}}), cli.Stdio{Out: &out})
	if got := strings.Join(strings.Fields(out.String()), " "); !strings.HasSuffix(got, "CLEARS IN t c 60 -0.04 0 0 about 25 min") {
		t.Errorf("got %s", got)
	}
}

func TestLagExplainsTheGrowthOfABacklogThatClears(t *testing.T) {
	channel := admin.ChannelRow{Topic: "t", Name: "c", Growth: 1.9, ClearsInMs: 180_000}
	channel.Depth = 300
	row := lagRows(&admin.Listing{Channels: []admin.ChannelRow{channel}})[0]
	if want := "clearing; its growth is the average of up to 5 min"; row.Why != want || row.Stuck != "" {
		t.Errorf("got %+v, want no alert and %q", row, want)
	}
}

func TestLagWaitsForAnElectionButNotForAQuorum(t *testing.T) {
	for _, test := range []struct {
		cause       string
		lasts, want time.Duration
	}{{api.StoreInElection, time.Second, time.Second}, {api.StoreInElection, time.Hour, admin.LeaderWait}, {api.StoreNoQuorum, time.Hour, 0}} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			list, _ := listWithLeaders(t.Context(), cli.Stdio{}, func(cli.Stdio) (*admin.Listing, error) {
				l := new(admin.Listing)
				if time.Since(began) < test.lasts {
					l.Uncounted = api.UncountedStores{{Cause: test.cause, Journal: "j"}}
				}
				return l, nil
			})
			if took := time.Since(began); took != test.want || (len(list.Gaps()) > 0) != (test.lasts > test.want) {
				t.Errorf("%+v: it took %v, and has the gaps %v", test, took, list.Gaps())
			}
		})
	}
}
