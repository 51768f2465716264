package main

import (
	"maps"
	"slices"
	"time"
)

// setting describes how nodes store messages, and what docs/guarantees.md promises for that.
type setting struct {
	flags []string
	// With disk set, messages on disk survive a kill, but finished ones may be redelivered after it. A kill may then lose only the
	// messages in memory (at most memory per queue) and those that have left the disk for consumers.
	disk   bool
	memory int
	// The policy of all topics. With durability=disk a kill loses nothing, with fsync neither does a power cut, with replicas neither
	// does the loss of a disk.
	policy map[string]string
	// The consumers of every channel know one node only, so most messages are relayed. Otherwise those of every second channel do.
	relayed bool
	// Three voters replicate the catalog.
	raft bool
}

var settings = map[string]setting{
	"memory":   {},
	"mixed":    {flags: []string{"--mem-queue-size=50"}, disk: true, memory: 50},
	"files":    {flags: []string{"--mem-queue-size=0"}, disk: true},
	"sync":     {flags: []string{"--mem-queue-size=0", "--sync-every=1"}, disk: true},
	"disk":     {policy: map[string]string{"durability": "disk"}, disk: true},
	"fsync":    {policy: map[string]string{"durability": "fsync"}, disk: true},
	"relay":    {policy: map[string]string{"durability": "fsync"}, disk: true, relayed: true},
	"retain":   {policy: map[string]string{"durability": "fsync", "retain": "1h"}, disk: true},
	"replicas": {policy: map[string]string{"replicas": "3"}, disk: true},
	"raft":     {flags: []string{"--raft-bootstrap-expect=3"}, raft: true},
}

func (s setting) durable() bool { return s.policy != nil }

// synced reports whether a power cut must not lose any message.
func (s setting) synced() bool { return s.durable() && s.policy["durability"] != "disk" }

func (s setting) replicated() bool { return s.policy["replicas"] != "" }

func settingNames() []string { return slices.Sorted(maps.Keys(settings)) }

const (
	ready     = 20  // RDY of a raw consumer
	readAhead = 256 // messages that leave the disk for a channel before a consumer has room

	// finishDelay is how long after a FIN a crash may lose it on a durable topic: 20 ms, plus a margin for a busy machine.
	finishDelay = 500 * time.Millisecond
)
