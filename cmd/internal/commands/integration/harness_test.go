// Package integration tests backups and restores with real nodes. Beside the tests of package backup, they would make Go
// compile all packages that import it a second time.
package integration

import (
	"bytes"
	"context"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cluster"
	"github.com/nsqmesh/nsqmesh/cmd/server"
	"github.com/nsqmesh/nsqmesh/cmd/server/servertest"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
	"github.com/nsqmesh/nsqmesh/node/backup"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// mesh is a running mesh, and the client of a backup or a restore.
type mesh struct {
	*cluster.Client
	t     *testing.T
	nodes []*servertest.Node

	spoil  func(page *string) error               // may change an answer with messages, or fail in its place
	before func(address string, query url.Values) // is called before each request for messages, or with messages
}

func startMesh(t *testing.T, size int, change ...func(*server.Options)) *mesh {
	flags := cluster.NewFlags().WithTimeout(time.Minute)
	client, err := flags.API.Client(cli.Stdio{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.HTTP.CloseIdleConnections)
	return &mesh{Client: client, t: t, nodes: servertest.StartMesh(t, size, change...)}
}

func (m *mesh) Get(ctx context.Context, address, path string, query url.Values, into any) error {
	if path == "/backup/messages" && m.before != nil {
		m.before(address, query)
	}
	err := m.Client.Get(ctx, address, path, query, into)
	if path == "/backup/messages" && m.spoil != nil && err == nil {
		return m.spoil(into.(*string))
	}
	return err
}

func (m *mesh) Post(ctx context.Context, address, path string, query url.Values, content []byte, into any) error {
	if path == "/restore" && m.before != nil {
		m.before(address, query)
	}
	return m.Client.Post(ctx, address, path, query, content, into)
}

func (m *mesh) waiting(wait time.Duration) backup.Mesh {
	return backup.Mesh{Client: m, Addresses: []string{m.nodes[0].HTTP}, Wait: wait}
}

// post sends a request to a node, which may need some time to accept it.
func (m *mesh) post(node int, target, body string) {
	m.t.Helper()
	u, _ := url.Parse(target)
	testkit.Retry(m.t, func() error {
		return m.Client.Post(m.t.Context(), m.nodes[node].HTTP, u.Path, u.Query(), []byte(body), nil)
	})
}

// create sets the policy of a topic, and creates it with its channels on all nodes once they have that.
func (m *mesh) create(topic, settings string, channels ...string) {
	m.t.Helper()
	m.post(0, "/policy/set?pattern="+topic, settings)
	for i := range m.nodes {
		testkit.Retry(m.t, func() error {
			var listed string
			if err := m.Get(m.t.Context(), m.nodes[i].HTTP, "/policy", nil, &listed); err != nil || !strings.Contains(listed, `"pattern":"`+topic+`"`) {
				return fmt.Errorf("the policies are %s: %w", listed, err)
			}
			return nil
		})
		m.post(i, "/topic/create?topic="+topic, "")
		for _, channel := range channels {
			m.post(i, "/channel/create?topic="+topic+"&channel="+channel, "")
		}
	}
}

func (m *mesh) stats(node int, topic string) (t api.Topic) {
	m.t.Helper()
	var stats api.Stats
	if err := m.Get(m.t.Context(), m.nodes[node].HTTP, "/stats", url.Values{"format": {"json"}, "topic": {topic}}, &stats); err != nil || len(stats.Topics) == 0 {
		m.t.Fatalf("no topic %s: %v", topic, err)
	}
	return stats.Topics[0]
}

func (m *mesh) take() []byte {
	m.t.Helper()
	var file bytes.Buffer
	if _, err := backup.Take(m.t.Context(), m.waiting(time.Minute), &file, false); err != nil {
		m.t.Fatal(err)
	}
	return file.Bytes()
}

func (m *mesh) restore(ctx context.Context, file []byte, startOver bool) (*backup.Restored, error) {
	summary, err := backup.Verify(bytes.NewReader(file))
	if err != nil {
		m.t.Fatal(err)
	}
	return backup.Restore(ctx, m.waiting(time.Minute), summary, bytes.NewReader(file), startOver)
}

// copyOf is a message in one destination of a backup.
type copyOf struct {
	destination string // TOPIC for the topic queue, TOPIC:CHANNEL or TOPIC#history
	body        string
	id          message.ID
	time        int64
	backup.Progress
	backup.Letter
}

// contents returns the messages of a backup, sorted by destination and body, whichever way they are stored.
func contents(t *testing.T, file []byte) (all []copyOf, catalog backup.Catalog) {
	t.Helper()
	_, catalog, err := backup.Read(bytes.NewReader(file), func(b backup.Batch) error {
		if b.Voids() {
			all = slices.DeleteFunc(all, func(c copyOf) bool { return strings.FieldsFunc(c.destination, unicode.IsPunct)[0] == b.Topic })
		}
		for _, r := range b.Records {
			add := func(destination string, p backup.Progress) {
				all = append(all, copyOf{destination: b.Topic + destination, body: r.Body, id: r.ID, time: r.Timestamp, Progress: p})
				if r.Letter != nil {
					all[len(all)-1].Letter = *r.Letter
				}
			}
			if r.Waiting {
				add("", r.Progress)
			}
			if r.Retained {
				add("#history", backup.Progress{})
			}
			for _, p := range r.Channels {
				add(":"+p.Channel, p.Progress)
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	slices.SortFunc(all, func(a, b copyOf) int { return strings.Compare(a.destination+" "+a.body, b.destination+" "+b.body) })
	return all, catalog
}

// bodiesByDestination lists the bodies in each destination of a backup.
func bodiesByDestination(t *testing.T, file []byte) string {
	t.Helper()
	all, _ := contents(t, file)
	var text strings.Builder
	for i, c := range all {
		if i == 0 || c.destination != all[i-1].destination {
			text.WriteString("; " + c.destination)
		}
		text.WriteString(" " + c.body)
	}
	return strings.TrimPrefix(text.String(), "; ")
}
