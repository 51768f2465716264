package openapi

import (
	"errors"
	"net/http"
	"net/url"
	"regexp"
	"strings"

	"github.com/nsqmesh/nsqmesh/internal/typed"
)

// Routes ignore unknown arguments, because clients and proxies add their own. This file has two
// exceptions, where a route would otherwise change more than its caller meant. The third is admin.Action.CheckFilters.

// ErrNoPreview refuses a preview at a route that has none.
var ErrNoPreview = errors.New("NO_PREVIEW: this route has no preview, and nothing was changed; see POST /api/v1/actions/preview")

// IgnoresPreview reports whether a request asks for a preview of a change that the route would really
// make. It is false for the routes of stock NSQ, which must work as they do there.
func (o *Operation) IgnoresPreview(req *http.Request) bool {
	isRead := req.Method == http.MethodGet || req.Method == http.MethodHead
	if o.Stock || o.AllowsPreview || isRead || !strings.Contains(req.URL.RawQuery, "preview") || o.Takes("preview") {
		return false
	}
	query, err := url.ParseQuery(req.URL.RawQuery)
	for _, value := range query["preview"] {
		if on, err := typed.Switch(value); on || err != nil {
			return true
		}
	}
	return err != nil // it may be in the part that cannot be read
}

var idNames = regexp.MustCompile(`(?i)^ids?(\[\d*\])?$`)

// NamesIDs reports whether the name of an argument is one of the usual spellings for ids.
func NamesIDs(name string) bool { return idNames.MatchString(name) }
