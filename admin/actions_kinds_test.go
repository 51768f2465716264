package admin

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/internal/openapi"
)

func TestOpenAPIHasEveryKindOfAction(t *testing.T) {
	for kind := range actions {
		if slices.ContainsFunc(anyAction.Variants, func(v openapi.Variant) bool { return v.Value == string(kind) }) != kind.Known() {
			t.Errorf("anyAction and actions differ about %s", kind)
		}
	}
	values := object{
		"topic": "t", "channel": "c", "to": "u", "nodes": []string{"n"}, "body": "m", "client": "c", "from": "start",
		"pattern": "t*", "policy": object{"retain": "1h"}, "ids": []string{"0000000000000001"}, "due": "2200-01-01T00:00:00Z",
	}
	for _, v := range anyAction.Variants {
		for _, fields := range []string{v.Required + " policy", v.Required + " " + v.Optional} { // a change needs policy or unset
			request := object{"kind": v.Value}
			for field := range strings.FieldsSeq(fields) {
				request[field] = values[field]
			}
			var act Action
			text, _ := json.Marshal(request)
			json.Unmarshal(text, &act)
			if err := act.check(); err != nil {
				t.Errorf("%s: %v", text, err)
			}
		}
	}
}
