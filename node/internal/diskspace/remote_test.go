package diskspace

import (
	"io"
	"testing"
)

// report gives a node a disk of 1,600 bytes. Its margin is 100, its room for a stop at most 400, and its reserve 800.
func (r *RemoteRoom) report(node string, free, claimed int64) {
	_ = r.Measure(node, func() (Report, error) { return Report{Free: free, Total: 1600, Claimed: claimed}, nil })
}

func TestRemoteRoomAdmitsOnlyWhatANodeCanSpare(t *testing.T) {
	for name, c := range map[string]struct {
		prepare func(*RemoteRoom)
		durable bool
		senders int
		want    int64
	}{
		"its stop and the margin": {want: 150, prepare: func(*RemoteRoom) {}},
		"a quarter of the disk":   {want: 250, prepare: func(r *RemoteRoom) { r.report("a", 1600, 50) }},
		"the reserve":             {want: 30, durable: true, prepare: func(r *RemoteRoom) { r.report("a", 830, 50) }},
		"other stopping nodes":    {want: 50, senders: 3, prepare: func(*RemoteRoom) {}},
		"a node that may share the disk": {want: 100, prepare: func(r *RemoteRoom) {
			r.report("b", 300, 40)
			r.Begin("b", 10, 1)
			_ = r.Measure("b", func() (Report, error) { return Report{}, io.EOF })
		}},
		"a batch under way": {want: 130, prepare: func(r *RemoteRoom) {
			r.Begin("a", 20, 1)
			r.report("a", 300, 50)
		}},
		"a batch that arrives after the report was made": {want: 130, prepare: func(r *RemoteRoom) {
			r.Begin("a", 20, 1)
			_ = r.Measure("a", func() (Report, error) {
				r.End("a", 20)
				return Report{Free: 300, Total: 1600, Claimed: 50}, nil
			})
		}},
		"a batch that was consumed": {want: 150, prepare: func(r *RemoteRoom) {
			r.Begin("a", 20, 1)
			r.End("a", 20)
			r.report("a", 300, 50)
		}},
	} {
		r, senders := NewRemoteRoom(c.durable), max(c.senders, 1)
		r.report("a", 300, 50)
		c.prepare(r)
		if r.Begin("a", c.want+1, senders) || !r.Begin("a", c.want, senders) {
			t.Errorf("%s: the largest batch is not of %d bytes", name, c.want)
		}
	}
}

func TestUnknownDiskHasNoRemoteRoom(t *testing.T) {
	r := NewRemoteRoom(false)
	_ = r.Measure("without a size", func() (Report, error) { return Report{Free: -1, Total: -1}, nil })
	for _, node := range []string{"without a size", "never measured"} {
		if r.Begin(node, 1, 1) {
			t.Errorf("a disk that is %s has room", node)
		}
	}
}
