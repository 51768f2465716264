package access

import (
	"strings"
	"testing"
)

func TestGrantReachesNoFurtherThanItsSubject(t *testing.T) {
	const ofChannel = View | Consume | Pause | Requeue | Move | Manage
	subjects := []Need{{}, {Channel: "c"}, {Topic: "orders"}, {Topic: "orders", Channel: "c"}}
	for text, want := range map[string][]Rights{
		"manage=*":         {AllRights, AllRights, AllRights, AllRights},
		"manage=orders*":   {0, 0, AllRights, AllRights},
		"manage=*:*":       {View | Consume, View | Consume, View | Consume, ofChannel},
		"manage=orders:**": {0, 0, View | Consume, ofChannel},
		"manage=orders:d":  {0, 0, View | Consume, View},
		"consume=orders:*": {0, 0, View | Consume, View | Consume},
	} {
		kind, pattern, _ := strings.Cut(text, "=")
		g, err := ParseGrant(kind, pattern)
		if err != nil {
			t.Fatal(err)
		}
		p := Principal{grants: []grant{g}}
		for i, need := range subjects {
			need.Rights = AllRights
			if got := AllRights &^ p.lacks(need); got != want[i] {
				t.Errorf("%s on %q:%q gives %v, want %v", text, need.Topic, need.Channel, got, want[i])
			}
		}
	}
}
