package sim

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/node/backup"
)

// The model allows for skew, so this watches the delay itself.
func TestDelayStaysWhenALogMovesToASlowerClock(t *testing.T) {
	long(t)
	for name, c := range map[string]struct{ settings, before, after string }{
		"drain":           {settings: "durability=disk"},
		"drain when read": {settings: "durability=disk", before: "consume node=1 topic=orders channel=billing"},
		"drain and raise": {settings: "durability=disk", after: "policy node=2 topic=orders durability=fsync\nwait for=2s"},
		"home":            {settings: "key=/key home=node1"},
		"home when read":  {settings: "key=/key home=node1", before: "consume node=1 topic=orders channel=billing"},
	} {
		t.Run(name, func(t *testing.T) {
			byHand(t, fmt.Sprintf(`mesh nodes=2
policy node=1 topic=orders %s
create topic=orders channel=billing
wait for=6s
clock node=1 ahead=55s
clock node=2 ahead=-55s
%s
publish node=1 topic=orders defer=130s
drain node=1
%s
consume node=2 topic=orders channel=billing`, c.settings, c.before, c.after), func(w *world, take func(string)) {
				for i, wait := range []string{"110s", "30s"} {
					take("wait for=" + wait)
					stats, _ := w.stats(2)
					if got := stats.Topics[0].Channels[0].Deferred; got != int64(1-i) {
						t.Errorf("after a further %s, %d messages are deferred", wait, got)
					}
				}
			})
		})
	}
}

// duringDrain runs a test at each moment of a drain of node 1, which has three messages. Slow disks stretch its steps.
func duringDrain(t *testing.T, test func(t *testing.T, w *world, do func(string))) {
	long(t)
	for settings, begins := range map[string]time.Duration{"durability=fsync": time.Second, "durability=fsync key=/key home=node1": 0} {
		for after := begins; after < begins+450*time.Millisecond; after += 30 * time.Millisecond {
			t.Run(fmt.Sprint(settings, " after ", after), func(t *testing.T) {
				byHand(t, `mesh nodes=2 sync=100ms
policy node=1 topic=orders retain=24h new-channel-from=start `+settings+`
create topic=orders channel=billing
wait for=6s
publish node=1 topic=orders count=3 by=tcp-batch
policy node=1 topic=other durability=fsync
publish node=2 topic=other
wait for=2s`, func(w *world, do func(string)) {
					w.call(1, nsqdPort, "POST /drain", "", "wait", "0s", "stay", "true")
					time.Sleep(after)
					test(t, w, do)
				})
			})
		}
	}
}

// While the last answer of a move is held up, the copy counts and the original is still there.
func TestBackupDuringAMoveHasEachMessageOnce(t *testing.T) {
	duringDrain(t, func(t *testing.T, w *world, do func(string)) {
		do("cut node=1\nwait for=1s")
		w.traffic.Go(func() { do("wait for=3s\nheal") })
		defer w.traffic.Wait()
		file, err := take(backup.Mesh{Client: backupClient{w, 0, ""}, Wait: time.Minute, Addresses: []string{ip(2) + nsqdPort}})
		must(err)
		saved, _ := placesIn(file, false)
		for body, places := range saved {
			if len(places) != 1 {
				t.Errorf("%s is in %v", body, places)
			}
		}
		if len(saved) != 4 {
			t.Errorf("got %v, want four messages", saved)
		}
	})
}

func TestCallsDuringAMoveReachEachMessageOnce(t *testing.T) {
	for name, c := range map[string]struct {
		nodes               []int
		port, path, channel string
		args                []string
		want                int64
	}{
		"cancel": {[]int{1}, nsqdPort, "/drain/cancel", "billing", nil, 3},
		"skip":   {[]int{2}, lookupPort, "/channel/replay", "billing", []string{"from", "end"}, 0},
		"replay": {[]int{2}, lookupPort, "/channel/replay", "audit", []string{"from", "start"}, 3},
		"empty":  {[]int{2, 1}, nsqdPort, "/channel/empty", "billing", nil, 0},
		"create": {[]int{2}, lookupPort, "/channel/create", "audit", nil, 3},
		"delete": {[]int{2}, lookupPort, "/channel/delete", "billing", nil, 0},
	} {
		t.Run(name, func(t *testing.T) {
			duringDrain(t, func(t *testing.T, w *world, do func(string)) {
				args := slices.Concat([]string{"topic", "orders", "channel", c.channel}, c.args)
				call := func() (all string) { // at the same time, as the commands do
					answers := make(chan string)
					for _, node := range c.nodes {
						go func() { answers <- w.call(node, c.port, "POST "+c.path, "", args...).text }()
					}
					for range c.nodes {
						all += <-answers
					}
					return all
				}
				answer := call()
				if strings.Contains(answer, "try again") || strings.Contains(answer, "BUSY") {
					do("wait for=3s")
					answer = call()
				}
				do("wait for=5s")
				var depth int64
				for node := 1; node <= 2; node++ {
					stats, _ := w.stats(node)
					for _, topic := range stats.Topics {
						for _, channel := range topic.Channels {
							if channel.Name == c.channel {
								depth += channel.Depth
							}
						}
					}
				}
				if depth != c.want {
					t.Errorf("%d messages wait, want %d; the answer was %s", depth, c.want, answer)
				}
			})
		})
	}
}
