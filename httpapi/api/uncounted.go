package api

import (
	"slices"
	"strings"
)

// UncountedStore is a disk queue or a journal whose messages a count may lack.
type UncountedStore struct {
	// Node names the node that has it. It is absent in that node's own answer.
	Node string `json:"node,omitempty"`

	// Cause is "unreadable" for a disk queue. For a replicated journal that no node delivers from, it
	// is "closed" if this replica cannot be opened, "no-quorum", or "election" if a leader is expected.
	Cause string `json:"cause"`

	// Topics names the topics that it may have messages of. If it is absent, those may be any.
	Topics []string `json:"topics,omitempty"`

	// Channel is present for the disk queue of a channel.
	Channel string `json:"channel,omitempty"`

	// Journal is the id of a replicated journal. It is absent while a node has yet to list its replicas.
	Journal string `json:"journal,omitempty"`

	// Error says why it cannot be read, opened or counted.
	Error string `json:"error,omitempty"`
}

// The values of UncountedStore.Cause.
const (
	StoreUnreadable = "unreadable"
	StoreClosed     = "closed"
	StoreNoQuorum   = "no-quorum"
	StoreInElection = "election"
)

// String says what is wrong with the store.
func (s UncountedStore) String() string {
	var on, why string
	if s.Node != "" {
		on = " on " + s.Node
	}
	if s.Error != "" {
		why = " (" + s.Error + ")"
	}
	switch {
	case s.Cause == StoreUnreadable:
		queue := strings.TrimSuffix(strings.Join(s.Topics, ", ")+"/"+s.Channel, "/")
		return "the disk queue of " + queue + on + " cannot be read" + why
	case s.Cause == StoreClosed:
		return "the replica of journal " + s.Journal + on + " is closed" + why
	case s.Cause == StoreNoQuorum:
		return "journal " + s.Journal + " has no quorum"
	case s.Journal == "":
		return "the replicas" + on + " are not open yet"
	case s.Error != "":
		return "journal " + s.Journal + " has no steady leader" + why
	}
	return "journal " + s.Journal + " has no leader"
}

// UncountedStores says what a count lacks. It is empty if the count is complete.
type UncountedStores []UncountedStore

// Of returns the stores that may have messages of a topic and a channel. An empty name means all.
// A topic's own queue has messages for all its channels.
func (all UncountedStores) Of(topic, channel string) UncountedStores {
	some := all.OfTopics(func(name string) bool { return topic == "" || name == topic })
	return slices.DeleteFunc(some, func(s UncountedStore) bool { return channel != "" && s.Channel != "" && s.Channel != channel })
}

// OfTopics returns the stores that may have messages of the wanted topics. They name no others.
func (all UncountedStores) OfTopics(wanted func(topic string) bool) (some UncountedStores) {
	for _, s := range all {
		mayHaveAny := len(s.Topics) == 0
		s.Topics = slices.DeleteFunc(slices.Clone(s.Topics), func(topic string) bool { return !wanted(topic) })
		if mayHaveAny || len(s.Topics) > 0 {
			some = append(some, s)
		}
	}
	return some
}

// Except returns the stores that have none of some causes.
func (all UncountedStores) Except(causes ...string) UncountedStores {
	return slices.DeleteFunc(slices.Clone(all), func(s UncountedStore) bool { return slices.Contains(causes, s.Cause) })
}

// Queues returns the disk queues among the stores.
func (all UncountedStores) Queues() UncountedStores {
	return slices.DeleteFunc(slices.Clone(all), func(s UncountedStore) bool { return s.Cause != StoreUnreadable })
}

// On returns a copy in which each store names its node.
func (all UncountedStores) On(node string) UncountedStores {
	all = slices.Clone(all)
	for i := range all {
		all[i].Node = node
	}
	return all
}

// String says what is wrong with the first few stores.
func (all UncountedStores) String() string {
	const named = 3
	var texts []string
	for _, s := range all {
		texts = union(texts, []string{s.String()}) // each replica reports that its journal has no leader
		if len(texts) > named {
			texts[named] = "and more"
			break
		}
	}
	return strings.Join(texts, "; ")
}

// Warnings returns a sentence that says what a count lacks, or none if it is complete.
func (all UncountedStores) Warnings() []string {
	if len(all) == 0 {
		return nil
	}
	return []string{"some messages could not be counted: " + all.String()}
}
