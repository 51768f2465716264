package httpapi

import (
	"encoding/json"
	"net/http"
	"strconv"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// FuzzReceived checks that the hand-written answer of /receive is an api.Received with the bodies unchanged.
func FuzzReceived(f *testing.F) {
	for _, body := range []string{"a", `{"a": "\n"}`, "\x00\x1f\n\t\x7f\\", "Müller \u2028 \ufffd", "\xff\xfe", "\xed\xa0\x80"} {
		f.Add(body, int64(1767366245123456789))
	}
	f.Fuzz(func(t *testing.T, body string, timestamp int64) {
		messages := []message.Message{{ID: 1, Body: "first"}, {ID: 2, Body: body, Attempts: 3, Timestamp: timestamp}}
		appendReceipt := func(to []byte, i int) []byte { return strconv.AppendInt(to, int64(i), 10) }
		text := appendReceived([]byte("{"), messages, appendReceipt, jobLimits{maxAttempts: 5}, []string{body})
		var got api.Received
		if err := json.Unmarshal(text, &got); err != nil || len(got.Messages) != 2 || got.MaxAttempts != 5 {
			t.Fatalf("%s: %v", text, err)
		}
		m := got.Messages[1]
		read := string(m.Base64)
		if m.Body != nil {
			read = *m.Body
		}
		sameFields := m.ID == messages[1].ID.String() && m.Receipt == "1" && m.Attempts == 3 && m.Timestamp.Equal(time.Unix(0, timestamp))
		if read != body || (m.Body != nil) != utf8.ValidString(body) || !sameFields {
			t.Errorf("%q is sent as %s", body, text)
		}
	})
}

func TestStatusOfSeveralReceipts(t *testing.T) {
	for _, c := range []struct {
		causes                  []node.Cause
		status, accepted, stale int
	}{
		{[]node.Cause{"", ""}, http.StatusOK, 2, 0},
		{[]node.Cause{"ended", ""}, http.StatusOK, 1, 1},
		{[]node.Cause{"timed_out", "node_gone"}, http.StatusGone, 0, 2},
		{[]node.Cause{"", "unanswered", "ended"}, http.StatusServiceUnavailable, 1, 1},
	} {
		got, status := resultOf(make([]node.Receipt, len(c.causes)), c.causes)
		if status != c.status || got.Accepted != c.accepted || len(got.Stale) != c.stale || (got.Message == "") != (status == http.StatusOK) {
			t.Errorf("%q gives %d %+v", c.causes, status, got)
		}
	}
}
