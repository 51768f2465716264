package registry

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// plainLookup answers like lookup, from the documents alone and without the index.
func plainLookup(r *Registry, topic string) string {
	type fact struct {
		subject
		doc   *document
		stamp Stamp
	}
	var facts []fact
	deleted, hidden := map[string]Stamp{}, map[string]bool{}
	for _, d := range r.docs.all {
		for k, e := range d.entries {
			s, _ := parseKey(k)
			stamp := decodeStamped(e.value, d.owner).stamp
			switch {
			case s.topic != topic || e.deleted || (e.expires != 0 && e.expires <= r.clock.now()) || s.kind == kindPause:
			case s.kind == kindDelete:
				deleted[s.channel] = later(deleted[s.channel], stamp)
			case s.kind == kindTombstone:
				hidden[fmt.Sprint(s.owner, s.nsqd, decodeTombstone(e.value, d.owner))] = true
			case d.alive || !s.ephemeral() || s.kind == kindCreate:
				facts = append(facts, fact{s, d, stamp})
			}
		}
	}
	facts = slices.DeleteFunc(facts, func(f fact) bool { return f.stamp.Less(later(deleted[""], deleted[f.channel])) })
	if len(facts) == 0 {
		return "unknown"
	}
	channels, producers := map[string]bool{}, map[string]bool{}
	for _, f := range facts {
		nsqd, silent := decodeNsqd(f.doc.entries[key(kindNsqd, f.nsqd)].value)
		switch {
		case f.channel != "":
			channels[f.channel] = true
		case !f.doc.alive || hidden[fmt.Sprint(f.doc.owner, f.nsqd, tombstone{f.doc.generation, f.stamp})]:
		case f.kind == kindTopic:
			producers[f.doc.node.BroadcastAddress] = true
		case f.kind == kindNsqdTopic && !silent:
			producers[nsqd.BroadcastAddress] = true
		}
	}
	return strings.Join(slices.Sorted(maps.Keys(channels)), ",") + " | " + strings.Join(slices.Sorted(maps.Keys(producers)), ",")
}

func TestLookupsEqualWhatTheDocumentsSay(t *testing.T) {
	topics, channels := []string{"t", "u", "v#ephemeral"}, []string{"", "c", "d", "e#ephemeral"}
	synctest.Test(t, func(t *testing.T) {
		rng := rand.New(rand.NewPCG(1, 2))
		nodes := []*Registry{newTest(0), newTest(1), newTest(2)}
		var nsqds []*RegisteredNsqd
		for i := range 6 {
			nsqds = append(nsqds, identifyNsqd(nodes[i%3], fmt.Sprint("stock", i)))
		}
		for step := 0; step < short(10_000, 2000) && !t.Failed(); step++ {
			i, other := rng.IntN(len(nsqds)), nodes[rng.IntN(3)]
			r, nsqd, topic, channel := nodes[i%3], nsqds[i], topics[rng.IntN(3)], channels[rng.IntN(4)]
			actions := []func(){
				func() { r.SetTopic(topic, with(channel)) },
				func() { r.RemoveTopic(topic) },
				func() { createChannel(r, topic, channel) },
				func() { deleteChannel(r, topic, channel) },
				func() { r.Lookups.TombstoneProducer(topic, other.own.node.BroadcastAddress+":4151") },
				func() { other.Lookups.TombstoneProducer(topic, nsqd.producer.BroadcastAddress+":2") },
				func() { nsqd.Register(topic, channel) },
				func() { nsqd.Unregister(topic, channel) },
				nsqd.Ping,
				func() {
					nsqd.Disconnect()
					nsqds[i] = r.Lookups.Identify(nsqd.producer)
				},
				func() {
					r.members.(*fakeMembership).setDead(other.ID(), rng.IntN(3) == 0)
					r.MembersChanged()
				},
				func() { pull(t, r, other) },
				func() { time.Sleep(time.Duration(rng.IntN(60)) * time.Second) },
			}
			actions[rng.IntN(len(actions))]()
			r.tick()
			for _, topic := range topics {
				wantLookup(t, r, topic, plainLookup(r, topic))
			}
		}
	})
}
