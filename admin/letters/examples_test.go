package letters

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/errtext"
)

// nameOf returns a different word without digits for each number.
func nameOf(i int) string {
	return strings.Map(func(digit rune) rune { return digit - '0' + 'a' }, fmt.Sprint(i))
}

func TestExamplesShowARareAndLateCause(t *testing.T) {
	for name, c := range map[string]struct {
		common func(int) string
		rare   string
	}{
		"among ids":         {func(i int) string { return fmt.Sprint("order ", 490+i, ": got 400") }, "order 7: got 503"},
		"among names":       {func(i int) string { return nameOf(i) + ": 400" }, "zoe: 503"},
		"among hosts":       {func(i int) string { return fmt.Sprint("web", i%20, " got 400") }, "web1 got 503"},
		"among other codes": {func(i int) string { return fmt.Sprint("order ", i, ": got ", 400+i%12) }, "order 7: got 503"},
		"among other kinds": {func(i int) string { return []string{"got 400", fmt.Sprint("order ", i)}[i%2] }, "got 503"},
		"a shorter error":   {func(i int) string { return fmt.Sprint(i, " refused for good") }, "77 refused"},
		"without spaces":    {func(i int) string { return fmt.Sprint("订单", i, "返回400") }, "订单7返回503"},
		"without words":     {func(int) string { return "refused" }, "???"},
	} {
		var examples Examples
		for i := range 100 {
			examples.Add(letter("a", c.common(i), 0))
		}
		examples.Add(letter("a", c.rare, 0))
		examples.Add(&api.FoundMessage{})
		if got := examples.List(); !slices.Contains(got, c.rare) || examples.Warnings() != nil {
			t.Errorf("%s: got %q and %q", name, got, examples.Warnings())
		}
	}
}

func TestExamplesOfOneCutErrorAreFewAndSaySo(t *testing.T) {
	var examples Examples
	for i := range 100 {
		text := fmt.Sprint(strings.Repeat("7", i%9), i, " at ", strings.Repeat("x", 300))
		examples.Add(letter("a", errtext.BriefError(text), 0))
	}
	if got := examples.List(); len(got) != examplesOfIDs || !strings.Contains(fmt.Sprint(examples.Warnings()), "cut in 100 letters") {
		t.Errorf("got %q and %q", got, examples.Warnings())
	}
}

func TestExamplesAreBounded(t *testing.T) {
	var examples Examples
	for i := range maxPlaces + 1 {
		examples.Add(letter("a", fmt.Sprint(nameOf(i), " ", i), 0))
	}
	if len(examples.places) > maxPlaces || len(examples.places[0].words) > manyValues || len(examples.List()) > maxExamples {
		t.Errorf("got %d places and %q", len(examples.places), examples.List())
	}
}

func TestExamplesTellIDsFromCauses(t *testing.T) {
	for name, c := range map[string]struct {
		letters, causes int
		errorOf         func(int) string
		ids             string
	}{
		"a few ids":        {7, 0, func(i int) string { return fmt.Sprint("order ", i, " refused") }, "0, 1, 2, 3, 4, 5, 6"},
		"many ids":         {99, 0, func(i int) string { return fmt.Sprint("order ", 1e15+i) }, "1000000000000000, 1000000000000001, 1000000000000002, …"},
		"two letters":      {2, 0, func(i int) string { return fmt.Sprint("got ", 400+i) }, "400, 401"},
		"a code among ids": {7, 2, func(i int) string { return fmt.Sprint("order ", i, " got ", 400+i/6) }, "0, 1, 2, 3, 4, 5, 6"},
		"one and the same": {7, 0, func(int) string { return "order 7" }, ""},
	} {
		var examples Examples
		for i := range c.letters {
			examples.Add(letter("a", c.errorOf(i), 0))
		}
		if causes, ids := examples.Causes(), strings.Join(examples.IDs(), "; "); len(causes) != c.causes || ids != c.ids {
			t.Errorf("%s: got the causes %q and the ids %q", name, causes, ids)
		}
	}
}
