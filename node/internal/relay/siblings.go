package relay

import (
	"encoding/binary"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

// A worker may be connected to several nodes. A source node names the processes of its consumers
// before an offer, so that the other node can tell which of its own are sibling connections. And it
// is the hub for their progress, which restarts timeouts: see queue.Progress.

// maxTook caps the time in a frameProgress, so that nothing that is computed from it overflows.
const maxTook = 365 * 24 * time.Hour

func appendProcesses(number uint64, all []queue.Process) func([]byte) []byte {
	return func(b []byte) []byte {
		b = binary.AppendUvarint(b, number)
		for _, process := range all {
			b = binary.AppendUvarint(b, uint64(process))
		}
		return b
	}
}

// readProcesses decodes what follows the number in a frameProcesses, and ignores those beyond the limit.
func readProcesses(r *message.Reader) (all []queue.Process) {
	for len(r.Rest) > 0 && !r.Bad && len(all) < queue.MaxProcesses {
		all = append(all, queue.Process(r.Uint()))
	}
	slices.Sort(all)
	return all
}

func appendProgress(number uint64, p queue.Progress) func([]byte) []byte {
	return func(b []byte) []byte {
		b = binary.AppendUvarint(b, number)
		return binary.AppendUvarint(binary.AppendUvarint(b, uint64(p.Process)), uint64(p.Took))
	}
}

// readProgress decodes what follows the number in a frameProgress.
func readProgress(r *message.Reader) queue.Progress {
	return queue.Progress{Process: queue.Process(r.Uint()), Took: time.Duration(min(r.Uint(), uint64(maxTook)))}
}

// nameProcesses sends the other node the worker processes that consume the channel here, if the
// list has changed, so that it can recognize workers that are connected to both nodes. The offer
// that follows flushes the frame. outlet.mu is held.
func (rc *remoteConsumer) nameProcesses() {
	known := rc.processes.Load()
	all, version := queue.SiblingsOf(rc.channel).Processes(known)
	if version != known && rc.session.send((*stream).add, frameProcesses, appendProcesses(rc.number, all)) {
		rc.processes.Store(version)
	}
}

// Progressed tells all subscribed nodes, in the background, of a local worker's progress, such as
// an answer or a TOUCH. They can then restart the timeouts of messages that wait in that worker.
func (o *outlet) Progressed(p queue.Progress) { go o.spread(p, nil) }

// progressed handles another node's report of a worker's progress with a message of this node, such
// as an answer or a TOUCH. It tells the local channel and the other subscribed nodes, which can
// then restart the timeouts of messages that wait in that worker.
func (rc *remoteConsumer) progressed(p queue.Progress) {
	queue.SiblingsOf(rc.channel).NoteProgress(p)
	rc.outlet.spread(p, rc)
}

// spread reports a worker's progress, such as an answer or a TOUCH, to all subscribed nodes except
// from, which is nil for a local worker.
func (o *outlet) spread(p queue.Progress, from *remoteConsumer) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, rc := range o.consumers {
		if rc != from {
			rc.session.send((*stream).send, frameProgress, appendProgress(rc.number, p))
		}
	}
}

// Progressed reports a local worker's progress with a relayed message, such as an answer or a
// TOUCH, to the node that the message came from. tag is the message's RelayTag. It implements
// queue.ProgressWatcher.
func (s *source) Progressed(tag uint32, p queue.Progress) {
	s.mu.Lock()
	defer s.mu.Unlock()
	group := &s.groups[groupIndexOf(tag)]
	group.from.sendProgress(group.number, p)
}

// sendProgress reports a worker's progress, such as an answer or a TOUCH, to the source node, for
// the subscription with this number. Without a stream the report is dropped.
func (u *upstream) sendProgress(number uint64, p queue.Progress) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.stream != nil {
		u.stream.send(frameProgress, appendProgress(number, p))
	}
}
