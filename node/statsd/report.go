package statsd

import (
	"maps"
	"strconv"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/names"
)

// report packs the lines of one push into datagrams.
type report struct {
	prefix  string
	limit   int // of a datagram
	packets [][]byte
	line    []byte // reused for each line

	before, now counters

	// backlogs says for each gauge of messages or clients whether it is above 0.
	backlogs map[string]bool
}

// counters holds the values of one report by name. Deleted topics and channels are not in the next one, so a topic that is
// created again starts from zero.
type counters map[string]uint64

func (p *Pusher) report() [][]byte { return p.reportOf(p.source.Stats("", "")) }

// reportOf returns the datagrams for some statistics, and remembers their values for the next report.
func (p *Pusher) reportOf(topics []api.Topic) [][]byte {
	r := &report{prefix: p.o.Prefix, limit: p.o.PacketSize, before: p.before, now: counters{}, backlogs: map[string]bool{}}
	for _, t := range topics {
		if p.o.ExcludeEphemeral && names.Ephemeral(t.Name) {
			continue
		}
		r.topic(&t)
		for i := range t.Channels {
			if c := &t.Channels[i]; !p.o.ExcludeEphemeral || !names.Ephemeral(c.Name) {
				r.channel(t.Name, c)
			}
		}
	}
	if p.o.MemStats {
		r.memory(ReadMemory())
	}
	for name := range p.backlogs {
		if _, exists := r.backlogs[name]; !exists { // its queue has left, and the server would keep the last value
			r.gauge(name, 0)
		}
	}
	maps.DeleteFunc(r.backlogs, func(_ string, positive bool) bool { return !positive })
	p.before, p.backlogs = r.now, r.backlogs
	return r.packets
}

func (r *report) topic(t *api.Topic) {
	scope := "topic." + t.Name + "."
	r.counter(scope+"message_count", uint64(t.MessageCount))
	r.counter(scope+"message_bytes", uint64(t.MessageBytes))
	r.backlog(scope+"depth", t.Depth)
	r.backlog(scope+"backend_depth", t.BackendDepth)
	r.latency(scope, t.Latency)
}

func (r *report) channel(topic string, c *api.Channel) {
	scope := "topic." + topic + ".channel." + c.Name + "."
	r.counter(scope+"message_count", uint64(c.MessageCount))
	r.backlog(scope+"depth", c.Depth)
	r.backlog(scope+"backend_depth", c.BackendDepth)
	r.backlog(scope+"in_flight_count", c.InFlight)
	r.backlog(scope+"deferred_count", c.Deferred)
	r.counter(scope+"requeue_count", uint64(c.RequeueCount))
	r.counter(scope+"timeout_count", uint64(c.TimeoutCount))
	r.backlog(scope+"clients", c.ClientCount)
	r.latency(scope, c.Latency)
}

func (r *report) latency(scope string, l api.Latency) {
	for _, p := range l.Percentiles {
		percent := strconv.FormatFloat(p.Quantile*100, 'f', 0, 64)
		r.gauge(scope+"e2e_processing_latency_"+percent, int64(p.Value))
	}
}

func (r *report) memory(m api.Memory) {
	r.gauge("mem.heap_objects", int64(m.HeapObjects))
	r.gauge("mem.heap_idle_bytes", int64(m.HeapIdleBytes))
	r.gauge("mem.heap_in_use_bytes", int64(m.HeapInUseBytes))
	r.gauge("mem.heap_released_bytes", int64(m.HeapReleasedBytes))
	r.gauge("mem.gc_pause_usec_100", int64(m.GCPauseUsec100))
	r.gauge("mem.gc_pause_usec_99", int64(m.GCPauseUsec99))
	r.gauge("mem.gc_pause_usec_95", int64(m.GCPauseUsec95))
	r.gauge("mem.next_gc_bytes", int64(m.NextGCBytes))
	r.counter("mem.gc_runs", uint64(m.GCTotalRuns))
}

// counter reports the difference since the last push. A lower value belongs to a topic or channel that was created again
// in between, so all of it is new.
func (r *report) counter(name string, value uint64) {
	r.now[name] = value
	if last := r.before[name]; last <= value {
		value -= last
	}
	r.add(name, strconv.AppendUint(nil, value, 10), "|c\n")
}

// backlog reports a gauge that must return to 0 when its queue is gone.
func (r *report) backlog(name string, value int64) {
	r.backlogs[name] = value > 0
	r.gauge(name, value)
}

func (r *report) gauge(name string, value int64) {
	r.add(name, strconv.AppendInt(nil, value, 10), "|g\n")
}

// add writes a line into the last datagram, or a new one if it does not fit.
func (r *report) add(name string, value []byte, kind string) {
	line := append(append(r.line[:0], r.prefix...), name...)
	line = append(append(append(line, ':'), value...), kind...)
	r.line = line
	last := len(r.packets) - 1
	if last < 0 || len(r.packets[last])+len(line) > r.limit {
		r.packets = append(r.packets, make([]byte, 0, max(r.limit, len(line))))
		last++
	}
	r.packets[last] = append(r.packets[last], line...)
}
