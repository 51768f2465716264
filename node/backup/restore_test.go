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
