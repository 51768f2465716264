package pages

import (
	"slices"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/admin"
)

func TestEveryPageIsUnderATab(t *testing.T) {
	for _, r := range new(Pages).routes() {
		if r.here != "" && !slices.ContainsFunc(navigation, func(in tab) bool { return in.Has(r.here) }) {
			t.Errorf("no tab leads to %s", r.path)
		}
	}
}

func TestTabsLeadOnlyWhereTheUserMayGo(t *testing.T) {
	for role, want := range map[admin.Role]string{
		admin.AdminRole: "Overview Topics Messages Dead letters Nodes Settings",
		admin.Viewer:    "Overview Topics Nodes Settings",
	} {
		text, _ := read(t, site(t, singleNode(nil), role), "/channels")
		if !strings.Contains(text, want) || !strings.Contains(text, "Topics Channels Consumers Lookup") {
			t.Errorf("%s lacks the tabs %q, or the pages of one: %s", role, want, text)
		}
	}
}
