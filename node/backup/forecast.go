package backup

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/node/policy"
)

// A restore drops no message that the old mesh would have delivered. It works out what each node's policies would do to that node's share
// once the topics are open, and turns off the settings that would do harm. A policy of the mesh overrides that of a config file.

const (
	whenFull    = "when-full"
	messageTTL  = "message-ttl"
	filter      = "filter"
	maxAttempts = "max-attempts"
)

// harmless holds the value that turns off each setting that a forecast can blame.
var harmless = policy.Policy{whenFull: "refuse", messageTTL: "0", filter: "off", maxAttempts: "0"}

// forecast finds out what the policies will do to the restored messages.
type forecast struct {
	backup *choice

	// original holds the policies of the backup, which apply to the old names of topics.
	original *policy.Index

	// nodeRules holds each node's policies after the restore. Their config files may differ.
	nodeRules []*policy.Index

	queues map[queueAt]*queueForecast

	// retained counts the bytes that a topic retains on a node, to compare them with retain-bytes.
	retained map[queueAt]int64

	// harmful holds the settings that must be turned off, each with its present value.
	harmful map[setting]string

	// dropped counts the messages of a queue that a setting will drop, and would have dropped in the
	// old mesh too.
	dropped map[setting]int64

	// full holds the topics that will refuse publishes, because they exceed max-depth.
	full map[string]bool

	// expiring holds the topics that will lose retained messages.
	expiring map[string]bool
}

// setting is one setting of the policy for a pattern.
type setting struct{ pattern, name string }

func compareSettings(a, b setting) int {
	return cmp.Or(cmp.Compare(a.pattern, b.pattern), cmp.Compare(a.name, b.name))
}

// queueAt is a channel on one node or, without a name, its topic.
type queueAt struct {
	node           int
	topic, channel string
}

// queueForecast is the prediction for one queue on one node.
type queueForecast struct {
	// before and after are the queue's policies in the backup and after the restore.
	before, after policy.Limits

	// settings lists the settings of after, each with the pattern that sets it.
	settings []policy.Effective

	// messages counts the unfinished messages so far, including deferred ones.
	messages int64
}

// newForecast returns an empty prediction of what each node's policies will do to the restored messages.
func newForecast(c *choice, p *plan, s *survey) *forecast {
	return &forecast{
		backup: c, original: policy.NewIndex(withoutMarks(c.Policies)), nodeRules: p.inForceOnEach(s),
		queues: map[queueAt]*queueForecast{}, retained: map[queueAt]int64{},
		harmful: map[setting]string{}, dropped: map[setting]int64{}, full: map[string]bool{}, expiring: map[string]bool{},
	}
}

// queue returns the prediction for one queue on one node, which begins with its policy before and after the restore.
func (f *forecast) queue(at queueAt) *queueForecast {
	if f.queues[at] == nil {
		final := f.nodeRules[at.node]
		f.queues[at] = &queueForecast{
			before: f.original.ForChannel(f.backup.oldName[at.topic], at.channel), after: final.ForChannel(at.topic, at.channel),
			settings: final.RulesOf(at.topic).EffectiveForChannel(at.topic, at.channel),
		}
	}
	return f.queues[at]
}

// add counts records towards the queues of the nodes that will get them.
func (f *forecast) add(t Topic, records []Record) {
	now := time.Now().UnixNano()
	hasHome := f.queue(queueAt{topic: t.Name}).after.Homed()
	for i := range records {
		receiver := nodeOf(t.Name, records[i].Source, len(f.nodeRules))
		for node := range f.nodeRules {
			if hasHome || node == receiver { // a home may be on any node
				f.addRecord(t, node, &records[i], now)
			}
		}
	}
}

// addRecord counts a restored message towards each queue that will hold it on a node. A message that still waits in the
// topic counts for all channels.
func (f *forecast) addRecord(t Topic, node int, r *Record, now int64) {
	if r.Retained {
		f.addRetained(queueAt{node, t.Name, ""}, r, now)
	}
	for _, p := range r.Channels {
		f.addUnfinished(queueAt{node, t.Name, p.Channel}, r, p.Progress, now)
	}
	if !r.Waiting {
		return
	}
	for _, c := range t.Channels {
		f.addUnfinished(queueAt{node, t.Name, c.Name}, r, r.Progress, now)
	}
	if len(t.Channels) == 0 {
		f.addUnfinished(queueAt{node, t.Name, ""}, r, r.Progress, now)
	}
}

// addUnfinished predicts what a queue's policy will do to one more restored message. A setting that would drop it is
// marked to be turned off. If the old policy would have dropped it too, the loss is only counted.
func (f *forecast) addUnfinished(at queueAt, r *Record, p Progress, now int64) {
	q := f.queue(at)
	q.messages++
	switch {
	case q.after.MaxDepth == 0 || q.messages <= q.after.MaxDepth:
	case q.after.DropOldest:
		f.markHarmful(at, whenFull)
	default:
		f.full[at.topic] = true
	}
	switch names := droppingSettings(&q.after, r, p, now); {
	case names == nil:
	case droppingSettings(&q.before, r, p, now) == nil:
		f.markHarmful(at, names...)
	case at.node == 0 || !q.after.Homed(): // a topic with a home is forecast for every node, but counts only once
		f.dropped[setting{patternOf(at.topic, at.channel), names[0]}]++
	}
}

// addRetained counts a message towards retain-bytes, and notes its topic if retention would remove restored history.
func (f *forecast) addRetained(at queueAt, r *Record, now int64) {
	limits, bytes := &f.queue(at).after, storedSize(r)
	if limits.Replicas > 1 && !limits.Homed() { // the replicas of all journals on a node count together
		// Node 0 stands for the average node, which has its share of all copies.
		at.node, bytes = 0, bytes*int64(limits.Replicas)/int64(len(f.nodeRules))
	}
	f.retained[at] += bytes
	tooOld := !limits.Retains() || (limits.Retain > 0 && now-r.Timestamp > int64(limits.Retain))
	tooLarge := limits.RetainBytes > 0 && f.retained[at] > limits.RetainBytes
	finished := !r.Waiting && len(r.Channels) == 0
	if (tooOld && finished) || (tooLarge && f.backup.Contents[at.topic].Retained > 0) {
		f.expiring[at.topic] = true
	}
}

// markHarmful records settings that would drop messages of a queue. When single topics are restored, it narrows their
// pattern to this topic, so that they stay on for all others.
func (f *forecast) markHarmful(at queueAt, names ...string) {
	for _, e := range f.queue(at).settings {
		if !slices.Contains(names, e.Setting) {
			continue
		}
		if _, channels := policy.SplitPattern(e.Pattern); !f.backup.whole {
			e.Pattern = patternOf(at.topic, channels)
		}
		f.harmful[setting{e.Pattern, e.Setting}] = e.Value
	}
}

// droppingSettings returns the settings that would drop a message instead of delivering it.
func droppingSettings(limits *policy.Limits, r *Record, p Progress, now int64) (names []string) {
	if limits.MessageTTL > 0 && max(now, p.Due)-r.Timestamp > int64(limits.MessageTTL) {
		names = append(names, messageTTL)
	}
	if passes, _ := limits.Filter.Passes(r.Body); !passes {
		names = append(names, filter)
	}
	if limits.MaxAttempts > 0 && limits.DeadLetter == "" && p.Attempts >= limits.MaxAttempts {
		names = append(names, maxAttempts)
	}
	return names
}

// applyTo changes a restore's plan to turn off the settings that would drop restored messages, and warns the user of
// the losses that remain.
func (f *forecast) applyTo(p *plan) {
	for _, s := range slices.SortedFunc(maps.Keys(f.harmful), compareSettings) {
		p.turnOff(s, f.harmful[s])
	}
	for _, s := range slices.SortedFunc(maps.Keys(f.dropped), compareSettings) {
		p.note("%s will drop %d of the messages of %s, as it would have in the old mesh", s.name, f.dropped[s], s.pattern)
	}
	p.noteAbout(slices.Collect(maps.Keys(f.full)), "a node gets more of %s than max-depth, and refuses publishes until consumers have caught up")
	p.noteAbout(slices.Collect(maps.Keys(f.expiring)), "finished messages of %s expire by retain or retain-bytes, and cannot be replayed")
}

// turnOff disables a setting that has the given value, and adds a note with the command that enables it again.
func (p *plan) turnOff(s setting, value string) {
	why := s.name + "=" + value + " would drop restored messages"
	undo := "unset '" + s.pattern + "' " + s.name
	if s.name == whenFull {
		why = "a node now has more messages than max-depth"
	}
	if p.rules.Of(s.pattern)[s.name] != "" {
		undo = "change '" + s.pattern + "' " + s.name + "=" + value
	}
	p.set(s.pattern, policy.Policy{s.name: harmless[s.name]})
	p.note("%s gets %s=%s, because %s; once they are consumed, run nsqmesh policy %s", s.pattern, s.name, harmless[s.name], why, undo)
}
