package registry

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
)

func TestViewEncodesLookupAnswers(t *testing.T) {
	r := New(Options{ID: id(1)}, nil)
	r.SetNode(Node{
		Hostname: `h"1`, BroadcastAddress: "n1", TCPPort: 4150, HTTPPort: 4151, Version: "1.2.3", Zone: "z", Region: "r",
	})
	r.SetTopic("t", with("c", "d"))
	r.SetTopic("u", with())
	r.Lookups.TombstoneProducer("u", "n1:4151")
	peer := `{"remote_address":"n1:4150","hostname":"h\"1","broadcast_address":"n1","tcp_port":4150,"http_port":4151,` +
		`"version":"1.2.3","topology_zone":"z","topology_region":"r"`
	v := r.Lookups.View()
	for name, c := range map[string]struct{ got, want string }{
		"topics":                         {string(v.TopicsJSON()), `{"topics":["t","u"]}`},
		"channels":                       {string(v.Topic("t").ChannelsJSON()), `{"channels":["c","d"]}`},
		"no channels":                    {string(v.Topic("u").ChannelsJSON()), `{"channels":[]}`},
		"lookup":                         {string(v.Topic("t").LookupJSON()), `{"channels":["c","d"],"producers":[` + peer + `}]}`},
		"lookup of a tombstoned topic":   {string(v.Topic("u").LookupJSON()), `{"channels":[],"producers":[]}`},
		"nodes":                          {string(v.NodesJSON()), `{"producers":[` + peer + `,"tombstones":[false,true],"topics":["t","u"]}]}`},
		"publishing to an unknown topic": {string(v.PublishJSON("x")), `{"channels":[],"producers":[` + peer + `}]}`},
		"publishing where it is hidden":  {string(v.PublishJSON("u")), `{"channels":[],"producers":[]}`},
	} {
		if c.got != c.want {
			t.Errorf("%s:\ngot  %s\nwant %s", name, c.got, c.want)
		}
	}
	if again := r.Lookups.View().Topic("t").LookupJSON(); &again[0] != &v.Topic("t").LookupJSON()[0] {
		t.Error("an answer is encoded twice")
	}
}

func TestPublishersAreNearFirst(t *testing.T) {
	r := New(Options{ID: id(1)}, &fakeMembership{})
	r.SetNode(Node{BroadcastAddress: "me", TCPPort: 1, Zone: "z1", Region: "r1"})
	for i, n := range []Node{
		{BroadcastAddress: "a-far", Zone: "z9", Region: "r9"},
		{BroadcastAddress: "b-region", Zone: "z2", Region: "r1"},
		{BroadcastAddress: "c-zone", Zone: "z1", Region: "r1"},
		{BroadcastAddress: "d-draining", Zone: "z1", Region: "r1", Draining: true},
		{BroadcastAddress: "e-namesake", Zone: "z1", Region: "r9"},
	} {
		other := New(Options{ID: id(10 + i)}, &fakeMembership{})
		n.TCPPort = 1
		other.SetNode(n)
		other.SetTopic("t", with())
		pull(t, r, other)
	}
	var answer struct{ Producers []Producer }
	if err := json.Unmarshal(r.Lookups.View().PublishJSON("t"), &answer); err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, p := range answer.Producers {
		got = append(got, p.BroadcastAddress)
	}
	if want := []string{"c-zone", "me", "b-region", "a-far", "e-namesake"}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	wantLookup(t, r, "t", " | a-far,b-region,c-zone,d-draining,e-namesake") // a draining one is still consumed from
}

func TestSince(t *testing.T) {
	r := newTest(1)
	start := r.Lookups.View().Revision()
	changed := r.Lookups.View().Changed()
	r.SetTopic("a", with())
	select {
	case <-changed:
	default:
		t.Fatal("Changed was not closed")
	}
	r.SetTopic("b", with())
	r.SetTopic("a", with("c"))
	c := r.Lookups.Since(start)
	slices.Sort(c.Topics)
	if c.All || c.Nodes || !slices.Equal(c.Topics, []string{"a", "b"}) {
		t.Errorf("changes are %+v", c)
	}
	r.SetDraining(true)
	c = r.Lookups.Since(c.View.Revision())
	slices.Sort(c.Topics)
	if c.All || !c.Nodes || !slices.Equal(c.Topics, []string{"a", "b"}) { // their lookups list the node
		t.Errorf("changes of a node are %+v", c)
	}
	if c := r.Lookups.Since(c.View.Revision()); c.All || c.Nodes || c.Topics != nil {
		t.Errorf("nothing changed, but %+v", c)
	}
	if c := r.Lookups.Since(c.View.Revision() + 5); !c.All {
		t.Error("a future revision does not report All")
	}
	pauseTopic(r, "a", true)
	if c.View != r.Lookups.View() {
		t.Error("a change that lookups do not show made a new view")
	}
	for i := range maxRevisionsSize/2 + 1 {
		r.SetTopic("a", with(fmt.Sprint("c", i)))
		r.Lookups.View()
	}
	if c := r.Lookups.Since(start); !c.All {
		t.Error("an expired revision does not report All")
	}
	if c := r.Lookups.Since(r.Lookups.View().Revision() - maxRevisionsSize/2); c.All || len(c.Topics) != 1 {
		t.Errorf("oldest kept revision: got %+v, want one topic", c)
	}
}

// TestViewsAreReadDuringChanges is for the race detector: views are read without a lock.
func TestViewsAreReadDuringChanges(t *testing.T) {
	r := newTest(1)
	var writers, readers sync.WaitGroup
	done := make(chan struct{})
	for w := range 2 {
		writers.Go(func() {
			for i := range 300 {
				r.SetTopic(fmt.Sprint("t", i%20), with(fmt.Sprint("c", w)))
				r.Lookups.TombstoneProducer(fmt.Sprint("t", i%7), "10.0.0.1:4151")
				if i%50 == 0 {
					deleteTopic(r, fmt.Sprint("t", i%20))
				}
			}
		})
	}
	for range 2 {
		readers.Go(func() {
			for last := uint64(0); ; {
				select {
				case <-done:
					return
				default:
				}
				v := r.Lookups.View()
				if v.Revision() < last {
					t.Error("views go back")
				}
				last = v.Revision()
				for _, name := range v.Topics() {
					if !json.Valid(v.Topic(name).LookupJSON()) || !json.Valid(v.PublishJSON(name)) {
						t.Error("not JSON")
					}
				}
				if !json.Valid(v.NodesJSON()) {
					t.Error("not JSON")
				}
				r.Lookups.Since(last - min(last, 3))
			}
		})
	}
	writers.Wait()
	close(done)
	readers.Wait()
}

// TestUpdatedViewEqualsRebuiltView compares the lists that are kept up to date with those that a new registry builds from the same documents.
func TestUpdatedViewEqualsRebuiltView(t *testing.T) {
	r := newTest(1)
	for i := range 200 {
		name := fmt.Sprint("t", i*7919%60)
		if i%3 == 0 {
			r.RemoveTopic(name)
		} else {
			r.SetTopic(name, with("c"))
		}
		if i%5 == 0 {
			r.Lookups.TombstoneProducer(name, "10.0.0.1:4151")
		}
		if i%11 == 0 {
			deleteTopic(r, name)
		}
	}
	fresh := newTest(2)
	pull(t, fresh, r)
	fresh.SetNode(Node{})
	if got, want := string(fresh.Lookups.View().NodesJSON()), string(r.Lookups.View().NodesJSON()); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
	if strings.Count(string(r.Lookups.View().NodesJSON()), "true") == 0 {
		t.Error("nothing is tombstoned")
	}
}

// largeRegistry returns a registry in which every topic is on all nodes.
func largeRegistry(b *testing.B, topics, nodes int) *Registry {
	r := New(Options{ID: id(0)}, &fakeMembership{})
	for n := range nodes {
		other := newTest(n + 1)
		all := map[string]Topic{}
		for i := range topics {
			all[fmt.Sprintf("some.topic.of.some.team.%05d", i)] = with("archive", "billing")
		}
		other.SetTopics(all)
		for _, chunk := range other.Answer(r.Missing(other.Digest())) {
			if _, err := r.Merge(chunk); err != nil {
				b.Fatal(err)
			}
		}
	}
	r.tick()
	return r
}

func BenchmarkRead(b *testing.B) {
	r := largeRegistry(b, 1000, 10)
	b.Run("lookup", func(b *testing.B) {
		b.ReportAllocs()
		for b.Loop() {
			r.Lookups.View().Topic("some.topic.of.some.team.00500").LookupJSON()
		}
	})
	b.Run("nodes", func(b *testing.B) {
		b.ReportAllocs()
		for b.Loop() {
			r.Lookups.View().NodesJSON()
		}
	})
}

func BenchmarkChange(b *testing.B) {
	for _, topics := range []int{1000, 20000} {
		b.Run(fmt.Sprint(topics), func(b *testing.B) {
			r := largeRegistry(b, topics, 3)
			paused := false
			b.ReportAllocs()
			b.ResetTimer()
			for b.Loop() {
				paused = !paused
				if paused {
					r.SetTopic("some.topic.of.some.team.00500", with("more"))
				} else {
					r.RemoveTopic("some.topic.of.some.team.00500")
				}
			}
		})
	}
}

func TestReadsDoNotAllocate(t *testing.T) {
	r := newTest(1)
	r.SetTopic("t", with("c"))
	n := testing.AllocsPerRun(100, func() {
		v := r.Lookups.View()
		v.Topic("t").LookupJSON()
		v.TopicsJSON()
		v.NodesJSON()
	})
	if n != 0 {
		t.Errorf("reads allocate %v times, want 0", n)
	}
}
