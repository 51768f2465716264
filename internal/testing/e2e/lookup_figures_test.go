package e2e

import (
	"encoding/binary"
	"flag"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

var lookupNsqds = flag.Int("lookup-nsqds", 0, "run TestLookupFigures with this number of played nsqds")

// nsqdHeartbeat is the time within which the nsqds of a fleet connect to a lookup that has started.
const nsqdHeartbeat = 15 * time.Second

// TestLookupFigures measures a node and a stock nsqlookupd side by side, as the lookups of one fleet.
func TestLookupFigures(t *testing.T) {
	if *lookupNsqds == 0 {
		t.Skip("needs -lookup-nsqds")
	}
	for _, level := range []string{"info", "error"} {
		t.Run("log-level="+level, func(t *testing.T) {
			node, stock := startNode(t, t.TempDir(), "--log-level="+level), startStock(t, "nsqlookupd", "--log-level="+level)
			var ours, theirs time.Duration
			var playing sync.WaitGroup
			playing.Go(func() { ours = playNsqds(t, node.addr.LookupTCP) })
			playing.Go(func() { theirs = playNsqds(t, stock.addr.TCP) })
			playing.Wait()
			reportLookup(t, "node", node, ours)
			reportLookup(t, "stock", stock, theirs)
		})
	}
}

func reportLookup(t *testing.T, name string, p *process, slowest time.Duration) {
	if listed := strings.Count(get(t, "http://"+p.addr.LookupHTTP+"/lookup?topic=t4"), "tcp_port"); listed != *lookupNsqds {
		t.Errorf("%s lists %d nsqds", name, listed)
	}
	t.Logf("%s: %.2f s of CPU, %d MB, slowest answer %s", name, cpuOf(t, []*process{p}).Seconds(), p.resident(), formatDuration(slowest))
}

// playNsqds registers the fleet, and returns how long the slowest answer took.
func playNsqds(t *testing.T, lookup string) time.Duration {
	slowest := make([]time.Duration, *lookupNsqds)
	var playing sync.WaitGroup
	for i := range slowest {
		playing.Go(func() {
			time.Sleep(nsqdHeartbeat * time.Duration(i) / time.Duration(len(slowest)))
			var err error
			if slowest[i], err = playNsqd(t, lookup, i, 5); err != nil {
				t.Error(err)
			}
		})
	}
	playing.Wait()
	return slices.Max(slowest)
}

// playNsqd registers some topics of three channels, name after name, and stays connected until the test ends.
func playNsqd(t *testing.T, lookup string, number, topics int) (slowest time.Duration, err error) {
	conn, err := net.Dial("tcp", lookup)
	if err != nil {
		return 0, err
	}
	t.Cleanup(func() { conn.Close() })
	conn.SetDeadline(time.Now().Add(time.Minute))
	self := fmt.Sprintf(`{"broadcast_address":"127.2.%d.%d","tcp_port":4150,"http_port":4151,"version":"1.3.0"}`, number/250, number%250+1)
	commands := []string{"  V1IDENTIFY\n" + string(binary.BigEndian.AppendUint32(nil, uint32(len(self)))) + self}
	for i := range 3 * topics {
		commands = append(commands, fmt.Sprintf("REGISTER t%d c%d\n", i/3, i%3))
	}
	for _, command := range append(commands, "PING\n") {
		began := time.Now()
		io.WriteString(conn, command)
		var size int32
		if err := binary.Read(conn, binary.BigEndian, &size); err != nil {
			return 0, err
		}
		if _, err := io.CopyN(io.Discard, conn, int64(size)); err != nil {
			return 0, err
		}
		slowest = max(slowest, time.Since(began))
	}
	return slowest, nil
}
