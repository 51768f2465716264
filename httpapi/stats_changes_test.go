package httpapi

import (
	"encoding/json"
	"slices"
	"testing"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

func TestStatsSince(t *testing.T) {
	n := newTestNode(t)
	ask := func(cursor string) (s api.Stats, topics []string) {
		t.Helper()
		if err := json.Unmarshal(n.get("/stats?format=json&since="+cursor).Body.Bytes(), &s); err != nil {
			t.Fatal(err)
		}
		for _, topic := range s.Topics {
			topics = append(topics, topic.Name)
		}
		slices.Sort(topics)
		return s, topics
	}
	for _, name := range []string{"a", "b", "c"} {
		n.post("/topic/create?topic="+name, "")
	}
	first, topics := ask("")
	if first.Since != "" || first.Cursor == "" || len(topics) != 3 {
		t.Fatalf("at first: %+v", first)
	}
	if s, topics := ask(first.Cursor); len(topics)+len(s.Deleted) != 0 || s.Since != first.Cursor {
		t.Errorf("without a change: %+v", s)
	}
	n.post("/pub?topic=b", "x")
	n.post("/topic/delete?topic=c", "")
	n.post("/topic/pause?topic=a", "")
	for range 2 { // one client's request does not hide changes from another
		if s, topics := ask(first.Cursor); !slices.Equal(topics, []string{"a", "b"}) || !slices.Equal(s.Deleted, []string{"c"}) {
			t.Errorf("after changes: %+v", s)
		}
	}
	for _, cursor := range []string{"other-1", first.Cursor + "999", "-"} {
		if s, topics := ask(cursor); s.Since != "" || len(topics) != 2 {
			t.Errorf("%q gets %+v", cursor, s)
		}
	}
}
