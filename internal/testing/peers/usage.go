package main

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// usage holds what the processes of a server have used since their start.
type usage struct {
	at      time.Time
	cpu     time.Duration
	wakeUps float64 // how often one of their threads got a core
	written float64 // bytes, in whole pages as the disk gets them
}

func (v *server) usage() usage {
	u := usage{at: time.Now(), cpu: v.cpu()}
	for pid := range v.stats() {
		counters, _ := os.ReadFile(fmt.Sprintf("/proc/%d/io", pid))
		u.written += numberAfter(counters, "\nwrite_bytes: ")
		threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/schedstat", pid))
		for _, file := range threads {
			var ran, waited, slices float64
			b, _ := os.ReadFile(file)
			_, _ = fmt.Sscan(string(b), &ran, &waited, &slices)
			u.wakeUps += slices
		}
	}
	return u
}

// numberAfter returns the number that follows a label in a text, or 0.
func numberAfter(text []byte, label string) (n float64) {
	_, rest, _ := strings.Cut(string(text), label)
	_, _ = fmt.Sscan(rest, &n)
	return n
}

// countFsyncs adds up the fsyncs in the metrics of nsqmesh's nodes. Other systems report none.
func countFsyncs(nodes []workNode) (sum float64, _ error) {
	for _, node := range nodes {
		n, ok := node.(meshNode)
		if !ok {
			continue
		}
		r, err := http.Get(n.web + "/metrics")
		if err != nil {
			return 0, err
		}
		metrics, err := io.ReadAll(r.Body)
		if err := errors.Join(err, r.Body.Close()); err != nil {
			return 0, err
		}
		sum += numberAfter(metrics, "\nnsqmesh_fsync_duration_seconds_count ")
	}
	return sum, nil
}

// measureUsage calls work, and returns cells with what the servers used each second meanwhile: per
// cent of a core, wake-ups, fsyncs and kilobytes written.
func measureUsage(v *server, nodes []workNode, work func() error) (cells string, _ error) {
	fsyncsBefore, err := countFsyncs(nodes) // outside the measured time, because it costs CPU
	if err != nil {
		return "", err
	}
	before := v.usage()
	if err := work(); err != nil {
		return "", err
	}
	after := v.usage()
	fsyncsAfter, err := countFsyncs(nodes)
	rate := func(amount float64) string { return formatNumber(amount / after.at.Sub(before.at).Seconds()) }
	var fsyncs string
	if _, counted := nodes[0].(meshNode); counted {
		fsyncs = rate(fsyncsAfter - fsyncsBefore)
	}
	return fmt.Sprintf("%s | %s | %s | %s", rate(100*(after.cpu-before.cpu).Seconds()), rate(after.wakeUps-before.wakeUps),
		fsyncs, rate((after.written-before.written)/1000)), err
}
