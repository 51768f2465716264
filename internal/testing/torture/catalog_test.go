package main

import (
	"errors"
	"testing"
	"time"
)

// call is one entry of a history. Its times are in milliseconds.
type call struct {
	from, to int
	in       catalogRequest
	out      catalogResult
}

func TestCatalogHistoryMustBeLinearizable(t *testing.T) {
	create, remove, read := catalogRequest{"t", "create", ""}, catalogRequest{"t", "delete", ""}, catalogRequest{"t", "read", ""}
	createA, removeA, readA := catalogRequest{"t", "create", "a"}, catalogRequest{"t", "delete", "a"}, catalogRequest{"t", "read", "a"}
	pause, paused := catalogRequest{"p", "pause", ""}, catalogRequest{"p", "paused", ""}
	done, no, yes, unanswered := catalogResult{}, catalogResult{}, catalogResult{yes: true}, catalogResult{unknown: true}
	for name, c := range map[string]struct {
		calls []call
		bad   bool
	}{
		"a created topic exists":                {calls: []call{{0, 1, create, done}, {2, 3, read, yes}}},
		"a created topic is missing":            {calls: []call{{0, 1, create, done}, {2, 3, read, no}}, bad: true},
		"a read during a create sees it or not": {calls: []call{{0, 9, create, done}, {1, 2, read, no}, {3, 4, read, yes}}},
		"a later read misses the topic":         {calls: []call{{0, 9, create, done}, {1, 2, read, yes}, {3, 4, read, no}}, bad: true},
		"an unanswered create takes effect":     {calls: []call{{0, 1, create, unanswered}, {5, 6, read, yes}}},
		"an unanswered create has no effect":    {calls: []call{{0, 1, create, unanswered}, {5, 6, read, no}}},
		"a topic outlives its first channel":    {calls: []call{{0, 1, createA, done}, {2, 3, removeA, done}, {4, 5, read, yes}, {6, 7, readA, no}}},
		"a topic goes with its channels": {calls: []call{{0, 1, createA, done}, {2, 3, remove, done}, {4, 5, create, done},
			{6, 7, readA, no}}},
		"a new channel is not found":          {calls: []call{{0, 1, createA, done}, {2, 3, removeA, catalogResult{notFound: true}}}, bad: true},
		"a paused topic reads as paused":      {calls: []call{{0, 1, pause, done}, {2, 3, paused, yes}}},
		"a paused topic reads as unpaused":    {calls: []call{{0, 1, pause, done}, {2, 3, paused, no}}, bad: true},
		"topics are independent":              {calls: []call{{0, 1, create, done}, {2, 3, catalogRequest{"u", "read", ""}, no}}},
		"a topic exists before it is created": {calls: []call{{3, 4, create, unanswered}, {1, 2, read, yes}}, bad: true},
	} {
		t.Run(name, func(t *testing.T) {
			var h catalog
			for i, o := range c.calls {
				h.add(i, o.in, time.Duration(o.from)*time.Millisecond, o.out, time.Duration(o.to)*time.Millisecond)
			}
			if checked, err := h.check(); !checked || errors.Is(err, errHistory) != c.bad {
				t.Errorf("got completed %t, error %v, want a completed check with violation %t", checked, err, c.bad)
			}
		})
	}
}
