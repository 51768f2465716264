package letters

import (
	"cmp"
	"encoding/base64"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/typed"
)

// Newest collects one page of the list that begins with the latest letter. Nodes search only forwards, so
// each page needs a pass over all letters, of which Newest keeps about two pages.
//
// A page continues after the last letter of the one before. So letters that come or go meanwhile make the
// list neither skip nor repeat any other.
type Newest struct {
	// size is the number of letters on a page, or 0 for all.
	size int

	// after is the last letter of the previous page, or nil on the first.
	after *Identity

	// oldest is the time of the oldest letter that any page's pass has met, in Unix nanoseconds.
	oldest int64

	kept []*api.FoundMessage

	// hasMore is set once a letter was left for a later page.
	hasMore bool
}

// cursorFormat has Newest.oldest, and the identity of a page's last letter.
const cursorFormat = "newest %x %x %s %s"

var errCursor = errors.New("this does not continue a list of the newest letters: begin the list again")

// NewNewest returns an empty page for size letters, or for all if size is 0. cursor comes from the previous
// page, and is empty for the first.
func NewNewest(size int, cursor string) (*Newest, error) {
	n := &Newest{size: size, oldest: math.MaxInt64}
	if cursor == "" {
		return n, nil
	}
	text, err := base64.RawURLEncoding.DecodeString(cursor)
	if err != nil {
		return nil, errCursor
	}
	n.after = new(Identity)
	if _, err := fmt.Sscanf(string(text), cursorFormat, &n.oldest, &n.after.time, &n.after.id, &n.after.topic); err != nil {
		return nil, errCursor
	}
	return n, nil
}

// From returns where the page's search must begin if the user has given from. It keeps "10m ago" from moving
// between pages, which would cut the end off the list.
func (n *Newest) From(from typed.Point) typed.Point {
	if n.after != nil && from.Relative() {
		return typed.Point{Time: time.Unix(0, n.oldest)}
	}
	return from
}

// Add offers a letter for the page. Letters may come in any order, and more than once.
func (n *Newest) Add(m *api.FoundMessage) {
	letter := IdentityOf(m)
	n.oldest = min(n.oldest, letter.time)
	if n.after != nil && newestFirst(letter, *n.after) <= 0 {
		return
	}
	n.kept = append(n.kept, new(*m)) // m itself would keep a whole page of the search in memory
	if n.size > 0 && len(n.kept)/2 >= n.size {
		n.trim()
	}
}

// trim sorts the letters, and forgets duplicates and those beyond the page.
func (n *Newest) trim() {
	slices.SortFunc(n.kept, func(a, b *api.FoundMessage) int { return newestFirst(IdentityOf(a), IdentityOf(b)) })
	n.kept = slices.CompactFunc(n.kept, func(a, b *api.FoundMessage) bool { return IdentityOf(a) == IdentityOf(b) })
	if n.size > 0 && len(n.kept) > n.size {
		n.kept, n.hasMore = slices.Delete(n.kept, n.size, len(n.kept)), true
	}
}

func newestFirst(a, b Identity) int {
	return cmp.Or(cmp.Compare(b.time, a.time), cmp.Compare(b.id, a.id), cmp.Compare(b.topic, a.topic))
}

// Page returns the letters, the newest first, and the cursor of the next page. That is empty after the last.
func (n *Newest) Page() (page []*api.FoundMessage, next string) {
	n.trim()
	if n.hasMore {
		last := IdentityOf(n.kept[len(n.kept)-1])
		next = base64.RawURLEncoding.EncodeToString(fmt.Appendf(nil, cursorFormat, n.oldest, last.time, last.id, last.topic))
	}
	return n.kept, next
}
