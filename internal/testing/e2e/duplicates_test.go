package e2e

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
	"github.com/nsqmesh/nsqmesh/node/client"
)

// One node is the home, and the other one forwards.
func TestPublishersLearnWhatDedupeLeavesOut(t *testing.T) {
	t.Parallel()
	nodes := startMesh(t, 2)
	setPolicy(t, nodes, "once", `{"dedupe":"/source,/id","require-fields":true}`)
	for source, node := range nodes {
		event := func(id any) string { return fmt.Sprintf(`{"source":"%d","id":%v}`, source, id) }
		wantMpub(t, node, "200   ", event(1))
		wantMpub(t, node, "400   ", event(2), event("null"))
		wantMpub(t, node, "200 4 0,2-4 1", event(1), event(2), event(2), event("2.0"), event(1), event(3))

		config := nsq.NewConfig()
		ours, err := client.NewProducer(node.addr.TCP, config)
		if err != nil {
			t.Fatal(err)
		}
		defer ours.Stop()
		var told []string
		ours = ours.WithDuplicateHandler(func(d client.Duplicate) { told = append(told, fmt.Sprint(d.Index, d.OtherBody, string(d.Body))) })
		for _, id := range []int{4, 1, 5, 6} { // they may become one MPUB
			_ = ours.PublishAsync("once", []byte(event(id)), nil)
		}
		err = ours.MultiPublish("once", [][]byte{[]byte(event(7)), []byte(event("6e0"))})
		if want := []string{"0 false" + event(1), "1 true" + event("6e0")}; err != nil || !slices.Equal(told, want) {
			t.Errorf("the client was told %q (%v), want %q", told, err, want)
		}
		if err := ours.Publish("once", []byte("text")); err == nil || !strings.HasPrefix(err.Error(), "E_BAD_MESSAGE PUB missing field") {
			t.Errorf("a body without the fields got %v", err)
		}

		stock := testkit.Dial(t, node.addr.TCP)
		stock.Sendf("PUB once\n\x00\x00\x00%c%s", len(event(1)), event(1))
		if got := stock.Answer(); got != "OK" {
			t.Errorf("a client that has not asked got %q for a duplicate", got)
		}
	}
}

// wantMpub checks the status of a publish, and its headers about duplicates.
func wantMpub(t *testing.T, node *process, want string, bodies ...string) {
	t.Helper()
	answer, err := http.Post(node.nsqd("/mpub?topic=once"), "", strings.NewReader(strings.Join(bodies, "\n")))
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Body.Close()
	got := fmt.Sprint(answer.StatusCode)
	for _, name := range []string{api.DuplicatesHeader, api.DuplicatePositionsHeader, api.OtherBodiesHeader} {
		got += " " + answer.Header.Get(name)
	}
	if got != want {
		t.Errorf("%s got %q, want %q", bodies, got, want)
	}
}
