package letters

import (
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
)

func letter(channel, text string, second int64) *api.FoundMessage {
	return &api.FoundMessage{Timestamp: time.Unix(second, 0), Letter: &api.Letter{Topic: "t", Channel: channel, Error: text}}
}

func TestLettersAreCountedByOriginAndErrorWithoutIDs(t *testing.T) {
	var tally Tally
	for _, m := range []*api.FoundMessage{
		letter("a", "mail 1: status 503", 5), letter("a", "mail 22: status 503", 9), letter("a", "mail 3: status 503", 2),
		letter("a", "mail 4: status 400", 8), letter("b", "mail 5: status 503", 7), letter("a", "", 6), letter("a", "???", 4), {},
	} {
		tally.Add(m)
	}
	c := tally.Largest(10)
	var got []string
	for _, g := range c.Groups {
		got = append(got, g.Channel+" "+g.Error)
	}
	if want := []string{"a mail 1: status 503", "a mail 4: status 400", "b mail 5: status 503", "a ", "a ???", " "}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	if g := c.Groups[0]; g.Letters != 3 || g.First.Unix() != 2 || g.Last.Unix() != 9 || c.Omission() != "" {
		t.Errorf("got %+v", c)
	}
}

func TestFrequentErrorIsFoundAmongCountlessOthers(t *testing.T) {
	var tally Tally
	for i := range 3 * maxGroups {
		tally.Add(letter("a", "code "+strconv.Itoa(i), int64(i)))
		if i >= 2*maxGroups && i%100 == 0 {
			tally.Add(letter("a", "refused", int64(i)))
		}
	}
	c := tally.Largest(1)
	if c.Groups[0].Letters != maxGroups/100 || c.Other != 3*maxGroups || !c.Approximate || len(tally.groups) > maxGroups {
		t.Errorf("got %+v from %d groups", c, len(tally.groups))
	}
}
