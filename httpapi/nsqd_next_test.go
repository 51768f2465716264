package httpapi

import (
	"net/http/httptest"
	"testing"
	"time"
)

func TestFinishWaitsForTheNextJobsNoLongerThanAsked(t *testing.T) {
	n := newTestNode(t, func(o *NsqdOptions) { o.MaxRdyCount, o.MsgTimeout, o.MaxMsgTimeout = 10, time.Minute, time.Hour })
	for wait, want := range map[string]time.Duration{"": 0, "&wait=100ms": 100 * time.Millisecond, "&wait=1s": time.Second, "&wait=20s": time.Second} {
		poll := n.api.nextPollOf(httptest.NewRequest("POST", "/finish?next=1&topic=t&channel=c"+wait, nil), nil)
		if poll == nil || poll.Wait != want {
			t.Errorf("%q gives the poll %+v, want a wait of %v", wait, poll, want)
		}
	}
}
