package backup

import (
	"context"
	"net/url"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// refusingOnce is a Client that answers its first request with an error, and notes where all went.
type refusingOnce struct {
	Client
	err   error
	asked []string
}

func (c *refusingOnce) Post(_ context.Context, address, _ string, _ url.Values, _ []byte, _ any) error {
	if c.asked = append(c.asked, address); len(c.asked) == 1 {
		return c.err
	}
	return nil
}

func TestPolicyChangesLeaveOnlyANodeWhoseCatalogLags(t *testing.T) {
	for code, want := range map[refusal][]string{"NO_QUORUM": {"a", "b", "b"}, "INTERNAL_ERROR": {"a", "a", "a"}} {
		synctest.Test(t, func(t *testing.T) {
			client := &refusingOnce{err: code}
			r := Restorer{mesh: &Mesh{Client: client, Wait: time.Minute}, before: &survey{nodes: make([]surveyed, 2)}}
			r.before.nodes[0].HTTP, r.before.nodes[1].HTTP = "a", "b"
			for _, mark := range []string{"closed", ""} {
				if err := r.changePolicy(t.Context(), markChange("t", mark)); err != nil {
					t.Fatal(err)
				}
			}
			if !slices.Equal(client.asked, want) {
				t.Errorf("after %s the changes went to %v, want %v", string(code), client.asked, want)
			}
		})
	}
}

// testClient answers with a state at the address "a", and fails the posts to one path.
type testClient struct {
	state   State
	failing string
	posted  []string
}

func (c *testClient) Get(_ context.Context, address, _ string, _ url.Values, into any) error {
	if address != "a" {
		return context.DeadlineExceeded
	}
	*into.(*State) = c.state
	return nil
}

func (c *testClient) Post(_ context.Context, address, path string, _ url.Values, _ []byte, _ any) error {
	if c.posted = append(c.posted, address+path); path == c.failing {
		return refusal("NO_QUORUM")
	}
	return nil
}

func (c *testClient) restorer() *Restorer {
	nodes := []surveyed{{Member: Member{HTTP: "a"}}, {Member: Member{HTTP: "b"}}}
	return &Restorer{mesh: &Mesh{Client: c, Addresses: []string{"a"}, Wait: time.Minute}, before: &survey{nodes: nodes}}
}

func TestRestoredTopicsStayClosedWithoutAPreviewOfTheirDrops(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client := &testClient{failing: "/policy/preview"}
		err := client.restorer().preventOverflowDrops(t.Context(), "t")
		if codeOf(err) != "NO_QUORUM" || !slices.Contains(client.posted, "b/policy/preview") {
			t.Errorf("got %v after %q, want it from every node", err, client.posted)
		}
	})
}

func TestChannelIsRestoredOnlyWithItsPause(t *testing.T) {
	for _, c := range []struct {
		failing          string
		paused, succeeds bool
	}{{"", true, true}, {"/channel/create", true, false}, {"/channel/pause", true, false}, {"/channel/pause", false, true}} {
		synctest.Test(t, func(t *testing.T) {
			r := (&testClient{failing: c.failing}).restorer()
			if err := r.create(t.Context(), 0, "t", Channel{Name: "c", Paused: c.paused}); (err == nil) != c.succeeds {
				t.Errorf("%+v: got %v", c, err)
			}
		})
	}
}

func TestSurveySkipsOnlySidecars(t *testing.T) {
	client := &testClient{state: State{ID: "a", Holds: true, Loads: true, Members: []Member{
		{ID: "a", HTTP: "a", Alive: true}, {ID: "down"}, {ID: "silent", HTTP: "b", Alive: true}, {ID: "sidecar", Sidecar: true},
	}}}
	s, err := client.restorer().mesh.survey(t.Context())
	if err != nil || len(s.absent) != 1 || len(s.unreachable) != 1 || len(s.skippedSidecars) != 1 {
		t.Errorf("got %+v and %v", s, err)
	}
}
