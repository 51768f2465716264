package pages

import (
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/access"
)

func TestNoPageDeniesMessagesThatItCouldNotSearch(t *testing.T) {
	denials := map[string]string{
		"/search?q=farid":                     "message or event matches",
		"/messages?text=farid":                "No message matches",
		"/messages?state=waiting":             "No waiting message",
		"/messages?state=dead":                "No dead letter",
		"/messages?state=dead&error=farid":    "No letter has",
		"/dead-letters":                       "0 dead letters",
		"/dead-letters?error=farid":           "No letter has",
		"/dead-letters/send-back?error=farid": "No such letter was found",
	}
	for name, answer := range map[string]any{
		"":                     api.Found{},
		"a node is missing":    api.Found{Missing: []api.Unsearched{{Node: "n2", Reason: "is down"}}},
		"letters are withheld": api.Found{Withheld: true},
		"the search fails":     failure(500),
	} {
		h, isWhole := site(t, singleNode(fakeNode{"GET /messages/find": answer}), admin.AdminRole), name == ""
		for path, denial := range denials {
			if text := plain(serve(t.Context(), h, "GET", path)); strings.Contains(text, denial) != isWhole {
				t.Errorf("%s: %s says %s", name, path, text)
			}
		}
		if page := serve(t.Context(), h, "GET", "/search?q=orders"); !strings.Contains(page, `"/topics/orders"`) || strings.Contains(page, "<title>orders") != isWhole {
			t.Errorf("%s: a topic's name must lead straight to it only if no message can have that word: %s", name, plain(page))
		}
	}
}

func TestAQuestionShowsBodiesOnlyToThoseWhoMayReadThem(t *testing.T) {
	const id = "00000000000000a1"
	node := singleNode(fakeNode{
		"GET /stats":         api.Stats{Health: "OK", Topics: []api.Topic{{Name: "orders", Channels: []api.Channel{{Name: "billing", InFlight: 1}}}}},
		"GET /messages/find": api.Found{Messages: []api.FoundMessage{{Topic: "orders", ID: id, Body: new("a secret")}}},
	})
	for _, mayRead := range []bool{true, false} {
		who := access.Principal{Role: access.Admin}
		if !mayRead {
			who = who.Without(access.Consume)
		}
		text, _ := read(t, siteFor(node, who), "/actions/requeue?topic=orders&channel=billing&id="+id)
		if !strings.Contains(text, id) || strings.Contains(text, "a secret") != mayRead || strings.Contains(text, "not in this queue") {
			t.Errorf("may read: %t; the question is %s", mayRead, text)
		}
	}
}
