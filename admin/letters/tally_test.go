package letters

import (
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/safetext"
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

func TestLongErrorsAreComparedAsFarAsTheyAreKnown(t *testing.T) {
	trace := strings.Repeat(" at frame", 20)
	cut := func(idLength int, cause string) string {
		return safetext.Brief(strings.Repeat("7", idLength)+trace+" "+cause+trace, 256)
	}
	for name, c := range map[string]struct {
		errors []string
		want   []int64
	}{
		"ids of several lengths": {[]string{cut(1, "refused"), cut(30, "refused"), cut(9, "refused"), cut(99, "refused")}, []int64{4}},
		"two causes":             {[]string{cut(1, "refused"), cut(30, "refused"), cut(1, "invalid")}, []int64{2, 1}},
		"a cause is cut off":     {[]string{cut(1, "refused"), cut(1, "invalid"), cut(99, "refused")}, []int64{1, 1, 1}},
		"a whole error":          {[]string{"7" + trace + " invalid", cut(90, "refused"), cut(99, "refused")}, []int64{2, 1}},
		"a cut within an id":     {[]string{"7 404", "7 " + cut(300, "refused")[2:]}, []int64{1, 1}},
		"a worker's own dots":    {[]string{trace + " refused...", trace + " refused for good..."}, []int64{1, 1}},
	} {
		var tally Tally
		for i, text := range c.errors {
			tally.Add(letter("a", text, int64(i)))
		}
		var got []int64
		for _, g := range tally.Largest(10).Groups {
			got = append(got, g.Letters)
			var times []int64
			for i, text := range c.errors {
				if IsInGroup(letter("a", text, 0), g.Key) {
					times = append(times, int64(i))
				}
			}
			if int64(len(times)) != g.Letters || g.First.Unix() != slices.Min(times) || g.Last.Unix() != slices.Max(times) {
				t.Errorf("%s: the key of %+v selects the letters %v", name, g, times)
			}
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: got groups of %v letters, want %v", name, got, c.want)
		}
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

func TestGroupHasNoLettersOfOtherTopics(t *testing.T) {
	key := GroupKey(letter("c", "refused", 1))
	storedElsewhere, fromElsewhere := letter("c", "refused", 1), letter("c", "refused", 1)
	storedElsewhere.Topic, fromElsewhere.Letter.Topic = "other", "other"
	for _, m := range []*api.FoundMessage{storedElsewhere, fromElsewhere} {
		if IsInGroup(m, key) {
			t.Errorf("the group has a letter from %q in %q", m.Letter.Topic, m.Topic)
		}
	}
}

func TestCountsSayWhatTheyLeaveOut(t *testing.T) {
	for _, approximate := range []bool{false, true} {
		got := Counts{Other: 2, Approximate: approximate}.Omission()
		if !strings.Contains(got, "leaves out 2 letters") || strings.Contains(got, "too low") != approximate {
			t.Errorf("approximate=%t: got %q", approximate, got)
		}
	}
}
