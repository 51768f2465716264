package main

import (
	"maps"
	"slices"
)

// setting describes how nodes store messages, and what docs/guarantees.md promises for that.
type setting struct {
	flags []string
	// Memory topics overflow to disk queues beyond this number of messages in memory.
	overflows bool
	memory    int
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
	"mixed":    {flags: []string{"--mem-queue-size=50"}, overflows: true, memory: 50},
	"files":    {flags: []string{"--mem-queue-size=0"}, overflows: true},
	"sync":     {flags: []string{"--mem-queue-size=0", "--sync-every=1"}, overflows: true},
	"disk":     {policy: map[string]string{"durability": "disk"}},
	"fsync":    {policy: map[string]string{"durability": "fsync"}},
	"relay":    {policy: map[string]string{"durability": "fsync"}, relayed: true},
	"retain":   {policy: map[string]string{"durability": "fsync", "retain": "1h"}},
	"replicas": {policy: map[string]string{"replicas": "3"}},
	"keys":     {policy: map[string]string{"replicas": "3", "key": "/key", "dedupe": "/id"}},
	"shares":   {policy: map[string]string{"replicas": "3", "key": "/key", "key-in-flight": "3"}},
	"raft":     {flags: []string{"--raft-bootstrap-expect=3"}, raft: true},
}

func (s setting) durable() bool { return s.policy != nil }

// synced reports whether a power cut must not lose any message.
func (s setting) synced() bool { return s.durable() && s.policy["durability"] != "disk" }

func (s setting) replicated() bool { return s.policy["replicas"] != "" }

// keyed reports whether bodies have a key and an id.
func (s setting) keyed() bool { return s.policy["key"] != "" }

func settingNames() []string { return slices.Sorted(maps.Keys(settings)) }

const (
	ready     = 20  // RDY of a raw consumer
	readAhead = 256 // messages that leave the disk for a channel before a consumer has room
)
