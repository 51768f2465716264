package main

import (
	"context"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"net/http"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/cmd/server"
	"github.com/nsqmesh/nsqmesh/cmd/server/servertest"
)

// resultsMesh has three nodes, whose topics keep results as docs/results.md describes.
type resultsMesh struct {
	*testing.B
	nodes  []*servertest.Node
	dirs   []string
	client *http.Client
}

// BenchmarkResults measures what a million results cost, and compares finds among them with finds among a thousand.
// It also compares publishers with and without readers. Both comparisons alternate, so a busy machine affects both sides.
func BenchmarkResults(b *testing.B) {
	const few, many, rounds = 1000, 1_000_000, 40
	m := &resultsMesh{B: b, client: &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 16}}}
	m.nodes = servertest.StartMesh(b, 3, func(o *server.Options) { m.dirs, o.RaftTimeout = append(m.dirs, o.DataPath), 3*time.Second })
	setUp := []string{"policy", "change", "*", "replicas=3", "replace=/id", "message-ttl=1d", "alert-depth=0"}
	if status, _, errOut := nsqmesh(append(setUp, "--lookupd-http-address="+m.nodes[0].LookupHTTP)...); status != 0 {
		b.Fatal(errOut)
	}
	m.store("few", few)
	heap, disk := m.usage()
	m.store("many", many)
	fullHeap, fullDisk := m.usage()
	b.ReportMetric((fullHeap-heap)/many, "heap-B/id")
	b.ReportMetric((fullDisk-disk)/many/float64(len(m.dirs)), "disk-B/id")

	var amongFew, amongMany float64
	for range rounds {
		amongFew += m.timeFinds("few", few) / rounds
		amongMany += m.timeFinds("many", many) / rounds
	}
	b.ReportMetric(amongMany, "µs/find")
	b.ReportMetric(amongMany/amongFew, "many/few")

	findRates, published := []int{0, 100, 500}, map[int]float64{}
	for round := range rounds * len(findRates) {
		for i := range findRates { // each rate comes first as often as the others
			rate := findRates[(round+i)%len(findRates)]
			published[rate] += m.countPublishes(many, rate)
		}
	}
	b.ReportMetric(published[0]/(rounds*float64(len(findRates))*publishTime.Seconds()), "publishes/s")
	for _, rate := range findRates[1:] {
		b.ReportMetric(published[rate]/published[0], fmt.Sprintf("publishes-beside-%d-finds/alone", rate))
	}
}

func (m *resultsMesh) post(node int, path, body string) string {
	resp, err := m.client.Post("http://"+m.nodes[node%len(m.nodes)].HTTP+path, "", strings.NewReader(body))
	if err != nil {
		m.Error(err)
		return ""
	}
	defer resp.Body.Close()
	answer, _ := io.ReadAll(resp.Body)
	if resp.StatusCode != http.StatusOK {
		m.Errorf("%s: %s", path, answer)
	}
	return string(answer)
}

// resultBody returns a body of 100 bytes.
func resultBody(id int) string { return fmt.Sprintf(`{"id":%7d,"result":"%074d"}`, id, id) }

// store gives each id a state, and replaces that by its result, as a worker does. Every other message is thus dropped,
// which takes the most memory.
func (m *resultsMesh) store(topic string, ids int) {
	const batch = 1000
	for first := 1; first <= ids; first += batch {
		var lines strings.Builder
		for id := first; id < first+batch; id++ {
			fmt.Fprintf(&lines, "{\"id\":%d,\"state\":\"running\"}\n%s\n", id, resultBody(id))
		}
		m.post(0, "/mpub?topic="+topic, lines.String())
	}
}

// usage returns the bytes that all nodes have on the heap and on disk.
func (m *resultsMesh) usage() (heap, disk float64) {
	runtime.GC()
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	for _, dir := range m.dirs {
		_ = filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error {
			if err == nil { // the node may have removed the file
				disk += float64(info.Size())
			}
			return nil
		})
	}
	return float64(stats.HeapAlloc), disk
}

func (m *resultsMesh) find(topic string, ids int) {
	id := 1 + rand.IntN(ids)
	if answer := m.post(id, fmt.Sprintf("/find?topic=%s&id=%d", topic, id), ""); !strings.Contains(answer, `"body"`) {
		m.Errorf("the id %d has no result: %s", id, answer)
	}
}

// timeFinds returns the mean microseconds of a find for a random id, at any node.
func (m *resultsMesh) timeFinds(topic string, ids int) float64 {
	const finds = 300
	began := time.Now()
	for range finds {
		m.find(topic, ids)
	}
	return float64(time.Since(began).Microseconds()) / finds
}

const publishTime = 100 * time.Millisecond

// countPublishes counts the results that four publishers replace in publishTime, beside some finds a second.
func (m *resultsMesh) countPublishes(ids, findRate int) float64 {
	ctx, cancel := context.WithTimeout(m.Context(), publishTime)
	defer cancel()
	var published atomic.Int64
	var clients sync.WaitGroup
	for node := range 4 {
		clients.Go(func() {
			for ; ctx.Err() == nil; published.Add(1) {
				m.post(node, "/pub?topic=many", resultBody(1+rand.IntN(ids)))
			}
		})
	}
	for i := range int(float64(findRate) * publishTime.Seconds()) {
		clients.Go(func() {
			time.Sleep(time.Duration(i) * time.Second / time.Duration(findRate))
			m.find("many", ids)
		})
	}
	clients.Wait()
	return float64(published.Load())
}
