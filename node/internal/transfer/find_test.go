package transfer

import (
	"testing"

	"github.com/nsqmesh/nsqmesh/internal/testing/wiretest"
	"github.com/nsqmesh/nsqmesh/node/message"
	"github.com/nsqmesh/nsqmesh/node/queue"
)

func TestFoundJobsKeepTheirFormat(t *testing.T) {
	m := &message.Message{ID: 1, Timestamp: 2, Body: "x"}
	letters := []queue.Letter{{ID: 1, Topic: "t", Channel: "c", Attempts: 3, Published: 4, Died: 5, After: queue.TimedOut, Original: 6}}
	encode := func(j Job) []byte { return []byte(j.encode()) }
	decode := func(b []byte) (Job, error) { return decodeJob(string(b)) }
	wiretest.Codec(t, Job{}, encode, decode, "")
	wiretest.Codec(t, Job{m, letters}, encode, decode, "0000000000000001 0000000000000002 2e'0000000000000001 t c 3 4 5 2 0000000000000006' 0a 'x'")
}

func FuzzFoundJob(f *testing.F) {
	f.Add(Job{Message: &message.Message{ID: 1, Body: "x"}, Letters: []queue.Letter{{ID: 1, Topic: "t", Channel: "c"}}}.encode())
	f.Add("too short")
	f.Fuzz(func(t *testing.T, encoded string) {
		job, err := decodeJob(encoded)
		if err != nil || encoded == "" {
			return
		}
		if again, err := decodeJob(job.encode()); err != nil || *again.Message != *job.Message {
			t.Errorf("%+v comes back as %+v (%v)", job.Message, again.Message, err)
		}
	})
}
