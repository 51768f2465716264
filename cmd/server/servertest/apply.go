package servertest

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/cmd/internal/tomlfile"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/nodehttp"
	"github.com/nsqmesh/nsqmesh/internal/textfile"
)

// Apply gives the node's mesh the policies, topics and channels of a mesh file, as "nsqmesh apply" does. A policy with more
// replicas than StartMesh has started nodes gets as many as fit, and stays durable, so production's file works on a single node.
// The node's HTTP port must require neither TLS nor a login.
func (n *Node) Apply(path string) {
	n.t.Helper()
	if err := n.apply(path); err != nil {
		n.t.Fatalf("failed to apply the mesh file: %v", err)
	}
}

func (n *Node) apply(path string) error {
	text, err := textfile.ReadFile(path)
	if err != nil {
		return err
	}
	mesh, err := tomlfile.ParseMesh(path, string(text))
	if err != nil {
		return err
	}
	// Lower the replicas to what this mesh can hold, which is an odd number. A single replica still has to be durable.
	most := n.meshSize - 1 + n.meshSize%2
	for _, settings := range mesh.Policies {
		if replicas, _ := strconv.Atoi(settings["replicas"]); replicas > most {
			settings["replicas"], settings["durability"] = strconv.Itoa(most), "fsync"
		}
	}
	var rollout admin.Rollout
	if err := n.post("/definition/plan", api.Wanted{Definition: mesh.Definition}, &rollout); err != nil {
		return err
	}
	if err := mesh.Explain(rollout.Problems); err != nil {
		return err
	}
	var progress admin.Progress
	if err := n.post("/definition/apply", rollout.Actions, &progress); err != nil {
		return err
	}
	if progress.Failure != "" {
		return fmt.Errorf("%s: %s", path, progress.Failure)
	}
	return nil
}

func (n *Node) post(path string, request, answer any) error {
	body, err := json.Marshal(request)
	if err != nil {
		return err
	}
	return call(n.HTTP, nodehttp.Request{Method: http.MethodPost, Target: nodehttp.API + path, Body: body}, answer)
}
