package bench

import (
	"bytes"
	"fmt"
	"os"
	"strings"
	"time"
)

const (
	clockTick         = 10 * time.Millisecond // of the times in /proc, on every Linux
	idleCheckInterval = 300 * time.Millisecond
	idleCPULimit      = 3 * clockTick // less CPU time than this per idleCheckInterval counts as idle
	maxIdleWait       = 10 * time.Second
)

// serverUsage returns the server's user and system CPU time so far and its resident set in bytes, from /proc.
func (b *bench) serverUsage() (cpu time.Duration, memory int64, err error) {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", b.pid))
	if err != nil {
		return 0, 0, fmt.Errorf("read the server's CPU and memory use (--pid): %w", err)
	}
	// The program name is in parentheses and may contain any character.
	fields := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:]))
	const utime, stime, rss = 11, 12, 21 // see proc(5)
	if len(fields) > rss {
		var user, system time.Duration
		if _, err := fmt.Sscan(fields[utime]+" "+fields[stime]+" "+fields[rss], &user, &system, &memory); err == nil {
			return (user + system) * clockTick, memory * int64(os.Getpagesize()), nil
		}
	}
	return 0, 0, fmt.Errorf("read the server's CPU and memory use (--pid): unknown format of /proc/%d/stat", b.pid)
}

// serverUsageWhenIdle calls serverUsage once the server is idle, so that delayed work such as disk writes and garbage collection is included.
func (b *bench) serverUsageWhenIdle() (cpu time.Duration, memory int64, err error) {
	cpu, memory, err = b.serverUsage()
	for end := time.Now().Add(maxIdleWait); err == nil && time.Now().Before(end); {
		time.Sleep(idleCheckInterval)
		before := cpu
		if cpu, memory, err = b.serverUsage(); cpu-before < idleCPULimit {
			break
		}
	}
	return cpu, memory, err
}
