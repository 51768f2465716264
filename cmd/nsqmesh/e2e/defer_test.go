package e2e

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"
)

func TestOnlyDurableTopicsMayDeferForWeeks(t *testing.T) {
	t.Parallel()
	const day = 24 * time.Hour
	node := startNode(t, t.TempDir())
	post(t, node.lookupd("/policy/change?pattern=*"), `{"max-defer":"30d"}`)
	post(t, node.lookupd("/policy/change?pattern=clicks"), `{"durability":"memory"}`)
	for _, c := range []struct {
		topic string
		delay time.Duration
		taken bool
	}{{"orders", 29 * day, true}, {"orders", 31 * day, false}, {"clicks", time.Hour, true}, {"clicks", day, false}} {
		status, _ := request(http.MethodPost, node.nsqd(fmt.Sprintf("/pub?topic=%s&defer=%d", c.topic, c.delay.Milliseconds())), strings.NewReader("x"))
		err := newProducer(t, node.addr.TCP).DeferredPublish(c.topic, c.delay, []byte("x"))
		if (status == http.StatusOK) != c.taken || (err == nil) != c.taken {
			t.Errorf("%+v: got status %d by HTTP and %v by TCP", c, status, err)
		}
	}
}
