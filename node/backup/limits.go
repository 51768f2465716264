package backup

import (
	"context"
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// A restore drops no message that the old mesh would have delivered. The settings that drop are off while messages arrive, also those of
// config files, which a policy of the mesh with the same pattern overrides. Meanwhile the restore notes what each node's final policies
// would do to what that node gets, and leaves off the settings that would do harm.

const (
	whenFull    = "when-full"
	messageTTL  = "message-ttl"
	filter      = "filter"
	maxAttempts = "max-attempts"
)

// harmless holds the settings that drop messages or topics, each with the value that turns it off.
var harmless = policy.Policy{whenFull: "refuse", messageTTL: "0", filter: "off", maxAttempts: "0", "idle-delete": "0"}

// forecast finds out what the policies will do to the restored messages.
type forecast struct {
	original policy.Rules
	final    []policy.Rules // of each node

	queues   map[queueAt]*queueForecast
	harmful  map[setting]string // with its value
	expiring map[string]bool    // topics that lose retained messages
}

// setting is one setting of the policy for a pattern.
type setting struct{ pattern, name string }

// queueAt is a channel on one node or, without a name, its topic.
type queueAt struct {
	node           int
	topic, channel string
}

type queueForecast struct {
	before, after policy.Limits
	inForce       []policy.Effective
	messages      int64 // unfinished, deferred ones too
	bytes         int64 // of a topic's history
}

func newForecast(c *Catalog, p *plan, s *survey) *forecast {
	f := &forecast{
		original: policy.NewRules(c.Policies), queues: map[queueAt]*queueForecast{}, harmful: map[setting]string{}, expiring: map[string]bool{},
	}
	for _, node := range s.nodes {
		f.final = append(f.final, p.inForce(&survey{nodes: []surveyed{node}}))
	}
	return f
}

func (f *forecast) queue(at queueAt) *queueForecast {
	if f.queues[at] == nil {
		final := f.final[at.node]
		f.queues[at] = &queueForecast{
			before: f.original.ForChannel(at.topic, at.channel), after: final.ForChannel(at.topic, at.channel),
			inForce: final.EffectiveForChannel(at.topic, at.channel),
		}
	}
	return f.queues[at]
}

// add takes note of messages that a node has stored.
func (f *forecast) add(t Topic, at place, records []Record) {
	if at.log {
		for queue, part := range byQueue(at.node, len(t.Channels), records) {
			f.add(t, queue, part)
		}
		return
	}
	if at.history {
		f.addHistory(queueAt{at.node, t.Name, ""}, records)
		return
	}
	channels := t.Channels
	if at.channel != "" || len(channels) == 0 {
		channels = []Channel{{Name: at.channel}}
	}
	now := time.Now()
	for _, c := range channels {
		q := f.queue(queueAt{at.node, t.Name, c.Name})
		q.messages += int64(len(records))
		if q.after.DropOldest && q.after.MaxDepth > 0 && q.messages > q.after.MaxDepth {
			f.blame(q, whenFull)
		}
		for i := range records {
			if names := dropping(&q.after, &records[i], now); names != nil && dropping(&q.before, &records[i], now) == nil {
				f.blame(q, names...)
			}
		}
	}
}

func (f *forecast) addHistory(at queueAt, records []Record) {
	q := f.queue(at)
	oldest := time.Now().Add(-q.after.Retain).UnixNano()
	for i := range records {
		q.bytes += int64(len(records[i].Body))
		if q.after.RetainBytes > 0 && q.bytes > q.after.RetainBytes || q.after.Retain > 0 && records[i].Timestamp < oldest {
			f.expiring[at.topic] = true
		}
	}
}

func (f *forecast) blame(q *queueForecast, names ...string) {
	for _, e := range q.inForce {
		if slices.Contains(names, e.Setting) {
			f.harmful[setting{e.Pattern, e.Setting}] = e.Value
		}
	}
}

// dropping returns the settings that would drop a message instead of delivering it.
func dropping(l *policy.Limits, r *Record, now time.Time) (names []string) {
	if l.MessageTTL > 0 && max(now.UnixNano(), r.Due)-r.Timestamp > int64(l.MessageTTL) {
		names = append(names, messageTTL)
	}
	if passes, _ := l.Filter.Passes(r.Body); !passes {
		names = append(names, filter)
	}
	if l.MaxAttempts > 0 && l.DeadLetter == "" && r.Attempts >= l.MaxAttempts {
		names = append(names, maxAttempts)
	}
	return names
}

// turningOff returns policies that turn off the settings that drop, for the rules from some sources. The most specific come first, because
// they may lift the limits of the others.
func (f *forecast) turningOff(sources ...string) []policy.Rule {
	var all policy.Rules
	for _, rule := range slices.Concat(f.final...) {
		for name := range rule.Policy {
			if own := all.Of(rule.Pattern); harmless[name] != "" && own[name] == "" && slices.Contains(sources, rule.Source) {
				all = all.With(rule.Pattern, policy.Change{Verb: policy.Merge, Set: policy.Policy{name: harmless[name]}}.Apply(own))
			}
		}
	}
	slices.Reverse(all)
	return all
}

// suspendDropping turns off the settings of config files that drop.
func (r *restorer) suspendDropping(ctx context.Context) error {
	for _, off := range r.forecast.turningOff(policy.File) {
		if err := r.changePolicy(ctx, policy.Change{Verb: policy.Merge, Pattern: off.Pattern, Set: off.Policy}); err != nil {
			return err
		}
	}
	return nil
}

// resumeDropping gives the settings that drop their final values. All other settings have theirs.
func (r *restorer) resumeDropping(ctx context.Context) error {
	for _, off := range r.forecast.turningOff(policy.File, policy.Mesh) {
		c := r.resuming(off)
		var report api.PolicyChange
		if err := r.post(ctx, 0, "/policy/preview", url.Values{"pattern": {c.Pattern}, "action": {string(c.Verb)}}, c.Body(), &report); err != nil {
			return err
		}
		for _, loss := range report.Losses {
			r.plan.note("by the policy for %s, %s", c.Pattern, loss.Text)
		}
		if err := r.changePolicy(ctx, c); err != nil {
			return err
		}
	}
	if topics := slices.Sorted(maps.Keys(r.forecast.expiring)); len(topics) > 0 {
		r.plan.note("finished messages of %s expire by retain or retain-bytes, and cannot be replayed", strings.Join(topics, ", "))
	}
	return nil
}

// resuming returns the change that turns on the settings of a rule, except for the harmful ones.
func (r *restorer) resuming(off policy.Rule) policy.Change {
	c := policy.Change{Verb: policy.Merge, Pattern: off.Pattern, Set: policy.Policy{}}
	for _, name := range slices.Sorted(maps.Keys(off.Policy)) {
		planned, inMesh := r.plan.rules.Of(off.Pattern)[name]
		value, harmful := r.forecast.harmful[setting{off.Pattern, name}]
		switch {
		case harmful:
			c.Set[name] = harmless[name]
			r.plan.noteHarmful(setting{off.Pattern, name}, value, inMesh)
		case inMesh:
			c.Set[name] = planned
		default:
			c.Unset = append(c.Unset, name)
		}
	}
	return c
}

func (p *plan) noteHarmful(s setting, value string, inMesh bool) {
	why, undo := s.name+"="+value+" would drop restored messages", "unset '"+s.pattern+"' "+s.name
	if s.name == whenFull {
		why = "a node now has more messages than max-depth"
	}
	if inMesh {
		undo = "change '" + s.pattern + "' " + s.name + "=" + value
	}
	p.note("%s gets %s=%s, because %s; once they are consumed, run nsqmesh policy %s", s.pattern, s.name, harmless[s.name], why, undo)
}
