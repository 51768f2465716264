package main

import (
	"fmt"
	"io"
	"io/fs"
	"log"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

const (
	rest        = 20 * time.Second // for which nodes are watched while they have nothing to do
	stillFor    = 30 * time.Second // without a copy that moves, after which they count as placed
	spreadLimit = 10 * time.Minute // for them to get there
)

// measureSpread starts a mesh of many nodes, and prints what a node costs at rest before and after a policy asks for three replicas, and how
// evenly the copies are spread.
func measureSpread(w io.Writer, nodes, zones int) error {
	v := &server{}
	defer v.end()
	if err := v.makeDir(); err != nil {
		return err
	}
	seed, _ := freeAddress()
	var all []meshNode
	for i := range nodes {
		var zone []string
		if zones > 0 {
			zone = []string{fmt.Sprint("--topology-zone=z", i%zones)}
		}
		n, err := startMeshNode(v, i, seed, zone...)
		if err == nil {
			err = createChannels(n.web, v.setup)
		}
		if err != nil {
			return fmt.Errorf("%w\n%s", err, v.lastLog())
		}
		all = append(all, n)
	}
	log.Printf("%d nodes run", nodes)
	time.Sleep(rest) // for them to meet
	before := costAtRest(v, nodes)
	if err := post(all[0].web+"/policy/set?pattern=bench", `{"replicas":"3"}`); err != nil {
		return err
	}
	began := time.Now()
	copies, complete, still, err := awaitPlaces(all)
	if err != nil {
		return err
	}
	fmt.Fprintf(w, "\n| a node of %d at rest | CPU | memory | disk |\n|---|---|---|---|\n", nodes)
	fmt.Fprintf(w, "| without replicas | %s |\n| with `replicas=3` | %s |\n", before, costAtRest(v, nodes))
	nodesWith := map[int]int{}
	for _, n := range copies {
		nodesWith[n]++
	}
	var counts []string
	for _, n := range slices.Sorted(maps.Keys(nodesWith)) {
		counts = append(counts, fmt.Sprintf("%d have %d", nodesWith[n], n))
	}
	fmt.Fprintf(w, "\nCopies on the %d nodes, in %d zones: %s. All journals were complete after %v, and the last copy had moved after %v.\n", nodes, max(1, zones),
		strings.Join(counts, ", "), complete.Sub(began).Round(time.Second), still.Sub(began).Round(time.Second))
	return nil
}

// awaitPlaces waits until each node has a journal without warnings, and no copy moves. It returns the number of copies on each node, when
// the journals were first complete, and when the numbers last changed.
func awaitPlaces(nodes []meshNode) (copies []int, complete, changed time.Time, err error) {
	for end := time.Now().Add(spreadLimit); time.Now().Before(end); time.Sleep(time.Second) {
		var all []api.Journal
		var now []int
		for _, n := range nodes {
			some, err := n.journals()
			if err != nil {
				return nil, complete, changed, err
			}
			all, now = append(all, some...), append(now, len(some))
		}
		all = api.MergeJournals(all)
		whole := len(all) == len(nodes) && !slices.ContainsFunc(all, func(j api.Journal) bool { return len(j.Warnings) > 0 })
		if whole && complete.IsZero() {
			complete = time.Now()
		}
		if !slices.Equal(now, copies) {
			copies, changed = now, time.Now()
			log.Printf("%d journals, %d to %d copies on a node", len(all), slices.Min(now), slices.Max(now))
		}
		if whole && time.Since(changed) > stillFor {
			return copies, complete, changed, nil
		}
	}
	return nil, complete, changed, fmt.Errorf("after %v journals still have warnings, or copies still move: %v", spreadLimit, copies)
}

// costAtRest returns the cells of what a node uses on average.
func costAtRest(v *server, nodes int) string {
	used, began := v.cpu(), time.Now()
	time.Sleep(rest)
	cores := (v.cpu() - used).Seconds() / time.Since(began).Seconds()
	var disk int64
	_ = filepath.Walk(v.dir, func(path string, info fs.FileInfo, err error) error { // a file may be gone by now
		if err == nil && filepath.Dir(path) != v.dir {
			disk += info.Sys().(*syscall.Stat_t).Blocks * 512
		}
		return nil
	})
	each := func(x float64) string { return formatNumber(x / float64(nodes)) }
	return fmt.Sprintf("%s %% of a core | %s MB | %s MB", each(cores*100), each(float64(v.memory())/1e6), each(float64(disk)/1e6))
}
