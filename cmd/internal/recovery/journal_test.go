package recovery

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/cmd/server"
	"github.com/nsqmesh/nsqmesh/cmd/server/servertest"
)

func TestAnInterruptedExportEndsWithAWholeLine(t *testing.T) {
	var tool journalTool
	node := servertest.Start(t, func(o *server.Options) { tool.dataPath = o.DataPath })
	answer, err := http.Post("http://"+node.HTTP+"/mpub?topic=orders", "", strings.NewReader("first\nsecond\nthird"))
	if err != nil || answer.StatusCode != http.StatusOK {
		t.Fatal(answer, err)
	}
	answer.Body.Close()
	node.Stop()

	ctx, interrupt := context.WithCancel(t.Context())
	interrupt()
	var out strings.Builder
	err = tool.run(ctx, []string{"export"}, cli.Stdio{Out: &out, Err: io.Discard})
	if !errors.Is(err, context.Canceled) || !strings.HasSuffix(out.String(), `"body":"first"}`+"\n") {
		t.Errorf("got %v after %q", err, &out)
	}
}
