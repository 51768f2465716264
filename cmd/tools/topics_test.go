package tools

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
)

func TestIncompleteErrorAndTopicJSON(t *testing.T) {
	if incompleteError(nil) != nil {
		t.Error("got an error without failed nodes")
	}
	if err := incompleteError([]error{fmt.Errorf("a"), fmt.Errorf("b")}); err == nil || !strings.Contains(err.Error(), "2 nodes") {
		t.Error(err)
	}
	b, err := json.Marshal(TopicRow{Topic: "t", Channels: []string{}})
	if err != nil || !strings.HasPrefix(string(b), `{"topic":"t","channels":[],`) {
		t.Errorf("got %s, want the topic and an empty list of channels first", b)
	}
}
