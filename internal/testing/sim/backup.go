package sim

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/model"
	"github.com/nsqmesh/nsqmesh/node/backup"
)

const backupArgs = "pace=D page=N must=succeed"

// backUp takes a backup in the background, with a pause before each request, so that the following steps meet it. It may fail, unless the
// step says otherwise. If it succeeds, the model judges it, and a new node that is restored from it.
func (w *world) backUp(s Step) {
	mesh := backup.Mesh{Client: backupClient{w, s.duration("pace", 0), s.text("page", "")}, Wait: model.Recovery}
	for _, n := range w.running() {
		mesh.Addresses = append(mesh.Addresses, ip(n.number)+nsqdPort)
	}
	var judge func(map[string][]model.Saved)
	w.tell(func(m *model.Model) { judge = m.Backup() })
	replays := w.script.has("replay")
	dir := w.newDir()
	spare := ip(spareHosts + w.disks%100)
	w.traffic.Go(func() {
		file, err := take(mesh)
		if w.say("  the backup ends: %v", err); err != nil {
			if s.text("must", "") != "" || errors.Is(err, errEndless) {
				w.broken("progress", "a backup fails: %v", err)
			}
			return
		}
		saved, _ := placesIn(file, replays) // a replay makes debts of finished messages
		w.tell(func(*model.Model) { judge(saved) })
		if err := w.restoreAlone(file, dir, spare); err != nil {
			w.broken("restore", "%v", err)
		}
	})
}

// spareHosts is the number of the first machine that is no part of the mesh.
const spareHosts = 150

// errEndless tells a backup that hangs from one that gives up on a node after a timeout of its own.
var errEndless = errors.New("it does not end")

func take(mesh backup.Mesh) ([]byte, error) {
	ctx, cancel := context.WithTimeoutCause(context.Background(), 10*patience, errEndless)
	defer cancel()
	var file bytes.Buffer
	taken, err := backup.Take(ctx, mesh, &file, false)
	if err == nil {
		defer func() { _ = backup.Confirm(ctx, mesh.Client, taken) }() // a node may have stopped by now
	}
	return file.Bytes(), errors.Join(err, context.Cause(ctx))
}

// placesIn returns where a backup has each unfinished message, or with history each message. Deleted topics and channels do not count.
func placesIn(file []byte, history bool) (map[string][]model.Saved, backup.Catalog) {
	saved := map[string][]model.Saved{}
	_, catalog, err := backup.Read(bytes.NewReader(file), func(b backup.Batch) error {
		if b.Voids() {
			for body := range saved {
				saved[body] = slices.DeleteFunc(saved[body], func(p model.Saved) bool { return p.Topic == b.Topic })
			}
		}
		for _, r := range b.Records {
			if r.Waiting || (history && r.Retained) {
				saved[r.Body] = append(saved[r.Body], model.Saved{Topic: b.Topic})
			}
			for _, p := range r.Channels {
				saved[r.Body] = append(saved[r.Body], model.Saved{Topic: b.Topic, Channel: p.Channel})
			}
		}
		return nil
	})
	must(err)
	exists := map[model.Saved]bool{}
	for _, t := range catalog.Topics {
		exists[model.Saved{Topic: t.Name}] = true
		for _, c := range t.Channels {
			exists[model.Saved{Topic: t.Name, Channel: c.Name}] = true
		}
	}
	maps.DeleteFunc(saved, func(body string, _ []model.Saved) bool { return body == humTopic || isTick(body) })
	for body, places := range saved {
		saved[body] = slices.DeleteFunc(places, func(p model.Saved) bool { return !exists[p] })
	}
	return saved, catalog
}

// backupClient is a backup.Client.
type backupClient struct {
	w    *world
	pace time.Duration
	page string // the bytes that it asks for at a time, in place of the many that a backup wants
}

func (c backupClient) Get(ctx context.Context, address, path string, query url.Values, into any) error {
	return c.request(ctx, http.MethodGet, address, path, query, nil, into)
}

func (c backupClient) Post(ctx context.Context, address, path string, query url.Values, content []byte, into any) error {
	return c.request(ctx, http.MethodPost, address, path, query, content, into)
}

func (c backupClient) request(ctx context.Context, method, address, path string, query url.Values, content []byte, into any) (err error) {
	time.Sleep(c.pace)
	if c.page != "" && query.Has("bytes") && query.Get("stream") != humTopic {
		query.Set("bytes", c.page)
	}
	c.w.use(method + " " + path)
	defer func() { c.w.say("  %s %s %s?%s: %v", address, method, path, query.Encode(), err) }()
	request, err := http.NewRequestWithContext(ctx, method, "http://"+address+path+"?"+query.Encode(), bytes.NewReader(content))
	must(err)
	response, err := c.w.http.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode != http.StatusOK {
		return errors.Join(err, fmt.Errorf("%s %s", response.Status, body))
	}
	if text, raw := into.(*string); raw {
		*text = string(body)
	} else if into != nil {
		return json.Unmarshal(body, into)
	}
	return nil
}
