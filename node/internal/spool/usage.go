package spool

import (
	"regexp"

	"github.com/nsqmesh/nsqmesh/internal/files"
)

var dataFileName = regexp.MustCompile(`^(.+)\.(?:diskqueue\.([0-9]+)\.dat|delayed)$`)

// QueueOf returns the name of the queue whose messages a file or directory holds, if it holds any.
func QueueOf(file string) (name string, ok bool) {
	if found := dataFileName.FindStringSubmatch(file); found != nil {
		return found[1], true
	}
	return "", false
}

// UnreadBytes returns the size of a queue's messages that were not read, as of its last sync. The queue may be open.
func UnreadBytes(disk files.System, dir, name string) int64 {
	f := queueFiles{disk: files.On(disk), dir: dir, name: name}
	s, _, _ := f.loadMeta() // without it, nothing counts as read
	return f.unreadBytes(s) + f.disk.DirSize(f.delayDir())
}

// unreadBytes returns the size of the data files from the read position of s on.
func (f *queueFiles) unreadBytes(s state) int64 {
	bytes := -s.read.offset
	for n := s.read.file; ; n = f.skipGap(n + 1) {
		size := f.size(n)
		if size < 0 && n >= s.write.file {
			return max(bytes, 0)
		}
		bytes += max(size, 0)
	}
}
