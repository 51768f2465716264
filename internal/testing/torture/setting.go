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
	// The policy of all topics, or nil. With durability=disk a kill loses nothing, by default neither does a power cut, and with replicas
	// neither does the loss of a disk.
	policy map[string]string
	// The consumers of every channel know one node only, so most messages are relayed. Otherwise those of every second channel do.
	relayed bool
	// Three voters replicate the catalog.
	raft bool
}

var inMemory = map[string]string{"durability": "memory"}

var settings = map[string]setting{
	"default":  {},
	"memory":   {policy: inMemory},
	"mixed":    {policy: inMemory, flags: []string{"--mem-queue-size=50"}, overflows: true, memory: 50},
	"files":    {policy: inMemory, flags: []string{"--mem-queue-size=0"}, overflows: true},
	"sync":     {policy: inMemory, flags: []string{"--mem-queue-size=0", "--sync-every=1"}, overflows: true},
	"disk":     {policy: map[string]string{"durability": "disk"}},
	"relay":    {policy: map[string]string{"durability": "fsync"}, relayed: true},
	"retain":   {policy: map[string]string{"durability": "fsync", "retain": "1h"}},
	"replicas": {policy: map[string]string{"replicas": "3"}},
	"keys":     {policy: map[string]string{"replicas": "3", "key": "/key", "dedupe": "/id"}},
	"shares":   {policy: map[string]string{"replicas": "3", "key": "/key", "key-in-flight": "3"}},
	"raft":     {policy: inMemory, flags: []string{"--raft-bootstrap-expect=3"}, raft: true},
}

func (s setting) durable() bool { return s.policy["durability"] != "memory" }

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
