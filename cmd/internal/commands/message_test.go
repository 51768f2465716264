package commands

import (
	"slices"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cluster"
)

func TestMessageCommandsSucceedOnlyIfTheyReachEveryID(t *testing.T) {
	const a, b = "000000000000000a", "000000000000000b"
	for name, c := range map[string]struct {
		args     string
		results  []any
		kinds    []admin.Kind
		succeeds bool
	}{
		"drop":               {"drop t c", []any{took(2)}, []admin.Kind{admin.DropWaiting}, true},
		"release":            {"release t c", []any{took(2)}, []admin.Kind{admin.ReleaseMessage}, true},
		"one is gone":        {"drop t c", []any{took(1)}, []admin.Kind{admin.DropWaiting}, false},
		"both wait":          {"move t c aside", []any{took(2)}, []admin.Kind{admin.MoveWaiting}, true},
		"one is in flight":   {"move t c aside", []any{took(1)}, []admin.Kind{admin.MoveWaiting, admin.Move}, true},
		"the target is full": {"move t c aside", []any{failedWith(429, "TOPIC_FULL")}, []admin.Kind{admin.MoveWaiting, admin.Move}, false},
		"preview":            {"drop t c --preview", nil, nil, true},
		"empty id":           {"drop t c ", nil, nil, false},
		"mistyped id":        {"drop t c 0a", nil, nil, false},
		"unknown channel":    {"drop t other", nil, nil, false},
	} {
		t.Run(name, func(t *testing.T) {
			m := startMesh(t, map[string][]any{"actions": c.results, "preview": {took(0)}})
			start(t, Message(), silent, append(strings.Split(c.args, " "), b+"\r", a, b, m.flag())...).wantSuccess(t, c.succeeds)
			_, to, _ := strings.Cut(c.args, "move t c ")
			m.want(t, cli.Map(c.kinds, func(kind admin.Kind) string {
				return describeAction(admin.Action{Kind: kind, Topic: "t", Channel: "c", To: to, IDs: []string{a, b}})
			})...)
		})
	}
}

func TestPartThatFailsStopsNoOther(t *testing.T) {
	m := startMesh(t, map[string][]any{"actions": {took(2), nil, took(2)}})
	m.onVirtualTime(t, func(t *testing.T, c *cluster.Cluster) {
		parts := slices.Repeat([]admin.Action{{IDs: []string{"a", "b"}}}, 3)
		if n, err := takeAll(t.Context(), c, parts, []admin.Kind{admin.DropWaiting}); n != 4 || err == nil {
			t.Errorf("got %d messages and the error %v", n, err)
		}
	})
}
