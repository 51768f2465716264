package policy

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/node/field"
	"github.com/nsqmesh/nsqmesh/node/typed"
)

// Limits is the effective policy of a topic or channel, in addition to the node's options. The zero value limits nothing.
type Limits struct {
	MaxAttempts    uint16        // deliveries of a message on a channel; 0 is no limit
	DeadLetter     string        // topic for messages that were rejected or reached MaxAttempts; "" drops them
	MessageTTL     time.Duration // from publish to delivery; 0 is no limit
	MaxDepth       int64         // messages waiting in one channel, or in a topic without channels; 0 is no limit
	DropOldest     bool          // make room in a full queue instead of rejecting the publish
	Budget         Budget        // of bytes, which it shares with other topics
	IdleDelete     time.Duration // delete a topic that was idle this long; 0 is never
	MaxDefer       time.Duration // longest delay of a publish or requeue; 0 leaves it to --max-req-timeout
	Durability     Durability
	Replicas       int           // nodes that store each message, synced; 0 or 1 is this one alone
	Retain         time.Duration // how long finished messages are kept for replay; 0 is no limit if RetainBytes is set
	RetainBytes    int64         // size of a topic, with finished messages, above which the oldest are removed; 0 is no limit
	RetainFromFile bool          // a config file sets Retain or RetainBytes, so other nodes may not know them
	NewChannelFrom string        // where new channels begin in the retained messages; "" is at the end
	NoRelay        bool
	NoAutoCreate   bool
	MaxTopics      int  // see Rules.TopicLimit
	Restoring      bool // the topic takes no clients, and removes no message

	RetryDelay  Backoff
	MaxRate     Rate // deliveries of a channel in the whole mesh
	MaxInFlight int  // messages of a channel in the whole mesh; 0 is no limit
	Filter      Filter

	RequeueOnDisconnect bool          // the messages of a consumer whose connection has ended do not wait for their timeout
	ChannelIdleDelete   time.Duration // delete a channel that had no consumer in the whole mesh for this long; 0 is never

	Key           field.Field // messages with the same value are delivered one after another
	KeyInFlight   int         // see Places
	KeyWeights    Weights
	KeyRate       Rate        // deliveries of each key on a channel
	Dedupe        field.Field // a publish is left out if one with the same value was stored within DedupeWindow
	DedupeWindow  time.Duration
	DedupeMaxIDs  int64       // see MaxIDs
	Replace       field.Field // a publish finishes the earlier unfinished messages with the same value
	RequireFields bool        // refuse a publish whose body lacks Key, Dedupe or Replace

	Schedule string // when the mesh publishes a tick; "" is never

	// Home stores all publishes. Rules give only one that a policy names; a node puts in the present one, and its HomeSafety.
	Home       Home
	HomeSafety Safety
	homeText   string // of the setting

	// Thresholds for alerts on the admin pages. 0 uses the node's options, -1 means never.
	AlertDepth  int64
	AlertBehind time.Duration
}

// Durability says when a publish is answered, and so what an acknowledged message survives.
type Durability uint8

const (
	InMemory Durability = iota // a clean stop
	OnDisk                     // a killed process as well: the operating system has the message
	Synced                     // a power cut as well: the disk has it
)

var durabilities = []string{"memory", "disk", "fsync"}

// String returns the value of the setting.
func (d Durability) String() string { return durabilities[d] }

// Safety orders policies by what an acknowledged message survives: the three durabilities, and above them the numbers of replicas.
type Safety int

// Safety returns how safe new messages are under l.
func (l Limits) Safety() Safety {
	if l.Replicas > 1 { // 3 or 5, which is above every Durability
		return Safety(l.Replicas)
	}
	return Safety(l.Durability)
}

// Replicated reports whether s is a number of replicas, and not a durability on one disk.
func (s Safety) Replicated() bool { return s > Safety(Synced) }

// String returns the setting that asks for s.
func (s Safety) String() string {
	if s.Replicated() {
		return fmt.Sprintf("%s=%d", replicas, int(s))
	}
	return durability + "=" + Durability(s).String()
}

// Queues reports whether l has any setting that package queue enforces, and so must be passed to the topic.
func (l Limits) Queues() bool {
	return l.MaxAttempts > 0 || l.MessageTTL > 0 || l.MaxDepth > 0 || l.Budget.Bytes > 0 || l.MaxDefer > 0 || l.Durable() ||
		l.RetryDelay.First > 0 || l.Throttles() || !l.Filter.IsZero() || l.Restoring || l.RequeueOnDisconnect ||
		l.DeadLetter != ""
}

// Throttles reports whether l limits the rate of deliveries or the messages in flight.
func (l Limits) Throttles() bool { return l.MaxRate.Count > 0 || l.MaxInFlight > 0 }

// Durable reports whether messages survive a killed process.
func (l Limits) Durable() bool { return l.Durability != InMemory || l.Replicas > 1 }

// LongestDefer is the most that max-defer can allow.
const LongestDefer = 366 * 24 * time.Hour

// DeferLimit returns the longest delay of a publish or a requeue, on a node with this --max-req-timeout. Only a durable topic may exceed
// that, because its deferred messages wait on disk.
func (l Limits) DeferLimit(maxReqTimeout time.Duration) time.Duration {
	switch {
	case l.MaxDefer == 0:
		return maxReqTimeout
	case l.Durable():
		return min(l.MaxDefer, max(LongestDefer, maxReqTimeout))
	}
	return min(l.MaxDefer, maxReqTimeout)
}

// Retains reports whether finished messages are kept.
func (l Limits) Retains() bool { return l.Retain > 0 || l.RetainBytes > 0 }

// Setting describes a setting of a policy.
type Setting struct {
	Name       string
	Group      string // what it is for, as the title of a part of a form
	marks      marks
	Form, Help string
	set        setter
}

type marks uint8

const (
	forChannels marks = 1 << iota // a pattern for channels may have it
	kept                          // clients rely on it, so it goes only when a user names it (guarantees.go)
	protocol10                    // a node with an older protocol would ignore it
	harmless                      // it removes no message, whatever its value and whatever other policies set
)

// The groups of settings.
const (
	onDeliveries = "Deliveries"
	onLimits     = "Limits"
	onCleanup    = "Unused topics and channels"
	onStorage    = "Storage"
	onOrder      = "Order and duplicates"
	onAlerts     = "Alerts"
)

// Protocol returns the version of the protocol that all nodes must speak before the mesh may have the setting, or 0.
func (s Setting) Protocol() int {
	if s.marks&protocol10 != 0 {
		return 10
	}
	return 0
}

// ForChannels reports whether a pattern for channels may have the setting.
func (s Setting) ForChannels() bool { return s.marks&forChannels != 0 }

// A setter reads a typed value into l. It returns the value in its normal form, which every release reads: that is the text itself
// wherever possible, because programs compare what they have set with what is listed.
type setter func(l *Limits, text string) (normal string, err error)

// Choices returns the values of a setting that is an enumeration, taken from its help text, such as "1, 3 or 5". It
// returns nil for any other setting.
func (s Setting) Choices() []string {
	words := strings.FieldsFunc(strings.ReplaceAll(s.Form, " or ", ","), func(r rune) bool { return r == ',' || r == ' ' })
	invalid := func(word string) bool { _, err := s.set(&Limits{}, word); return err != nil }
	if len(words) < 2 || slices.ContainsFunc(words, invalid) || !invalid("any-other-word") { // free text is no enumeration
		return nil
	}
	return words
}

// Names of settings that are used outside the table. The first two apply together or not at all.
const (
	maxAttempts = "max-attempts"
	DeadLetter  = "dead-letter-topic"
	MessageTTL  = "message-ttl"
	maxDepth    = "max-depth"
	whenFull    = "when-full"
	retryDelay  = "retry-delay"
	MaxRate     = "max-rate"
	MaxInFlight = "max-in-flight"
	MaxTopics   = "max-topics"
	filter      = "filter"
	durability  = "durability"
	replicas    = "replicas"
	retain      = "retain"
	retainBytes = "retain-bytes"
	AlertDepth  = "alert-depth"
	AlertBehind = "alert-behind"

	IdleDelete        = "idle-delete"
	ChannelIdleDelete = "channel-idle-delete"
)

// Settings returns all settings of a policy.
func Settings() []Setting { return slices.Clone(settings) }

var settings = []Setting{
	{maxAttempts, onDeliveries, forChannels, "number",
		"deliveries of a message on a channel, up to 65535; after the last one it goes to the dead-letter topic, or is dropped",
		number(math.MaxUint16, func(l *Limits, n int64) { l.MaxAttempts = uint16(n) })},
	{DeadLetter, onDeliveries, forChannels, "topic", "topic for messages that were rejected or reached max-attempts", setDeadLetter},
	{MessageTTL, onLimits, forChannels, "duration", "age at which a message is dropped, whether or not it has a consumer",
		orNoLimit(duration(func(l *Limits, d time.Duration) { l.MessageTTL = d }))},
	{retryDelay, onDeliveries, forChannels | harmless, "duration or range, such as " + recommendedDelay,
		"wait after a requeue or timeout; in a range it doubles with each attempt",
		orNoLimit(setRetryDelay)},
	{MaxRate, onDeliveries, forChannels | harmless, "rate, such as 50/s", "deliveries of a channel in the whole mesh, retries included",
		rate(func(l *Limits, r Rate) { l.MaxRate = r })},
	{MaxInFlight, onDeliveries, forChannels | harmless, "number", "messages of a channel that consumers may have at once in the whole mesh",
		number(math.MaxInt32, func(l *Limits, n int64) { l.MaxInFlight = int(n) })},
	{filter, onDeliveries, forChannels, "FIELD=VALUES, such as /type=paid,refunded",
		"messages that a channel delivers, or with != leaves out; the others are dropped",
		orNoLimit(setFilter)},
	{"requeue-on-disconnect", onDeliveries, forChannels | harmless, "true or false",
		"whether messages in flight come again at once when their consumer's connection ends; false if unset",
		onOff(func(l *Limits, on bool) { l.RequeueOnDisconnect = on })},
	{maxDepth, onLimits, 0, "number", "messages that may wait on each node in one channel, or in a topic without channels",
		number(math.MaxInt64, func(l *Limits, n int64) { l.MaxDepth = n })},
	{whenFull, onLimits, 0, "refuse or drop-oldest", "what a publish to a full queue does; refuse if unset",
		choice(func(l *Limits, i int) { l.DropOldest = i == 1 }, "refuse", "drop-oldest")},
	{MaxBytes, onLimits, 0, "size", "bytes that all topics of the pattern may hold together on each node; further publishes are refused",
		orNoLimit(size(func(l *Limits, n int64) { l.Budget.Bytes = n }))},
	{IdleDelete, onCleanup, 0, "duration", "time without consumers and publishes after which a node deletes an empty topic",
		orNoLimit(duration(func(l *Limits, d time.Duration) { l.IdleDelete = d }))},
	{ChannelIdleDelete, onCleanup, forChannels, "duration",
		"time without a consumer in the whole mesh after which a channel is deleted, with its messages",
		orNoLimit(duration(func(l *Limits, d time.Duration) { l.ChannelIdleDelete = d }))},
	{"max-defer", onLimits, harmless, "duration", "longest delay of a publish or a requeue; up to 366d on durable topics",
		duration(func(l *Limits, d time.Duration) { l.MaxDefer = d })},
	{ScheduleSetting, onDeliveries, kept | harmless, "cron line or interval, such as @every 10s",
		`when the mesh publishes {"at":"TIME"} to the topic of this exact name, as in "CRON_TZ=Europe/Berlin 30 2 * * *"; UTC without a zone`,
		setSchedule},
	{"relay", onDeliveries, harmless, "true or false", "whether messages that wait on one node go to ready consumers on another; true if unset",
		onOff(func(l *Limits, on bool) { l.NoRelay = !on })},
	{durability, onStorage, kept | harmless, "memory, disk or fsync",
		"what an acknowledged message survives: a clean stop, a killed process, or a power cut; memory if unset",
		choice(func(l *Limits, i int) { l.Durability = Durability(i) }, durabilities...)},
	{replicas, onStorage, kept | harmless, "1, 3 or 5",
		"nodes that store each message; a publish is answered when most of them have it on disk, whatever durability says",
		choice(func(l *Limits, i int) { l.Replicas = 1 + 2*i }, "1", "3", "5")},
	{retain, onStorage, kept, "duration", "how long finished messages stay on disk, to be read or replayed; the topic is durable then",
		retention(duration(func(l *Limits, d time.Duration) { l.Retain = d }))},
	{retainBytes, onStorage, kept, "size", "most bytes of a topic that each node keeps; without retain, finished messages stay until this is reached",
		retention(size(func(l *Limits, n int64) { l.RetainBytes = n }))},
	{"new-channel-from", onStorage, harmless, "start, end or duration", "where a new channel begins in the retained messages; end if unset", setNewChannelFrom},
	{Key, onOrder, kept | harmless, "field",
		"part of the body, such as /customer/id or /shop,/order; messages with the same one are delivered in order, and keys take turns",
		fieldSetter(func(l *Limits, f field.Field) { l.Key = f })},
	{keyInFlight, onOrder, forChannels | kept | harmless, "number",
		"messages of one key that consumers may have at once, up to 10000; 1 if unset, which keeps their order",
		setKeyInFlight},
	{keyWeight, onOrder, forChannels | harmless, "VALUE:WEIGHT list, such as urgent:10,normal:3",
		"turns that these keys get for each turn of another key, up to 10000", orNoLimit(setKeyWeight)},
	{KeyRate, onOrder, forChannels | harmless, "rate, such as 10/s", "deliveries of each key on a channel, retries included, evenly spread",
		rate(func(l *Limits, r Rate) { l.KeyRate = r })},
	{Dedupe, onOrder, kept, "field",
		"part of the body, such as /event_id or /source,/id; a publish is left out if one with the same was stored within dedupe-window",
		setDedupe},
	{dedupeWindow, onOrder, kept, "duration", "how long dedupe remembers an id, 5m if unset; messages are retained as long", setDedupeWindow},
	{dedupeMaxIDs, onOrder, kept, "number",
		"ids that dedupe keeps in memory for a topic, 40,000,000 if unset; beyond that the window is shorter", setDedupeMaxIDs},
	{ReplaceSetting, onOrder, kept, "field",
		"part of the body, such as /id; a publish replaces the unfinished job with the same one, so that jobs can be rescheduled and cancelled", setReplace},
	{RequireFields, onOrder, kept | harmless, "true or false", "whether a publish is refused if a body lacks the field of key, dedupe or replace",
		onOff(func(l *Limits, on bool) { l.RequireFields = on })},
	{HomeSetting, onOrder, kept | harmless, "auto or node name", "where all publishes are stored; the mesh chooses by itself for the settings that need a home", setHome},
	{"auto-create", onLimits, harmless, "true or false", "whether publishing or subscribing creates a topic that does not exist; true if unset",
		onOff(func(l *Limits, on bool) { l.NoAutoCreate = !on })},
	{MaxTopics, onLimits, harmless, "number", "topics in the mesh that may match the pattern; further ones are refused",
		number(math.MaxInt32, func(l *Limits, n int64) { l.MaxTopics = int(n) })},
	{Restoring, onStorage, kept, "name of a restore", "set by nsqmesh backup restore, which closes a topic to clients until it is whole", setRestoring},
	{AlertDepth, onAlerts, forChannels | harmless, "number", "depth at which the web UI reports a channel; 0 is never, --admin-alert-depth if unset",
		number(math.MaxInt64, func(l *Limits, n int64) { l.AlertDepth = cmp.Or(n, -1) })},
	{AlertBehind, onAlerts, forChannels | harmless, "duration",
		"how far consumers may fall behind before the web UI reports the channel; 0 is never, and also allows many retries; --admin-alert-behind if unset",
		orNoLimit(duration(func(l *Limits, d time.Duration) { l.AlertBehind = cmp.Or(d, -1) }))},
}

func findSetting(name string) (*Setting, error) {
	if i := slices.IndexFunc(settings, func(s Setting) bool { return s.Name == name }); i >= 0 {
		return &settings[i], nil
	}
	var known []string
	for _, s := range settings {
		known = append(known, s.Name)
	}
	if usual := typed.Name(name); slices.Contains(known, usual) {
		return nil, fmt.Errorf("write %s as %s, and only once", name, usual)
	}
	return nil, fmt.Errorf("unknown setting %s (known are %s)", name, strings.Join(known, ", "))
}

// checkSetting returns an error if a pattern cannot have a setting with this value.
func checkSetting(pattern, name, text string) error {
	topic, channel := SplitPattern(pattern)
	if s, err := findSetting(name); err == nil && channel != "" && !s.ForChannels() {
		return fmt.Errorf("%s applies to a whole topic, so set it for %s", name, topic)
	}
	if name == ScheduleSetting {
		if err := checkScheduled(topic); err != nil {
			return err
		}
	}
	return new(Limits).set(name, text)
}

func (l *Limits) set(name, text string) error {
	s, err := findSetting(name)
	if err != nil {
		return err
	}
	if _, err := s.set(l, text); err != nil {
		return fmt.Errorf("%s: %q %w", name, text, err)
	}
	return nil
}
