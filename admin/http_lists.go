package admin

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/typed"
)

const (
	rowsPerPage = 100
	maxRows     = 1000
)

// Page says which part of a list an answer of the API has.
type Page struct {
	// Page is the number of this page, from 1.
	Page int `json:"page"`

	PerPage int `json:"per_page"`

	// Total counts the matching rows on all pages.
	Total int `json:"total"`
}

// Columns defines how the rows of a list are searched and sorted.
type Columns[T any] struct {
	// Text returns the text of a row that a search matches.
	Text func(*T) string

	// By maps the name of a column to its sort key, which is a string or a float64.
	By map[string]func(*T) any
}

// Arrange returns the rows whose text matches, stably sorted by column. An unknown column keeps the original order. rows is not
// modified.
func (c Columns[T]) Arrange(rows []T, matches func(text string) bool, column string, descending bool) []*T {
	list := make([]*T, 0, len(rows))
	for i := range rows {
		if matches(c.Text(&rows[i])) {
			list = append(list, &rows[i])
		}
	}
	by := c.By[column]
	if by == nil {
		return list
	}
	slices.SortStableFunc(list, func(a, b *T) int {
		if descending {
			a, b = b, a
		}
		if x, ok := by(a).(string); ok {
			return strings.Compare(x, by(b).(string))
		}
		return cmp.Compare(by(a).(float64), by(b).(float64)) // NaN comes first
	})
	return list
}

// The sort columns of each list. Some have two names, one for the API and one for the pages.
var (
	TopicColumns = Columns[TopicRow]{func(t *TopicRow) string { return t.Name }, withCounts(func(t *TopicRow) *Counts { return &t.Counts }, map[string]func(*TopicRow) any{
		"name":       func(t *TopicRow) any { return t.Name },
		"channels":   func(t *TopicRow) any { return float64(t.Channels) },
		"nodes":      func(t *TopicRow) any { return float64(len(t.Nodes)) },
		"oldest":     func(t *TopicRow) any { return float64(t.OldestMs) },
		"backlog":    func(t *TopicRow) any { return float64(t.Backlog) },
		"durability": func(t *TopicRow) any { return float64(slices.Index(durabilities, t.Safety.Durability)) },
		"copies":     func(t *TopicRow) any { return float64(slices.Index(copyStates, t.Safety.CopyState)) },
		"retention":  func(t *TopicRow) any { return float64(t.Safety.RetainMs) },
	})}
	ChannelColumns = Columns[ChannelRow]{func(c *ChannelRow) string { return c.Topic + "/" + c.Name }, withCounts(func(c *ChannelRow) *Counts { return &c.Counts }, map[string]func(*ChannelRow) any{
		"name":   func(c *ChannelRow) any { return c.Name },
		"topic":  func(c *ChannelRow) any { return c.Topic },
		"stuck":  func(c *ChannelRow) any { return c.Stuck },
		"growth": func(c *ChannelRow) any { return float64(c.Growth) },
		"oldest": func(c *ChannelRow) any { return float64(c.OldestMs) },
	})}
	NodeColumns = Columns[NodeRow]{func(n *NodeRow) string {
		return n.Name + " " + n.Address + " " + n.TCPAddress + " " + n.Hostname + " " + n.Zone
	}, withCounts(func(n *NodeRow) *Counts { return &n.Counts }, map[string]func(*NodeRow) any{
		"name":    func(n *NodeRow) any { return n.Name },
		"status":  func(n *NodeRow) any { return n.Status + " " + n.Why },
		"zone":    func(n *NodeRow) any { return n.Region + " " + n.Zone },
		"version": func(n *NodeRow) any { return n.Release() },
		"topics":  func(n *NodeRow) any { return float64(n.Topics) },
		"memory":  vitalColumn(func(v *api.Vitals) float64 { return float64(v.SystemBytes) }),
		"disk":    vitalColumn(func(v *api.Vitals) float64 { return float64(v.DiskFree) }),
		"up":      vitalColumn(func(v *api.Vitals) float64 { return float64(v.UptimeMs) }),
	})}
	ClientColumns = Columns[ClientRow]{func(c *ClientRow) string {
		return strings.Join([]string{c.Topic + "/" + c.Channel, c.Hostname, c.ClientID, c.RemoteAddress, c.Node, c.UserAgent, c.Name()}, " ")
	}, map[string]func(*ClientRow) any{
		"topic":      func(c *ClientRow) any { return c.Topic },
		"channel":    func(c *ClientRow) any { return c.Topic + "/" + c.Channel },
		"node":       func(c *ClientRow) any { return c.Node },
		"hostname":   func(c *ClientRow) any { return c.Hostname },
		"name":       func(c *ClientRow) any { return c.Name() },
		"in_flight":  func(c *ClientRow) any { return float64(c.InFlight) },
		"flight":     func(c *ClientRow) any { return float64(c.InFlight) },
		"ready":      func(c *ClientRow) any { return float64(c.ReadyCount) },
		"messages":   func(c *ClientRow) any { return float64(c.MessageCount) },
		"finished":   func(c *ClientRow) any { return float64(c.FinishCount) },
		"requeued":   func(c *ClientRow) any { return float64(c.RequeueCount) },
		"connected":  func(c *ClientRow) any { return float64(c.Connected) },
		"oldest_job": func(c *ClientRow) any { return float64(c.OldestJobMs) },
		"usual_job":  func(c *ClientRow) any { return float64(c.UsualJobMs) },
	}}
)

// withCounts adds the sort columns of Counts to by, without replacing any. A space separates two names of one column.
func withCounts[T any](counts func(*T) *Counts, by map[string]func(*T) any) map[string]func(*T) any {
	for names, value := range map[string]func(*Counts) float64{
		"depth":             func(c *Counts) float64 { return float64(c.Depth) },
		"on_disk disk":      func(c *Counts) float64 { return float64(c.OnDisk) },
		"in_flight flight":  func(c *Counts) float64 { return float64(c.InFlight) },
		"deferred":          func(c *Counts) float64 { return float64(c.Deferred) },
		"messages":          func(c *Counts) float64 { return float64(c.Messages) },
		"requeues requeued": func(c *Counts) float64 { return float64(c.Requeues) },
		"timeouts":          func(c *Counts) float64 { return float64(c.Timeouts) },
		"ready":             func(c *Counts) float64 { return float64(c.Ready) },
		"lost":              func(c *Counts) float64 { return float64(c.LostForGood()) },
		"clients consumers": func(c *Counts) float64 { return float64(c.Clients) },
		"in":                func(c *Counts) float64 { return float64(c.Rates.In) },
		"out":               func(c *Counts) float64 { return float64(c.Rates.Out) },
		"rate":              func(c *Counts) float64 { return float64(c.Rates.In + c.Rates.Out) },
	} {
		for name := range strings.FieldsSeq(names) {
			if by[name] == nil {
				by[name] = func(row *T) any { return value(counts(row)) }
			}
		}
	}
	return by
}

// vitalColumn returns a sort key for a figure about a node's process or disk. It is NaN for a node that reports none.
func vitalColumn(value func(*api.Vitals) float64) func(*NodeRow) any {
	return func(n *NodeRow) any {
		if n.Vitals == nil {
			return math.NaN()
		}
		return value(n.Vitals)
	}
}

// listHandler answers with a list: ?search=, ?regexp=, ?sort=column or ?sort=-column, ?page= from 1, ?per_page=. parts
// returns pointers to the two fields of a list that the handler fills in.
func listHandler[L, T any](get func(context.Context) (*L, error), columns Columns[T],
	parts func(*L) (rows *[]T, page **Page)) func(*http.Request) (any, error) {
	return func(req *http.Request) (any, error) {
		q := req.URL.Query()
		column, descending := strings.CutPrefix(q.Get("sort"), "-")
		if column != "" && columns.By[column] == nil {
			return nil, &apiError{http.StatusBadRequest, "INVALID_SORT"}
		}
		match, err := regexp.Compile(q.Get("regexp"))
		if err != nil {
			return nil, &apiError{http.StatusBadRequest, fmt.Sprintf("INVALID_REGEXP: %v", err)}
		}
		page, pageErr := positiveArg(q, "page", 1, 1<<30)
		perPage, perPageErr := positiveArg(q, "per_page", rowsPerPage, maxRows)
		if err := cmp.Or(pageErr, perPageErr); err != nil {
			return nil, err
		}
		all, err := get(req.Context())
		if err != nil {
			return nil, err
		}
		search := strings.ToLower(q.Get("search"))
		answer := *all // all is shared, so it is copied
		rows, shown := parts(&answer)
		matching := columns.Arrange(*rows, func(text string) bool {
			return strings.Contains(strings.ToLower(text), search) && match.MatchString(text)
		}, column, descending)
		*rows, *shown = []T{}, &Page{page, perPage, len(matching)}
		for _, row := range matching[min((page-1)*perPage, len(matching)):min(page*perPage, len(matching))] {
			*rows = append(*rows, *row)
		}
		return &answer, nil
	}
}

// positiveArg parses a query parameter from 1 to limit. It returns byDefault if the parameter is missing.
func positiveArg(q url.Values, name string, byDefault, limit int) (int, error) {
	if q.Get(name) == "" {
		return byDefault, nil
	}
	n, err := typed.Count(q.Get(name))
	if err != nil || n < 1 || n > int64(limit) {
		return 0, &apiError{http.StatusBadRequest, "INVALID_" + strings.ToUpper(name)}
	}
	return int(n), nil
}
