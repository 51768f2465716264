package pages

import (
	"cmp"
	"fmt"
	"html/template"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/nsqmesh/nsqmesh/admin"
)

// perPage is the default number of rows on a page.
const (
	perPage    = 50
	maxPerPage = 500
)

// list is the filter, order and page of a table. All of it is in the address, so links keep it.
type list struct {
	// Query is the text of the filter.
	Query string

	// Regexp is set if Query is a regular expression.
	Regexp bool

	// Problem says why the regular expression is invalid.
	Problem string

	// sort names the column to sort by.
	sort string

	ascending bool

	// page counts from 1.
	page int

	// per is the number of rows on a page.
	per int

	// total counts the rows that match the filter. window sets it.
	total int

	url *url.URL

	// visit is the page that shows the list. It says what the rows may lack.
	visit *visit

	// match is the compiled Query. It is nil unless that is a valid regular expression.
	match *regexp.Regexp

	// fixed is set for a short table that cannot be sorted.
	fixed bool
}

// readList reads the list settings from a URL. byDefault is the default sort column.
func readList(u *url.URL, byDefault string) *list {
	q := u.Query()
	l := &list{
		Query: strings.TrimSpace(q.Get("q")), Regexp: q.Get("regexp") != "", sort: cmp.Or(q.Get("sort"), byDefault),
		page: parsePositive(q.Get("page"), 1), per: min(parsePositive(q.Get("per"), perPage), maxPerPage), url: u,
	}
	l.ascending = isTextColumn(l.sort) != (q.Get("order") == "turned")
	if l.Regexp && l.Query != "" {
		match, err := regexp.Compile("(?i)" + l.Query)
		if err != nil {
			l.Problem = "Invalid regular expression: " + strings.TrimPrefix(err.Error(), "error parsing regexp: ")
		}
		l.match = match
	}
	return l
}

// isTextColumn reports whether a column holds text. Text sorts ascending by default, numbers descending.
func isTextColumn(column string) bool {
	return slices.Contains([]string{"name", "node", "channel", "zone", "version", "status"}, column)
}

func parsePositive(s string, otherwise int) int {
	if n, err := strconv.Atoi(s); err == nil && n > 0 {
		return n
	}
	return otherwise
}

// matches reports whether text matches the filter. An invalid regular expression matches everything.
func (l *list) matches(text string) bool {
	if l.match != nil {
		return l.match.MatchString(text)
	}
	return l.Problem != "" || strings.Contains(strings.ToLower(text), strings.ToLower(l.Query))
}

// window returns the range of n rows that is on this page. It stores the total, and limits the page number to the last page.
func (l *list) window(n int) (from, to int) {
	l.total = n
	last := max(1, (n+l.per-1)/l.per)
	l.page = min(l.page, last)
	from = (l.page - 1) * l.per
	return from, min(from+l.per, n)
}

// arrange returns the rows of this page.
func arrange[T any](l *list, rows []T, columns admin.Columns[T]) []*T {
	matching := columns.Arrange(rows, l.matches, l.sort, !l.ascending)
	from, to := l.window(len(matching))
	return matching[from:to]
}

// link returns the list's URL with some parameters changed; an empty value removes a parameter.
func (l *list) link(changes ...string) string {
	return withParams(l.url, append(changes, "done", "")...)
}

// withParams returns the path and query of u with parameters set, given as name, value pairs; an empty value removes one.
func withParams(u *url.URL, parameters ...string) string {
	q := u.Query()
	for i := 0; i+1 < len(parameters); i += 2 {
		if q.Set(parameters[i], parameters[i+1]); parameters[i+1] == "" {
			q.Del(parameters[i])
		}
	}
	return (&url.URL{Path: u.Path, RawQuery: q.Encode()}).String()
}

// Head returns the header cell of a sortable column.
func (l *list) Head(column, label, class string) template.HTML {
	var classAttr, sortAttr string
	if class != "" {
		classAttr = ` class="` + class + `"`
	}
	if l.fixed {
		return template.HTML(fmt.Sprintf(`<th scope="col"%s>%s</th>`, classAttr, label))
	}
	order := ""
	if l.sort == column {
		sortAttr = ` aria-sort="descending"`
		if l.ascending {
			sortAttr = ` aria-sort="ascending"`
		}
		if inDefaultOrder := l.ascending == isTextColumn(column); inDefaultOrder { // a click reverses it
			order = "turned"
		}
	}
	link := l.link("sort", column, "order", order, "page", "")
	return template.HTML(fmt.Sprintf(`<th scope="col"%s%s><a href="%s">%s</a></th>`, classAttr, sortAttr, template.HTMLEscapeString(link), label))
}

// pager holds the links to the previous and next page of a list.
type pager struct {
	Range, Previous, Next string
}

// Pager returns the links below the table, or the zero value if all rows fit on one page. Call
// arrange first, which counts the rows.
func (l *list) Pager() pager {
	if l.total <= l.per {
		return pager{}
	}
	from, to := l.window(l.total)
	p := pager{Range: fmt.Sprintf("%d to %d of %d", from+1, to, l.total)}
	if from > 0 {
		p.Previous = l.link("page", strconv.Itoa(l.page-1))
	}
	if to < l.total {
		p.Next = l.link("page", strconv.Itoa(l.page+1))
	}
	return p
}

// Clear returns the URL of the list without its filter.
func (l *list) Clear() string { return l.link("q", "", "regexp", "", "page", "") }

// KeptParams returns the parameters that the filter form must preserve.
func (l *list) KeptParams() (all []choice) {
	for _, name := range []string{"sort", "order", "per"} {
		if v := l.url.Query().Get(name); v != "" {
			all = append(all, choice{Name: name, Value: v})
		}
	}
	return all
}
