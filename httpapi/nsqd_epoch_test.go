package httpapi

import (
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

func TestInvalidEpochIsRefusedBeforeAnythingIsCreated(t *testing.T) {
	n := newTestNode(t)
	const badProducer, badNumber = "needs a producer", "needs a decimal number"
	for epoch, want := range map[string]string{
		"": badProducer, "0.1": badProducer, ".1": badProducer, "0x1.1": badProducer, "10000000000000000.1": badProducer,
		"ab": badNumber, "ab.": badNumber, "ab.-1": badNumber, "ab.1.2": badNumber, "ab.18446744073709551616": badNumber,
	} {
		for _, route := range []string{"/pub?", "/mpub?", "/cancel?id=7&"} {
			w := n.post(route+"topic=t&producer_epoch="+epoch, "job")
			if w.Code != http.StatusBadRequest || !strings.Contains(w.Body.String(), "INVALID_PRODUCER_EPOCH: it "+want) {
				t.Errorf("%s with %q: got %d %s", route, epoch, w.Code, w.Body)
			}
		}
	}
	if got := n.names(); got != "" {
		t.Errorf("the node has %s", got)
	}
}

func TestPublishThatWasGivenUpCountsAsNoRefusal(t *testing.T) {
	var counted []api.Reason
	n := newTestNode(t, func(o *NsqdOptions) {
		o.Publish = func(*queue.Topic, []message.Message) error { return node.ErrGivenUp }
		o.Refused = func(_ string, reason api.Reason, _ error) { counted = append(counted, reason) }
	})
	if w := n.post("/pub?topic=t&producer_epoch=ab.0", "job"); w.Code != http.StatusConflict {
		t.Errorf("got %d %s", w.Code, w.Body)
	}
	n.post("/pub?topic=t&producer_epoch=ab", "job")
	if !slices.Equal(counted, []api.Reason{api.RefusedInvalid}) {
		t.Errorf("counted %q, want only the invalid epoch", counted)
	}
}

func FuzzEpoch(f *testing.F) {
	for _, text := range []string{"9f86d081884c7d65.0", "0A.007", "ffffffffffffffff.18446744073709551615", "0.1", "+1.1", "1_0.1", "1.1.", ""} {
		f.Add(text)
	}
	form := regexp.MustCompile(`^0*([1-9a-fA-F][0-9a-fA-F]*)\.0*([0-9]+)$`)
	f.Fuzz(func(t *testing.T, text string) {
		q := params{raw: "producer_epoch=" + url.QueryEscape(text), escaped: true}
		epoch, parts := q.epoch(), form.FindStringSubmatch(text)
		if q.err != nil {
			if fits := parts != nil && len(parts[1]) <= 16 && len(parts[2]) < 20; fits || epoch != (node.Epoch{}) {
				t.Errorf("got %+v and %v", epoch, q.err)
			}
		} else if parts == nil || fmt.Sprintf("%x.%d", epoch.Producer, epoch.Number) != strings.ToLower(parts[1])+"."+parts[2] {
			t.Errorf("got %+v", epoch)
		}
	})
}
