package cluster

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"
)

func TestATeamGetsTheRulesOfItsTopics(t *testing.T) {
	stock := newTokenServer(t, httptest.NewServer, http.NotFound)
	node := newTokenServer(t, httptest.NewServer, func(w http.ResponseWriter, req *http.Request) {
		if req.URL.Path == "/policy" && req.FormValue("topic") != "orders" {
			w.WriteHeader(http.StatusForbidden)
		}
		fmt.Fprint(w, `{"rules":[{"pattern":"orders","policy":{"dead-letter-topic":"failed"}}]}`)
	})
	c := openWithToken(t, stock.URL)
	if rules, err := c.Rules(t.Context(), []string{"orders"}); err != nil || len(rules) > 0 {
		t.Errorf("got %v, %v from a stock nsqlookupd", rules, err)
	}
	c.Lookupds = append(c.Lookupds, node.URL)
	if rules, err := c.Rules(t.Context(), []string{"payroll", "orders"}); err != nil || !slices.Contains(rules.DeadLetterTopics(), "failed") {
		t.Errorf("got %v, %v", rules, err)
	}
	if _, err := c.Rules(t.Context(), []string{"payroll"}); err == nil {
		t.Error("got no error, although all rules are hidden")
	}
}
