package server

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// sluggishDisk takes much longer for a sync than a busy machine needs for the rest of a publish.
type sluggishDisk struct{ files.NodeOS }

func (d sluggishDisk) Open(path string, flags int) (files.Handle, error) {
	f, err := d.NodeOS.Open(path, flags)
	if err != nil || !strings.Contains(path, "journal") {
		return f, err
	}
	return sluggishFile{f}, nil
}

type sluggishFile struct{ files.Handle }

func (sluggishFile) Sync() error {
	time.Sleep(30 * time.Millisecond)
	return nil
}

func TestOverviewNotesAPublisherThatWaitsForTheDisk(t *testing.T) {
	t.Parallel()
	s, stop := startOnDisk(t, loopback(t), sluggishDisk{})
	defer stop()
	url := "http://" + s.Addresses().HTTP
	post := func(target, body string) {
		answer, err := http.Post(url+target, "", strings.NewReader(body))
		noError(t, err)
		answer.Body.Close()
	}
	post("/policy/change?pattern=orders", `{"durability":"fsync","alert-depth":"0"}`) // it needs no channel
	var overview admin.Overview
	testkit.Wait(t, "the note", func() bool {
		for range 40 {
			post("/pub?topic=orders", "order")
		}
		answer, err := http.Get(url + "/api/v1/overview")
		noError(t, err)
		defer answer.Body.Close()
		noError(t, json.NewDecoder(answer.Body).Decode(&overview))
		return strings.Contains(strings.Join(overview.Notes, "\n"), "`nsqmesh policy change orders durability=disk`")
	})
	if len(overview.Alerts) > 0 {
		t.Errorf("got the alerts %v", overview.Alerts)
	}
}
