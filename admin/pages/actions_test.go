package pages

import (
	"net/http"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/admin"
)

func TestDialogShowsThePlanBeforeAnyLoss(t *testing.T) {
	deleted := false
	h := site(t, singleNode(fakeNode{
		"GET /lookup": struct{}{}, "POST /topic/tombstone": nil,
		"POST /topic/delete": func(*http.Request) any { deleted = true; return nil },
	}), admin.AdminRole)
	const loss, form = "This drops 4 messages of orders: 4 waiting", "topic=orders&node=n1&delete=1"
	for _, kind := range []string{"delete-topic", "empty-topic", "drop-waiting"} {
		if text, _ := read(t, h, "/actions/"+kind+"?topic=orders"); !strings.Contains(text, loss) {
			t.Errorf("%s: %s", kind, text)
		}
	}
	if text := send(t, h, "/actions/tombstone", form); !strings.Contains(text, loss) || deleted {
		t.Errorf("a loss that was chosen in the form is not shown first: %s", text)
	}
	if text := send(t, h, "/actions/tombstone", form+"&consent=delete"); !deleted {
		t.Errorf("not deleted after the consent: %s", text)
	}
}

func TestNoActionReturnsToAPageThatItMayHaveRemoved(t *testing.T) {
	p := &Pages{}
	for _, tc := range []struct {
		kind                 admin.Kind
		topic, channel, want string
	}{
		{admin.DeleteTopic, "t", "", "/topics"},
		{admin.DeleteChannel, "t", "c", "/topics/t"},
		{admin.DeleteChannel, "t#ephemeral", "c", "/topics"},
		{admin.Disconnect, "t", "c#ephemeral", "/topics/t"},
		{admin.Disconnect, "t", "c", "/topics/t/c"},
	} {
		act := admin.Action{Kind: tc.kind, Topic: tc.topic, Channel: tc.channel}
		if got := p.pageAfter(act, false, p.channelLink(tc.topic, tc.channel)); got != tc.want {
			t.Errorf("%v ends on %s", tc, got)
		}
	}
	if text := send(t, site(t, singleNode(nil), admin.AdminRole), "/actions/delete-topic", "topic=old"); !strings.Contains(text, "old is already gone") {
		t.Errorf("a repeated delete ends on: %s", text)
	}
}

func TestActionDoesNotRunIfItsWarningsAreUnknown(t *testing.T) {
	var posted []string
	node := withPolicies(&posted)
	node["POST /policy/preview"] = failure(http.StatusInternalServerError)
	text := send(t, site(t, node, admin.AdminRole), "/actions/delete-policy", "pattern=ord*")
	if len(posted) > 0 || !strings.Contains(text, "FAILED") {
		t.Errorf("the node got %q, and the page says %s", posted, text)
	}
}
