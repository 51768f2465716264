package backup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// capacityCheck compares what a restore takes with the limits and disks of the nodes.
type capacityCheck struct {
	// rules holds the policies that are in force after the restore.
	rules *policy.Index

	mesh *survey

	// largest is the size of the largest body, in bytes.
	largest int

	// bytes holds for each topic the bytes that are sent to each node, in the order of mesh.nodes.
	bytes map[string][]int64

	// used holds each node's disk use before the restore, in the order of mesh.nodes.
	used []api.Disk
}

func newCapacityCheck(rules *policy.Index, s *survey) *capacityCheck {
	return &capacityCheck{rules: rules, mesh: s, bytes: map[string][]int64{}, used: make([]api.Disk, len(s.nodes))}
}

// storedSize returns about how many bytes a journal takes for a record.
func storedSize(r *Record) int64 { return 32 + int64(len(r.Body)) }

// add counts records towards the disk space and the message size that a restore needs on a node.
func (n *capacityCheck) add(topic string, node int, records []Record) {
	if n.bytes[topic] == nil {
		n.bytes[topic] = make([]int64, len(n.mesh.nodes))
	}
	for i := range records {
		n.bytes[topic][node] += storedSize(&records[i])
		n.largest = max(n.largest, len(records[i].Body))
	}
}

// measure asks the nodes how much disk space their topics use before the restore.
func (n *capacityCheck) measure(ctx context.Context, m *Mesh) error {
	if len(n.mesh.topics()) == 0 {
		return nil
	}
	for i, node := range n.mesh.nodes {
		if err := m.retry(ctx, func() error { return m.Client.Get(ctx, node.HTTP, "/disk", nil, &n.used[i]) }); err != nil {
			return err
		}
	}
	return nil
}

// check returns an error if the restored topics exceed the nodes' options or disks. Exceeding a policy's max-topics or
// max-bytes is an error only when single topics are restored, where it protects others. A full restore just warns.
func (n *capacityCheck) check(c *choice, p *plan) error {
	for i := range n.mesh.nodes {
		if err := n.checkOptions(c, i); err != nil {
			return err
		}
	}
	for _, excess := range append(n.beyondMaxTopics(c), n.beyondMaxBytes(c)...) {
		if !c.whole {
			return errors.New(excess + ": raise that limit first")
		}
		p.note("%s, so clients cannot add more", excess)
	}
	return n.checkDisks(c, p)
}

// checkOptions returns an error if the restore would exceed node i's limits on message size, topics or channels.
func (n *capacityCheck) checkOptions(c *choice, i int) error {
	node := n.mesh.nodes[i]
	if node.MaxMsgSize > 0 && int64(n.largest) > node.MaxMsgSize {
		return fmt.Errorf("the backup has a message of %d bytes: raise --max-msg-size of %s, which is %d", n.largest, node.Name, node.MaxMsgSize)
	}
	target := node.Target
	topics := len(slices.DeleteFunc(slices.Clone(target.Topics), c.has))
	for index, t := range c.Topics {
		if !c.isCreatedOn(index, i, len(n.mesh.nodes)) {
			continue
		}
		topics++
		if limit := target.MaxTopicChannels; limit > 0 && len(t.Channels) > limit {
			return fmt.Errorf("the topic %s has %d channels: raise --max-topic-channels of %s, which is %d", t.Name, len(t.Channels), node.Name, limit)
		}
	}
	if target.MaxTopics > 0 && topics > target.MaxTopics {
		return fmt.Errorf("%s would have %d topics: raise its --max-topics, which is %d", node.Name, topics, target.MaxTopics)
	}
	return nil
}

// beyondMaxTopics returns a sentence for each pattern whose max-topics the restored topics would exceed.
func (n *capacityCheck) beyondMaxTopics(c *choice) (all []string) {
	topics, limits := map[string]bool{}, map[string]int{}
	for _, t := range n.mesh.topics() {
		topics[t.Name] = true
	}
	for _, t := range c.Topics {
		if pattern, limit := n.rules.RulesOf(t.Name).TopicLimit(t.Name); limit > 0 && !topics[t.Name] {
			limits[pattern] = limit
		}
		topics[t.Name] = true
	}
	for _, pattern := range slices.Sorted(maps.Keys(limits)) {
		matching := slices.DeleteFunc(slices.Collect(maps.Keys(topics)), func(topic string) bool { return !policy.Matches(pattern, topic) })
		if len(matching) > limits[pattern] {
			all = append(all, fmt.Sprintf("%s gets %d topics, and has %s=%d", pattern, len(matching), policy.MaxTopics, limits[pattern]))
		}
	}
	return all
}

// beyondMaxBytes returns a sentence for each max-bytes limit that the restore may exceed on some node.
func (n *capacityCheck) beyondMaxBytes(c *choice) (all []string) {
	for i, node := range n.mesh.nodes {
		sums := map[policy.Budget]int64{}
		for topic, sent := range n.bytes {
			if limits := n.rules.For(topic); limits.Homed() { // any node may become its home, and get all of it
				sums[limits.Budget] += sum(sent)
			} else {
				sums[limits.Budget] += n.bytesOn(topic, i)
			}
		}
		for _, t := range n.used[i].Topics {
			if budget := n.rules.For(t.Topic).Budget; sums[budget] > 0 && !c.has(t.Topic) {
				sums[budget] += t.Bytes()
			}
		}
		for budget, bytes := range sums {
			if budget.Bytes > 0 && bytes > budget.Bytes {
				all = append(all, fmt.Sprintf("%s may get %s on %s, which is more than its %s", budget.Pattern, megabytes(bytes), node.Name, policy.MaxBytes))
			}
		}
	}
	slices.Sort(all)
	return all
}

// bytesOn returns the bytes of a topic that a node can expect. The mesh spreads homes and replicas by itself.
func (n *capacityCheck) bytesOn(topic string, node int) int64 {
	if limits := n.rules.For(topic); limits.Replicas > 1 || limits.Homed() {
		return sum(n.bytes[topic]) * int64(max(limits.Replicas, 1)) / int64(len(n.mesh.nodes))
	}
	return n.bytes[topic][node]
}

// checkDisks returns an error if the messages cannot fit, however they are spread.
func (n *capacityCheck) checkDisks(c *choice, p *plan) error {
	const ample = 1 << 50 // this stands for a disk of unknown size, and keeps sums from overflowing
	freeBytes, needed := make([]int64, len(n.mesh.nodes)), make([]int64, len(n.mesh.nodes))
	for i, node := range n.mesh.nodes {
		freeBytes[i] = min(node.Target.Room, ample)
		for _, t := range n.used[i].Topics {
			if c.has(t.Topic) { // an earlier run has stored it
				freeBytes[i] += t.Bytes()
			}
		}
		for topic := range n.bytes {
			needed[i] += n.bytesOn(topic, i)
		}
		if needed[i] > freeBytes[i] {
			p.note("the disk of %s has room for %s of its share of %s, so it may fill up", node.Name, megabytes(freeBytes[i]), megabytes(needed[i]))
		}
	}
	if sum(needed) > sum(freeBytes) {
		return fmt.Errorf("the messages need %s, and the disks have %s beyond their reserve: make room, or add a node", megabytes(sum(needed)), megabytes(sum(freeBytes)))
	}
	for _, topic := range slices.Sorted(maps.Keys(n.bytes)) {
		if limits, bytes := n.rules.For(topic), sum(n.bytes[topic]); !fits(limits, bytes, freeBytes) {
			return fmt.Errorf("too few disks have room for the %s of topic %s, with %v: make room, or add a node", megabytes(bytes), topic, limits.Safety())
		}
	}
	return nil
}

// fits reports whether all replicas of a topic fit on the disks. A topic with a home cannot be split across nodes.
func fits(limits policy.Limits, bytes int64, freeBytes []int64) bool {
	var usable int64
	for _, free := range freeBytes {
		if free >= bytes || !limits.Homed() {
			usable += min(free, bytes)
		}
	}
	return usable >= bytes*int64(max(limits.Replicas, 1))
}

func sum(all []int64) (total int64) {
	for _, n := range all {
		total += n
	}
	return total
}

func megabytes(bytes int64) string { return fmt.Sprintf("%.1f MB", float64(bytes)/1e6) }
