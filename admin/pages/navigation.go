package pages

import (
	"slices"
	"strings"
)

// tab is one of an operator's jobs, with the pages that serve it. It leads to the first of them.
type tab struct {
	Label string
	Pages []link
}

const (
	deadLettersPath  = "/messages?state=dead"
	letterErrorsPath = "/dead-letters"
)

var navigation = []tab{
	{"Overview", []link{
		{Label: "Overview", Path: "/"},
		{Label: "Events", Path: "/events"},
		{Label: "Counter", Path: "/counter"},
	}},
	{"Topics", []link{
		{Label: "Topics", Path: "/topics"},
		{Label: "Channels", Path: "/channels"},
		{Label: "Consumers", Path: "/consumers"},
		{Label: "Lookup", Path: "/lookup"},
	}},
	{"Messages", []link{{Label: "Messages", Path: "/messages"}}},
	{"Dead letters", []link{
		{Label: "Dead letters", Path: deadLettersPath},
		{Label: "By error", Path: letterErrorsPath},
	}},
	{"Nodes", []link{
		{Label: "Nodes", Path: "/nodes"},
		{Label: "What is at risk", Path: "/risk"},
		{Label: "Disk", Path: "/disk"},
		{Label: "Mesh", Path: "/mesh"},
	}},
	{"Settings", []link{
		{Label: "Policies", Path: "/policies"},
		{Label: "Users", Path: "/users"},
	}},
}

// Has reports whether a page belongs to the tab.
func (t tab) Has(path string) bool {
	return slices.ContainsFunc(t.Pages, func(l link) bool { return l.Path == path })
}

// tabsFor returns the navigation without the pages whose routes would refuse the user.
func (p *Pages) tabsFor(v *visit) (tabs []tab) {
	allowed := map[string]bool{}
	for _, r := range p.routes() {
		allowed[strings.TrimSuffix(r.path, "{$}")] = v.User.May(r.need(v.req))
	}
	for _, t := range navigation {
		t.Pages = slices.DeleteFunc(slices.Clone(t.Pages), func(l link) bool {
			path, _, _ := strings.Cut(l.Path, "?")
			return !allowed[path]
		})
		if len(t.Pages) > 0 {
			tabs = append(tabs, t)
		}
	}
	return tabs
}
