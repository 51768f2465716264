package policy

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nsqmesh/nsqmesh/node/names"
)

// Limits is the effective policy of a topic, in addition to the node's options. The zero value limits nothing.
type Limits struct {
	MaxAttempts    uint16        // deliveries of a message on a channel; 0 is no limit
	DeadLetter     string        // topic for messages that reached MaxAttempts; "" drops them
	MessageTTL     time.Duration // from publish to delivery; 0 is no limit
	MaxDepth       int64         // messages waiting in one channel, or in a topic without channels; 0 is no limit
	DropOldest     bool          // make room in a full queue instead of rejecting the publish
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
	if l.Replicas > 1 {
		return Safety(l.Replicas)
	}
	return Safety(l.Durability)
}

// String returns the setting that asks for s.
func (s Safety) String() string {
	if s > Safety(Synced) {
		return fmt.Sprintf("%s=%d", replicas, int(s))
	}
	return durability + "=" + Durability(s).String()
}

// Queues reports whether l has a limit that the queues enforce. The node enforces the others.
func (l Limits) Queues() bool {
	return l.MaxAttempts > 0 || l.MessageTTL > 0 || l.MaxDepth > 0 || l.MaxDefer > 0 || l.Durable()
}

// Durable reports whether messages survive a killed process.
func (l Limits) Durable() bool { return l.Durability != InMemory || l.Replicas > 1 }

// Retains reports whether finished messages are kept.
func (l Limits) Retains() bool { return l.Retain > 0 || l.RetainBytes > 0 }

// Setting describes a setting of a policy.
type Setting struct {
	Name, Form, Help string
	set              func(l *Limits, text string) error
}

// Choices returns the values that Form lists, if the setting takes no others.
func (s Setting) Choices() []string {
	words := strings.FieldsFunc(strings.ReplaceAll(s.Form, " or ", ","), func(r rune) bool { return r == ',' || r == ' ' })
	if len(words) < 2 || slices.ContainsFunc(words, func(word string) bool { return s.set(&Limits{}, word) != nil }) {
		return nil
	}
	return words
}

// Names of settings that are used outside the table. The first two apply together or not at all.
const (
	maxAttempts = "max-attempts"
	DeadLetter  = "dead-letter-topic"
	durability  = "durability"
	replicas    = "replicas"
	retain      = "retain"
	retainBytes = "retain-bytes"
	AlertDepth  = "alert-depth"
	AlertBehind = "alert-behind"
)

// Settings returns all settings of a policy.
func Settings() []Setting { return slices.Clone(settings) }

var settings = []Setting{
	{maxAttempts, "number", "deliveries of a message on a channel; after the last one it is moved to the dead-letter topic, or dropped",
		func(l *Limits, text string) error { return parseNumber(&l.MaxAttempts, text, math.MaxUint16) }},
	{DeadLetter, "topic", "topic for messages that were delivered max-attempts times",
		func(l *Limits, text string) error {
			if text != "" && (!names.ValidTopic(text) || names.Ephemeral(text)) {
				return errors.New("must be the name of a topic that is not ephemeral")
			}
			l.DeadLetter = text
			return nil
		}},
	{"message-ttl", "duration", "age at which a message is dropped instead of delivered",
		func(l *Limits, text string) error { return parseDuration(&l.MessageTTL, text) }},
	{"max-depth", "number", "messages that may wait in one channel, or in a topic without channels",
		func(l *Limits, text string) error { return parseNumber(&l.MaxDepth, text, math.MaxInt64) }},
	{"when-full", "refuse or drop-oldest", "what a publish to a full queue does",
		choice(func(l *Limits, i int) { l.DropOldest = i == 1 }, "refuse", "drop-oldest")},
	{"idle-delete", "duration", "time without consumers and publishes after which a node deletes an empty topic",
		func(l *Limits, text string) error { return parseDuration(&l.IdleDelete, text) }},
	{"max-defer", "duration", "longest delay of a publish or a requeue",
		func(l *Limits, text string) error { return parseDuration(&l.MaxDefer, text) }},
	{"relay", "true or false", "whether messages that wait on one node go to ready consumers on another",
		choice(func(l *Limits, i int) { l.NoRelay = i == 1 }, "true", "false")},
	{durability, "memory, disk or fsync", "what an acknowledged message survives: a clean stop, a killed process, or a power cut",
		choice(func(l *Limits, i int) { l.Durability = Durability(i) }, durabilities...)},
	{replicas, "1, 3 or 5", "nodes that store each message; a publish is answered when most of them have it on disk, whatever durability says",
		choice(func(l *Limits, i int) { l.Replicas = 1 + 2*i }, "1", "3", "5")},
	{retain, "duration", "how long finished messages stay on disk, to be read or delivered again; the topic is durable then",
		func(l *Limits, text string) error { return parseDuration(&l.Retain, text) }},
	{retainBytes, "size", "most bytes of a topic that each node keeps; without retain, finished messages stay until this is reached",
		func(l *Limits, text string) error { return parseSize(&l.RetainBytes, text) }},
	{"new-channel-from", "start, end or duration", "where a new channel begins in what is retained",
		func(l *Limits, text string) error {
			if _, err := time.ParseDuration(text); err != nil && text != "start" && text != "end" {
				return errors.New("must be start, end, or a duration such as 2h")
			}
			l.NewChannelFrom = text
			return nil
		}},
	{"auto-create", "true or false", "whether publishing or subscribing creates a topic that does not exist",
		choice(func(l *Limits, i int) { l.NoAutoCreate = i == 1 }, "true", "false")},
	{AlertDepth, "number", "depth at which the admin pages report a channel; 0 is never",
		func(l *Limits, text string) (err error) {
			if err = parseNumber(&l.AlertDepth, text, math.MaxInt64); err == nil && l.AlertDepth == 0 {
				l.AlertDepth = -1
			}
			return err
		}},
	{AlertBehind, "duration", "how far consumers may fall behind before the admin pages report the channel; 0 is never",
		func(l *Limits, text string) (err error) {
			if err = parseDuration(&l.AlertBehind, text); err == nil && l.AlertBehind == 0 {
				l.AlertBehind = -1
			}
			return err
		}},
}

func findSetting(name string) (*Setting, error) {
	i := slices.IndexFunc(settings, func(s Setting) bool { return s.Name == name })
	if i < 0 {
		var known []string
		for _, s := range settings {
			known = append(known, s.Name)
		}
		return nil, fmt.Errorf("unknown setting %s (known are %s)", name, strings.Join(known, ", "))
	}
	return &settings[i], nil
}

func (l *Limits) set(name, text string) error {
	s, err := findSetting(name)
	if err != nil {
		return err
	}
	if err := s.set(l, text); err != nil {
		return fmt.Errorf("%s: %q %w", name, text, err)
	}
	return nil
}

// parseNumber parses a limit; 0 is no limit.
func parseNumber[N uint16 | int64](into *N, text string, most int64) error {
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil || n < 0 || n > most {
		return fmt.Errorf("must be a number from 0 (no limit) to %d", most)
	}
	*into = N(n)
	return nil
}

// parseSize parses bytes with their unit; 0 is no limit.
func parseSize(into *int64, text string) error {
	digits := strings.TrimRight(text, "kKMGTiB")
	n, err := strconv.ParseInt(digits, 10, 64)
	unit, known := units[strings.ToUpper(text[len(digits):])]
	if err != nil || n < 0 || !known || n > math.MaxInt64/unit {
		return errors.New("must be a size such as 500MB or 50GB, or 0 for no limit")
	}
	*into = n * unit
	return nil
}

var units = map[string]int64{
	"": 1, "B": 1, "KB": 1e3, "MB": 1e6, "GB": 1e9, "TB": 1e12, "KIB": 1 << 10, "MIB": 1 << 20, "GIB": 1 << 30, "TIB": 1 << 40,
}

// parseDuration parses a time with its unit; 0 is no limit.
func parseDuration(into *time.Duration, text string) error {
	d, err := time.ParseDuration(text)
	if err != nil || d < 0 {
		return errors.New("must be a duration such as 90s, 10m or 24h, or 0 for no limit")
	}
	*into = d
	return nil
}

// choice returns a parser that accepts one of words and passes its index to take.
func choice(take func(l *Limits, i int), words ...string) func(l *Limits, text string) error {
	return func(l *Limits, text string) error {
		i, last := slices.Index(words, text), len(words)-1
		if i < 0 {
			return fmt.Errorf("must be %s or %s", strings.Join(words[:last], ", "), words[last])
		}
		take(l, i)
		return nil
	}
}
