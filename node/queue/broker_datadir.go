package queue

import (
	"maps"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/internal/files"
)

// QueueName names the disk queue of a topic (channel "") or channel, and so its files.
func QueueName(topic, channel string) string {
	if channel == "" {
		return topic
	}
	if runtime.GOOS == "windows" {
		return topic + ";" + channel
	}
	return topic + ":" + channel
}

// SplitQueueName undoes QueueName, on whatever system that was called.
func SplitQueueName(name string) (topic, channel string) {
	if i := strings.IndexAny(name, ":;"); i >= 0 {
		return name[:i], name[i+1:]
	}
	return name, ""
}

// Spellings returns the topics that have a name in any case of its letters, each with its channels.
// It includes the queues whose files are being opened or removed, and takes a pass over all topics.
func (b *Broker) Spellings(topic string) map[string][]string {
	all := map[string][]string{}
	var open []*Topic
	b.mu.RLock()
	for name := range b.busy {
		if strings.EqualFold(name, topic) {
			all[name] = nil
		}
	}
	for name, t := range b.topics {
		if strings.EqualFold(name, topic) {
			open = append(open, t)
		}
	}
	b.mu.RUnlock()
	for _, t := range open {
		t.mu.Lock()
		all[t.name] = slices.Collect(maps.Keys(t.busy))
		for _, c := range t.route.Load().channels {
			all[t.name] = append(all[t.name], c.name)
		}
		t.mu.Unlock()
	}
	return all
}

// leftover matches temporary files of interrupted or failed writes: ours, or those of a stock nsqd
// and go-diskqueue.
var leftover = regexp.MustCompile(`^(nsqd\.dat|nsqmesh\.traces|nsqmesh\.lock|.+\.diskqueue\.meta\.dat|.+\.due\.dat)\.[0-9]+\.tmp$`)

// removeLeftovers removes temporary files. A disk that is full for long makes many.
func removeLeftovers(disk files.System, dir string) {
	entries, _ := files.On(disk).List(dir)
	for _, e := range entries {
		if leftover.MatchString(e.Name) {
			_ = files.On(disk).Remove(filepath.Join(dir, e.Name))
		}
	}
}
