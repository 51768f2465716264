package admin

import (
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node/access"
)

func TestOneChannelsSuccessDoesNotSpeakForAnother(t *testing.T) {
	retained := []api.Location{{State: api.Retained}}
	waitsIn := func(channel string) []api.Location { return []api.Location{{State: api.Waiting, Channel: channel}} }
	for name, c := range map[string]struct {
		places                        []api.Location
		inBilling, deadID             string
		isNarrowed, isHidden, unknown bool
	}{
		"expired untried":            {places: retained, unknown: true},
		"expired after a failure":    {places: retained, inBilling: "requeued", unknown: true},
		"expired after a replay":     {places: retained, inBilling: "finished timed_out", unknown: true},
		"finished":                   {places: retained, inBilling: "requeued finished"},
		"rejected":                   {places: retained, inBilling: "rejected"},
		"dead":                       {places: retained, inBilling: "requeued", deadID: "1"},
		"another job is dead":        {places: retained, inBilling: "requeued", deadID: "2", unknown: true},
		"it waits":                   {places: waitsIn("billing"), inBilling: "requeued"},
		"it waits in the topic":      {places: waitsIn("")},
		"it waits in a third":        {places: waitsIn("mail"), unknown: true},
		"it may be in another state": {places: waitsIn("mail"), isNarrowed: true},
		"a search for retained ones": {places: retained, isNarrowed: true, unknown: true},
		"the user lacks the right":   {places: retained, inBilling: "finished", isHidden: true},
		"gone":                       {unknown: true},
		"gone and finished":          {inBilling: "finished"},
		"gone, or in another state":  {isNarrowed: true},
	} {
		all := []api.Attempt{{Topic: "t", Channel: "audit", Outcome: api.AttemptFinished}}
		for outcome := range strings.FieldsSeq(c.inBilling) {
			all = append(all, api.Attempt{Topic: "t", Channel: "billing", Outcome: outcome})
		}
		page := &api.Found{Channels: map[string][]string{"t": {"audit", "billing"}}}
		var m *api.FoundMessage
		if c.places == nil {
			page.Attempts = all
		} else {
			letter := &api.Letter{Topic: "t", Channel: "billing", OriginalID: c.deadID}
			page.Messages = []api.FoundMessage{{Topic: "t", ID: "1", Places: c.places, Attempts: all}, {Topic: "dead", Letter: letter}}
			m = &page.Messages[0]
		}
		HideAttempts(page, func(needs ...access.Need) bool { return !c.isHidden || needs[0].Channel != "billing" })
		got := strings.Join(DescribeHistory(page, m, c.isNarrowed, clockTime), "\n")
		if _, where, unknown := strings.Cut(got, "outcome unknown"); unknown != c.unknown || (unknown && !strings.HasPrefix(where, " in billing:")) {
			t.Errorf("%s: got %q; want an unknown outcome in billing alone: %v", name, got, c.unknown)
		}
	}
}
