package main

import (
	"bufio"
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

func TestReleasedNodesJobIsTakenBackFromAWorkerOfToday(t *testing.T) {
	last := lastRelease(t)
	t.Parallel()
	nodes := startMesh(t, last, 2)
	source, upgraded := nodes[0], nodes[1]
	upgraded.other = *current
	const body = "the job\n"
	if err := errors.Join(upgraded.stop(), upgraded.launch(), upgraded.create("jobs", "c"), source.create("jobs", "c"),
		source.post("/pub?topic=jobs", []byte(body))); err != nil {
		t.Fatal(err)
	}
	worker, err := net.Dial("tcp", upgraded.where().tcp)
	if err != nil {
		t.Fatal(err)
	}
	defer worker.Close()
	const identity = `{"msg_timeout":600000}`
	fmt.Fprintf(worker, "  V2IDENTIFY\n\x00\x00\x00%c%sSUB jobs c\nRDY 1\n", len(identity), identity)
	frames := bufio.NewReader(worker)
	awaitJob := func(when string) {
		t.Helper()
		_ = worker.SetReadDeadline(time.Now().Add(testkit.Patience))
		for line := ""; !strings.HasSuffix(line, body); {
			if line, err = frames.ReadString('\n'); err != nil {
				t.Fatalf("no job came %s: %v", when, err)
			}
		}
	}
	awaitJob("at first")
	for _, n := range nodes {
		if err := n.post("/channel/requeue?topic=jobs&channel=c&relayed=false", nil); err != nil {
			t.Fatal(err)
		}
	}
	awaitJob("after the requeue, which must free the worker's only slot")
}
