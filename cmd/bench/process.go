package bench

import (
	"bytes"
	"fmt"
	"os"
	"strings"
	"time"
)

const (
	clockTick = 10 * time.Millisecond // of the times in /proc, on every Linux
	restLook  = 300 * time.Millisecond
	restUse   = 3 * clockTick // less CPU time than this per restLook counts as idle
	restLimit = 10 * time.Second
)

// use returns the server's user and system CPU time so far and its resident set in bytes, from /proc.
func (b *bench) use() (cpu time.Duration, memory int64, err error) {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", b.pid))
	if err != nil {
		return 0, 0, fmt.Errorf("look at the server (--pid): %w", err)
	}
	// The program name is in parentheses and may contain any character.
	fields := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:]))
	if len(fields) > 21 {
		var user, system time.Duration
		if _, err := fmt.Sscan(fields[11]+" "+fields[12]+" "+fields[21], &user, &system, &memory); err == nil {
			return (user + system) * clockTick, memory * int64(os.Getpagesize()), nil
		}
	}
	return 0, 0, fmt.Errorf("look at the server (--pid): unknown format of /proc/%d/stat", b.pid)
}

// useAtRest calls use once the server is idle, so that delayed work such as disk writes and garbage collection is included.
func (b *bench) useAtRest() (cpu time.Duration, memory int64, err error) {
	cpu, memory, err = b.use()
	for end := time.Now().Add(restLimit); err == nil && time.Now().Before(end); {
		time.Sleep(restLook)
		before := cpu
		if cpu, memory, err = b.use(); cpu-before < restUse {
			break
		}
	}
	return cpu, memory, err
}
