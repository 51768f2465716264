package commands

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cli"
	"github.com/nsqmesh/nsqmesh/cmd/internal/cluster"
)

func TestIncompleteErrorAndTopicJSON(t *testing.T) {
	var notes strings.Builder
	std, stopped := cli.Stdio{Err: &notes}, cluster.Absent{Name: "c", Status: "left"}
	if err := cluster.Incomplete(std, []error{stopped}); err != nil || !strings.Contains(notes.String(), "node c was stopped") {
		t.Errorf("for a stopped node got %v and %q, want only a note", err, &notes)
	}
	err := cluster.Incomplete(std, []error{cluster.Absent{Name: "a", Status: "dead", ForMs: 3000}, errors.New("b is silent")})
	if err == nil || !strings.Contains(err.Error(), "node a has been dead for 3s; b is silent") {
		t.Errorf("got %v, want both nodes", err)
	}
	b, err := json.Marshal(TopicRow{Topic: "t", Channels: []string{}})
	if err != nil || !strings.HasPrefix(string(b), `{"topic":"t","channels":[],`) {
		t.Errorf("got %s, want the topic and an empty list of channels first", b)
	}
}
