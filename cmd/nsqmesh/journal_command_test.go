package main

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/cmd/cli"
	"github.com/nsqmesh/nsqmesh/cmd/server"
	"github.com/nsqmesh/nsqmesh/cmd/server/servertest"
)

func TestInterruptedExportEndsWithAWholeLine(t *testing.T) {
	var tool journalTool
	node := servertest.Start(t, func(o *server.Options) { tool.dataPath = o.DataPath })
	o := operator{T: t, nodes: []*servertest.Node{node}}
	o.setPolicy("orders", "durability=disk")
	o.publish(0, "orders", "order", 3)
	node.Stop()

	ctx, interrupt := context.WithCancel(t.Context())
	interrupt()
	var out strings.Builder
	err := tool.run(ctx, []string{"export"}, cli.Stdio{Out: &out, Err: io.Discard})
	if !errors.Is(err, context.Canceled) || !strings.HasSuffix(out.String(), `"body":"order 00"}`+"\n") {
		t.Errorf("got %v after %q", err, &out)
	}
}
