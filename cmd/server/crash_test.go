package server_test

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/cmd/server"
	"github.com/nsqmesh/nsqmesh/cmd/server/servertest"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

func TestOverviewAndChannelPageShowTheLossOfACrash(t *testing.T) {
	t.Parallel()
	await := func(method, url, want string) {
		t.Helper()
		testkit.Retry(t, func() error {
			req, _ := http.NewRequest(method, "http://"+url, strings.NewReader("a\nb\nc"))
			req.Close = true
			answer, err := http.DefaultClient.Do(req)
			if err != nil {
				return err
			}
			defer answer.Body.Close()
			if text, _ := io.ReadAll(answer.Body); !strings.Contains(string(text), want) {
				return fmt.Errorf("%s lacks %q: %s", url, want, text)
			}
			return nil
		})
	}
	nodes := servertest.StartMesh(t, 2, func(o *server.Options) {
		o.Policies = []policy.Rule{{Pattern: "jobs", Policy: policy.Policy{"durability": "memory"}, Source: policy.File}}
	})
	victim, observer := nodes[0], nodes[1]
	await("POST", victim.HTTP+"/mpub?topic=jobs", "OK")
	await("POST", victim.HTTP+"/channel/create?topic=jobs&channel=c", "")
	await("GET", victim.HTTP+"/audit", `"started"`)
	await("GET", observer.HTTP+"/remembered?node="+victim.HTTP, `"channel_name":"c","depth":3`)
	victim.Crash()
	victim.Restart()
	await("GET", victim.AdminHTTP+"/api/v1/overview", "had about 3 messages")
	await("GET", victim.AdminHTTP+"/topics/jobs/c", "about 3 in memory before the recent crash")
	await("GET", victim.HTTP+"/vitals", `"topics":["jobs"]`)
}
