package servertest_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/cmd/server"
	"github.com/nsqmesh/nsqmesh/cmd/server/servertest"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

func TestCleanStopAnswersEveryStoredPublish(t *testing.T) {
	n := servertest.Start(t, func(o *server.Options) {
		o.StopGrace = time.Minute
		o.Policies = []policy.Rule{{Pattern: "durable*", Policy: policy.Policy{"durability": "fsync"}}}
	})
	var acknowledged atomic.Int64
	for range 3 {
		before, ended := acknowledged.Load(), make(chan struct{})
		go func() {
			defer close(ended)
			publishUntilFailure(n.TCP, &acknowledged, "durable1", "memory", "durable2")
		}()
		testkit.Wait(t, "publishes", func() bool { return acknowledged.Load() > before+500 })
		n.Stop()
		<-ended
		n.Restart()
	}
	testkit.Retry(t, func() error {
		resp, err := http.Get("http://" + n.HTTP + "/stats?format=json")
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		var stats api.Stats
		if err := json.NewDecoder(resp.Body).Decode(&stats); err != nil {
			return err
		}
		stored := int64(0)
		for _, topic := range stats.Topics {
			stored += topic.Depth
		}
		if stored != acknowledged.Load() {
			return fmt.Errorf("%d messages are stored, and %d have an OK", stored, acknowledged.Load())
		}
		return nil
	})
}

// publishUntilFailure sends rounds of pipelined publishes, and counts the OKs until the connection ends.
func publishUntilFailure(address string, acknowledged *atomic.Int64, topics ...string) {
	conn, err := net.Dial("tcp", address)
	if err != nil {
		return
	}
	defer conn.Close()
	const round = 90
	for out := bytes.NewBufferString("  V2"); ; out.Reset() {
		for i := range round {
			_, _ = nsq.Publish(topics[i%len(topics)], []byte("x")).WriteTo(out)
		}
		_, _ = conn.Write(out.Bytes()) // the read fails too
		for range round {
			_, answer, err := nsq.ReadUnpackedResponse(conn, 0)
			if err != nil {
				return
			}
			if string(answer) == "OK" {
				acknowledged.Add(1)
			}
		}
	}
}
