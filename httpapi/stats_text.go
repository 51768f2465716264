package httpapi

import (
	"cmp"
	"fmt"
	"net"
	"runtime"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/safetext"
)

// statsText renders /stats in stock's layout. Scripts read it with regular expressions, so every space counts.
func statsText(s *api.Stats, now time.Time) []byte {
	var b strings.Builder
	start := time.Unix(s.StartTime, 0)
	fmt.Fprintf(&b, "nsqd v%s (built w/%s)\n", s.Version, runtime.Version())
	fmt.Fprintf(&b, "start_time %s\n", start.Format(time.RFC3339))
	fmt.Fprintf(&b, "uptime %s\n", now.Sub(start))
	fmt.Fprintf(&b, "\nHealth: %s\n", s.Health)
	if m := s.Memory; m != nil {
		row := func(name string, value uint64) { fmt.Fprintf(&b, "   %-25s\t%d\n", name, value) }
		b.WriteString("\nMemory:\n")
		row("heap_objects", m.HeapObjects)
		row("heap_idle_bytes", m.HeapIdleBytes)
		row("heap_in_use_bytes", m.HeapInUseBytes)
		row("heap_released_bytes", m.HeapReleasedBytes)
		row("gc_pause_usec_100", m.GCPauseUsec100)
		row("gc_pause_usec_99", m.GCPauseUsec99)
		row("gc_pause_usec_95", m.GCPauseUsec95)
		row("next_gc_bytes", m.NextGCBytes)
		row("gc_total_runs", uint64(m.GCTotalRuns))
	}
	if len(s.Topics) == 0 {
		b.WriteString("\nTopics: None\n")
	} else {
		b.WriteString("\nTopics:")
	}
	for i := range s.Topics {
		t := &s.Topics[i]
		fmt.Fprintf(&b, "\n%s[%-15s] depth: %-5d be-depth: %-5d msgs: %-8d e2e%%: %s\n",
			pausedText(t.Paused), t.Name, t.Depth, t.BackendDepth, t.MessageCount, latencyText(t.Latency))
		for k := range t.Channels {
			c := &t.Channels[k]
			fmt.Fprintf(&b, "   %s[%-25s] depth: %-5d be-depth: %-5d inflt: %-4d def: %-4d re-q: %-5d timeout: %-5d msgs: %-8d e2e%%: %s\n",
				pausedText(c.Paused), c.Name, c.Depth, c.BackendDepth, c.InFlight, c.Deferred, c.RequeueCount, c.TimeoutCount,
				c.MessageCount, latencyText(c.Latency))
			for _, r := range c.Relayed {
				fmt.Fprintf(&b, "        [%-21s] relayed in: %-8d out: %d\n", r.Node, r.Received, r.Sent)
			}
			for l := range c.Clients {
				b.WriteString("        " + clientText(&c.Clients[l], now))
			}
		}
	}
	if len(s.Producers) == 0 {
		b.WriteString("\nProducers: None\n")
	} else {
		b.WriteString("\nProducers:\n")
	}
	for i := range s.Producers {
		b.WriteString("   " + clientText(&s.Producers[i], now))
	}
	return []byte(b.String())
}

func pausedText(paused bool) string {
	if paused {
		return "*P "
	}
	return "   "
}

// clientText shows what a client has published or, if that is nothing, what it has consumed.
func clientText(c *api.Client, now time.Time) string {
	_, port, _ := net.SplitHostPort(c.RemoteAddress) // empty on a Unix socket
	head := fmt.Sprintf("[%-21s] ", safetext.OneLine(fmt.Sprintf("%s %s:%s %s", cmp.Or(c.Version, "V2"), c.Hostname, port, c.UserAgent)))
	connected := now.Sub(time.Unix(c.Connected, 0)).Truncate(time.Second)
	if len(c.PubCounts) == 0 {
		return head + fmt.Sprintf("state: %d inflt: %-4d rdy: %-4d fin: %-8d re-q: %-8d msgs: %-8d connected: %s\n",
			c.State, c.InFlight, c.ReadyCount, c.FinishCount, c.RequeueCount, c.MessageCount, connected)
	}
	p := c.PubCounts[0]
	return head + fmt.Sprintf("msgs: %-8d topics: %s=%d connected: %s\n", p.Count, p.Topic, p.Count, connected)
}

// latencyText lists the percentiles for the text form of /stats, each in the unit that suits it.
func latencyText(l api.Latency) string {
	var values []string
	for _, p := range l.Percentiles {
		switch ns := p.Value; {
		case ns > 1e9:
			values = append(values, fmt.Sprintf("%.1fs", ns/1e9))
		case ns > 1e6:
			values = append(values, fmt.Sprintf("%.1fms", ns/1e6))
		case ns > 1e3:
			values = append(values, fmt.Sprintf("%.1fus", ns/1e3))
		default:
			values = append(values, fmt.Sprintf("%.1fns", ns))
		}
	}
	return strings.Join(values, ", ")
}
