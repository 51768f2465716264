package inspect

import (
	"maps"
	"slices"
	"testing"

	"github.com/nsqmesh/nsqmesh/node/internal/durable"
	"github.com/nsqmesh/nsqmesh/node/message"
)

// pageOf returns a page with messages of these timestamps, numbered from first.
func pageOf(first uint64, more bool, timestamps ...int64) (p durable.Page) {
	for i, at := range timestamps {
		p.Messages = append(p.Messages, message.Message{Timestamp: at})
		p.Numbers = append(p.Numbers, first+uint64(i))
	}
	p.Next, p.More = first+uint64(len(timestamps)), more
	return p
}

func TestJoinPagesKeepsOrder(t *testing.T) {
	for name, c := range map[string]struct {
		pages  map[string]durable.Page
		most   int
		want   []int64
		places map[string]uint64
		more   bool
	}{
		"all": {
			map[string]durable.Page{"a": pageOf(1, false, 10, 30), "b": pageOf(7, false, 20)},
			5, []int64{10, 20, 30}, map[string]uint64{"a": 3, "b": 8}, false,
		},
		"as many as fit": {
			map[string]durable.Page{"a": pageOf(1, false, 10, 30), "b": pageOf(7, false, 20)},
			2, []int64{10, 20}, map[string]uint64{"a": 2, "b": 8}, true,
		},
		"messages after the end of a page are held back": {
			map[string]durable.Page{"a": pageOf(1, true, 10, 20), "b": pageOf(7, false, 15, 25)},
			5, []int64{10, 15, 20}, map[string]uint64{"a": 3, "b": 8}, true,
		},
		"a journal keeps its order, and a page is sorted by time": {
			map[string]durable.Page{"a": pageOf(1, false, 12, 10, 30), "b": pageOf(7, false, 11)},
			3, []int64{10, 11, 12}, map[string]uint64{"a": 3, "b": 8}, true,
		},
		"nothing": {map[string]durable.Page{"a": pageOf(4, false)}, 5, nil, map[string]uint64{"a": 4}, false},
	} {
		t.Run(name, func(t *testing.T) {
			got := joinPages(c.pages, nil, c.most)
			var times []int64
			for _, m := range got.Messages {
				times = append(times, m.Timestamp)
			}
			if !slices.Equal(times, c.want) || !maps.Equal(got.Places, c.places) || got.More != c.more {
				t.Errorf("%v %v %v, want %v %v %v", times, got.Places, got.More, c.want, c.places, c.more)
			}
		})
	}
}
