package server

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
	"github.com/nsqmesh/nsqmesh/node/access"
)

// TestNodeKeepsLittleOfAnyRequest sends each input of each route huge, repeated, and beside a huge
// other one. The filler of a request consists of its number, so a dump of the heap and the data directory
// show exactly how much is left of it, also if only a short substring keeps it alive.
func TestNodeKeepsLittleOfAnyRequest(t *testing.T) {
	if testing.Short() {
		t.Skip("a long test")
	}
	// Go does not clear all memory that it uses again, so garbage would show up within live objects.
	if settings := "clobberfree=1,memprofilerate=0"; os.Getenv("GODEBUG") != settings {
		again := exec.CommandContext(t.Context(), os.Args[0], "-test.v", "-test.run=^"+t.Name()+"$")
		again.Env = append(os.Environ(), "GODEBUG="+settings)
		if out, err := again.CombinedOutput(); err != nil {
			t.Errorf("with GODEBUG=%s: %v\n%s", settings, err, out)
		}
		return
	}
	routes, refused := describedRoutes(t), []string{}
	for some := range slices.Chunk(routes, routesPerDump) {
		t.Run(strings.ReplaceAll("from "+some[0].String(), "/", "."), func(t *testing.T) {
			sent, data := map[filler]string{}, t.TempDir()
			for i, r := range some {
				c := startProbedNode(t, filepath.Join(data, strconv.Itoa(i)))
				if status, answer := c.send(t, r, c.example(t, r)); status >= 400 {
					refused = append(refused, fmt.Sprintf("%v: %d %.80q", r, status, answer))
				}
				c.sendEnlarged(t, r, sent)
			}
			var kept []string
			dumps := 0
			testkit.Poll(testkit.Patience, time.Second, func() bool {
				kept = keptRequests(t, data, sent)
				dumps++
				return kept == nil || dumps == 15 // that outlasts the caches, but not an idle worker
			})
			if kept != nil {
				t.Errorf("the nodes keep:\n%s", strings.Join(kept, "\n"))
			}
		})
	}
	t.Logf("%d of %d routes refuse their example:\n%s", len(refused), len(routes), strings.Join(refused, "\n"))
	if len(refused) > len(routes)/4 {
		t.Error("too many examples are refused, and a refused request shows little; see exampleValues")
	}
}

// routesPerDump is how many routes share a dump, which is slow. Each has a node of its own.
const routesPerDump = 12

// sendEnlarged sends all enlargements of a route, and describes each in sent.
func (c *prober) sendEnlarged(t *testing.T, r probedRoute, sent map[filler]string) {
	for _, in := range r.inputs {
		for _, how := range enlargements {
			if !how.fits(r, in) {
				continue
			}
			values, f := c.example(t, r), newFiller(in.place.room()/how.divisor)
			how.apply(values, in, c.valueOf(in), f)
			sent[f] = fmt.Sprintf("%v: %s %s", r, in.name, how.name)
			if _, answer := c.send(t, r, values); how.name == "is repeated" && len(answer) > maxProbeAnswer {
				t.Errorf("%s: the answer has %d bytes", sent[f], len(answer))
			}
		}
	}
}

// maxProbeAnswer is exceeded if a node works once for each repetition of a value.
const maxProbeAnswer = 1 << 20

func startProbedNode(t *testing.T, data string) *prober {
	if err := os.Mkdir(data, 0o700); err != nil {
		t.Fatal(err)
	}
	users := filepath.Join(data, "users")
	token := addUser(t, users, "root", access.Admin)
	return &prober{token: token, node: startNode(t, func(o *Options) {
		o.DataPath, o.AuthFile, o.NodeName, o.Log = data, users, "a", slog.New(slog.DiscardHandler)
	})}
}

// filler is the text that makes one request huge.
type filler struct{ number, size int }

// A filler repeats one word, which has a prefix and five digits.
const fillerPrefix, fillerWord = "zqj", 8

var fillers int

func newFiller(size int) filler {
	fillers++
	return filler{fillers % 100_000, size}
}

func (f filler) words(n int) string {
	return strings.Repeat(fmt.Sprintf("%s%05d", fillerPrefix, f.number), n)
}

func (f filler) text() string { return f.words(f.size / fillerWord) }

// countFillers adds up the bytes of each filler in data, by its number.
func countFillers(data []byte, sizes map[int]int) {
	for rest := range bytes.SplitSeq(data, []byte(fillerPrefix)) {
		if number, err := strconv.Atoi(string(rest[:min(len(rest), fillerWord-len(fillerPrefix))])); err == nil {
			sizes[number] += fillerWord
		}
	}
}

// keptRequests describes the requests of which the heap, or the files below data, have more than a third.
func keptRequests(t *testing.T, data string, sent map[filler]string) (kept []string) {
	dir := t.TempDir()
	defer os.RemoveAll(dir)
	dump, err := os.Create(filepath.Join(dir, "heap"))
	if err != nil {
		t.Fatal(err)
	}
	collectGarbage()
	debug.WriteHeapDump(dump.Fd())
	dump.Close()
	for where, root := range map[string]string{"in memory": dir, "on disk": data} {
		sizes := map[int]int{}
		_ = filepath.WalkDir(root, func(path string, _ fs.DirEntry, _ error) error {
			content, _ := os.ReadFile(path) // it may be a directory, or gone
			countFillers(content, sizes)
			return nil
		})
		for f, request := range sent {
			if sizes[f.number] > f.size/3 {
				kept = append(kept, fmt.Sprintf("%s: %d of %d bytes %s", request, sizes[f.number], f.size, where))
			}
		}
	}
	slices.Sort(kept)
	return kept
}

// collectGarbage leaves only those fillers in the heap that a node keeps.
//
// Two collections empty the pools, except for what is used in between. On a slow machine, the nodes'
// periodic work keeps a buffer of package json alive that way, and its unused end can hold a filler.
// Each processor has its own buffer, so only one processor runs here, and its buffer is overwritten.
func collectGarbage() {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	_, _ = json.Marshal(strings.Repeat(" ", maxProbeAnswer))
	runtime.GC()
	runtime.GC()
}

// enlargements are the ways to make a request huge by one of its inputs, whose valid value is given.
var enlargements = []struct {
	name string

	// divisor makes the filler smaller, for routes with a lower limit than their port.
	divisor int

	fits  func(probedRoute, input) bool
	apply func(values inputValues, in input, valid any, f filler)
}{
	{"is huge", 1, isNoMessage, func(values inputValues, in input, _ any, f filler) {
		values[in] = in.holding(f.text())
	}},
	{"is repeated", 1, canRepeat, func(values inputValues, in input, valid any, f filler) {
		one := texts(valid)[0]
		values[in] = slices.Repeat([]string{one}, min(f.size/(len(in.name)+3*len(one)+2), in.place.mostValues()))
	}},
	{"has many values", 1, canRepeat, func(values inputValues, in input, _ any, f filler) {
		many := make([]string, f.size/(64+len(in.name)))
		for i := range many {
			many[i] = f.words(7) + strconv.Itoa(i) // a valid name
		}
		values[in] = in.holding(many...)
	}},
	{"has a huge neighbour", 1, sharesMemory, addNeighbour},
	{"has a large neighbour", 8, func(_ probedRoute, in input) bool { return in.place == inForm && in.name == "unknown" }, addNeighbour},
}

func addNeighbour(values inputValues, in input, valid any, f filler) {
	values[in] = valid
	values[input{place: in.place, name: "neighbour"}] = f.text()
}

// isNoMessage exempts the body of a publish, which a node is meant to keep.
func isNoMessage(r probedRoute, in input) bool {
	return in.name != "body" || (r.kind != "publish" && !strings.HasSuffix(r.path, "pub"))
}

func canRepeat(_ probedRoute, in input) bool {
	isArgument := (in.place == inQuery || in.place == inForm) && in.name != "unknown"
	return isArgument || in.jsonType == "array" || in.jsonType == "object"
}

// sharesMemory reports whether Go parses an optional input as a substring of a longer text. Required
// inputs get their huge neighbour from the unknown one.
func sharesMemory(_ probedRoute, in input) bool {
	return in.place <= inForm && !in.required && in.name != "unknown"
}
