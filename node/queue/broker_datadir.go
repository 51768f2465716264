package queue

import (
	"path/filepath"
	"regexp"
	"runtime"
	"strings"

	"github.com/nsqmesh/nsqmesh/node/files"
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

// leftover matches temporary files of interrupted or failed writes: ours, or those of a stock nsqd
// and go-diskqueue.
var leftover = regexp.MustCompile(`^(nsqd\.dat|.+\.diskqueue\.meta\.dat|.+\.due\.dat)\.[0-9]+\.tmp$`)

// removeLeftovers removes temporary files. A disk that is full for long makes many.
func removeLeftovers(disk files.System, dir string) {
	entries, _ := files.On(disk).List(dir)
	for _, e := range entries {
		if leftover.MatchString(e.Name) {
			_ = files.On(disk).Remove(filepath.Join(dir, e.Name))
		}
	}
}
