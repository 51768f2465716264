package pages

import (
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

func TestTheChannelPageSaysWhyMessagesAreWithheld(t *testing.T) {
	const why = "slowed after 7 failures in a row"
	slowed, free, full := api.Client{ReadyCount: 2, Withheld: why}, api.Client{ReadyCount: 2}, api.Client{}
	for name, test := range map[string]struct {
		who           string
		depth         int64
		clients       []api.Client
		notices, tags int
	}{
		"one consumer":             {"a consumer is ", 9, []api.Client{slowed, free}, 1, 1},
		"one consumer, no backlog": {"a consumer is ", 0, []api.Client{slowed, free}, 0, 1},
		"a node":                   {"the consumers of a node are ", 9, []api.Client{free, free, full}, 1, 2},
		"a node, no backlog":       {"the consumers of a node are ", 0, []api.Client{free}, 0, 0},
	} {
		channel := api.Channel{Name: "c", Depth: test.depth, Withheld: test.who + why,
			Clients: test.clients, ClientCount: int64(len(test.clients)), ReadyCount: 4}
		stats := api.Stats{Health: "OK", Topics: []api.Topic{{Name: "t", Channels: []api.Channel{channel}}}}
		text, _ := read(t, site(t, singleNode(fakeNode{"GET /stats": stats}), admin.Viewer), "/topics/t/c")
		notices := strings.Count(text, "Messages wait while "+channel.Withheld)
		if tags := strings.Count(text, why) - notices; notices != test.notices || tags != test.tags {
			t.Errorf("%s: got %d notices and %d tags, want %d and %d: %s", name, notices, tags, test.notices, test.tags, text)
		}
	}
}
