package replicas

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/node/journal"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// spoil changes a bit of a text in the log of a stopped node's copy.
func (h *host) spoil(id, text string) {
	logs, _ := filepath.Glob(filepath.Join(h.dir, replicasDir, id, "*", "log", "log", "*.log"))
	for _, file := range logs {
		content, _ := os.ReadFile(file)
		if at := bytes.Index(content, []byte(text)); at >= 0 {
			content[at] ^= 1
			if err := os.WriteFile(file, content, 0o600); err != nil {
				h.w.t.Fatal(err)
			}
			return
		}
	}
	h.w.t.Fatalf("the log of %s lacks %q", h.node.Name, text)
}

func TestCopiesThatAreDamagedInDifferentPlacesRepairEachOther(t *testing.T) {
	for _, pause := range []time.Duration{0, time.Minute} { // between the first start and the others
		synctest.Test(t, func(t *testing.T) {
			w := newTestMesh(t, 3)
			w.real = newRealGroups()
			all := []*host{w.boot("a"), w.boot("b"), w.boot("c")}
			wait(10 * time.Second)
			id, j := all[0].target()
			var bodies, servers []string
			for i, size := range []int{10, 3 * entriesPage, 10, 10} {
				bodies = append(bodies, fmt.Sprint("message ", i, strings.Repeat("x", size)))
				if err := j.Topic(journal.Name{Topic: "orders"}).Publish([]message.Message{{ID: message.ID(i + 1), Body: bodies[i]}}); err != nil {
					t.Fatal(err)
				}
			}
			wait(2 * time.Second)
			w.endRealGroups()
			for i, h := range all {
				servers = append(servers, h.replicas.group(id).membership().Server)
				h.spoil(id, fmt.Sprint("message ", i))
			}

			w.boot("a")
			wait(pause)
			w.boot("b")
			w.boot("c")
			wait(25 * time.Second)
			for i, h := range all {
				if s := h.replicas.group(id).currentState(); !s.isUsable() || pause == 0 && s.Server != servers[i] {
					t.Errorf("after a pause of %v the copy %s has become %+v", pause, servers[i], s)
				}
			}
			w.endRealGroups()
			for _, h := range all {
				if got := h.storedBodies(id); !slices.Equal(got, bodies) {
					t.Errorf("after a pause of %v %s has the messages %.10q", pause, h.node.Name, got)
				}
			}
		})
	}
}

// storedBodies reads the copy of a stopped node, which must be intact.
func (h *host) storedBodies(id string) (bodies []string) {
	err := Inspect(h.dir, h.log(), func(other string, j *journal.Journal) error {
		if j.Verify(); j.Stats().Damaged > 0 {
			return fmt.Errorf("journal %s is damaged", other)
		}
		if other != id {
			return nil
		}
		return j.Topic(journal.Name{Topic: "orders"}).Read(func(m journal.Stored) error {
			bodies = append(bodies, m.Body)
			return nil
		})
	})
	if err != nil {
		h.w.t.Error(err)
	}
	return bodies
}
