package letters

import (
	"fmt"
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/typed"
)

func TestPagesListEachLetterOnceWhileOthersComeAndGo(t *testing.T) {
	var want []api.FoundMessage
	for i := 23; i >= 0; i-- { // letters share their times, and even their ids
		want = append(want, api.FoundMessage{Timestamp: time.Unix(int64(i/6), 0), ID: fmt.Sprint(i / 2 % 3), Topic: fmt.Sprint("t", i%2)})
	}
	for _, size := range []int{0, 1, 5, 12, 24, math.MaxInt} {
		stored, cursor := slices.Concat(want, want), "" // a search may find a letter twice
		var got []api.FoundMessage
		for range want {
			n, err := NewNewest(size, cursor)
			if err != nil {
				t.Fatal(err)
			}
			for _, i := range rand.Perm(len(stored)) {
				if n.Add(&stored[i]); size > 0 && len(n.kept)/2 > size {
					t.Fatalf("a page of %d keeps %d letters", size, len(n.kept))
				}
			}
			page, next := n.Page()
			for _, m := range page {
				got = append(got, *m)
			}
			if cursor = next; cursor == "" {
				break
			}
			stored = slices.DeleteFunc(stored, func(m api.FoundMessage) bool { return IdentityOf(&m) == IdentityOf(page[0]) })
			stored = append(stored, api.FoundMessage{Timestamp: time.Unix(99, 0)})
		}
		if !reflect.DeepEqual(got, want) || cursor != "" {
			t.Errorf("pages of %d list %v, and end with %q", size, got, cursor)
		}
	}
}

func TestRelativeStartDoesNotMoveBetweenPages(t *testing.T) {
	ago, _ := typed.ParsePoint("10m ago", time.Now())
	first, _ := NewNewest(1, "")
	for _, second := range []int64{7, 5, 9} {
		first.Add(&api.FoundMessage{Topic: "t", ID: "1", Timestamp: time.Unix(second, 0)})
	}
	_, cursor := first.Page()
	later, _ := NewNewest(1, cursor)
	if first.From(ago) != ago || later.From(ago).Time.Unix() != 5 || later.From(typed.Point{}) != (typed.Point{}) {
		t.Errorf("the pages begin at %v and %v", first.From(ago), later.From(ago))
	}
}
