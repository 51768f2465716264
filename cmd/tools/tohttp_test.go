package tools

import (
	"cmp"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/cmd/cluster"
)

func TestOnlyRedirectsThatKeepTheMessageAreFollowed(t *testing.T) {
	app := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		body, _ := io.ReadAll(req.Body)
		status, _ := strconv.Atoi(req.Header.Get("Status"))
		switch {
		case req.URL.Path == "/jobs":
			http.Redirect(w, req, req.Header.Get("To"), status)
		case cmp.Or(string(body), req.FormValue("m")) != "job":
			t.Errorf("%s %s came without the message", req.Method, req.URL)
		}
	}))
	defer app.Close()
	for _, c := range []struct {
		get        bool
		status, to string
		delivered  bool
	}{
		{false, "301", "/jobs/", false}, {false, "302", "/login?secret", false}, {false, "303", "/done", false},
		{false, "307", "/jobs/", true}, {false, "308", "/new", true}, {false, "307", "/jobs", false},
		{true, "301", "/jobs/?m=job", true}, {true, "302", "/login?next=job", false}, {true, "307", "/jobs/", false},
	} {
		tool := &toHTTPTool{header: http.Header{"Status": {c.status}, "To": {c.to}}, client: &cluster.Client{HTTP: *app.Client()}}
		tool.client.HTTP.CheckRedirect = keepsMessage
		address := app.URL + "/jobs"
		if c.get {
			address += "?m=%s"
			tool.gets = []string{address}
		}
		err := tool.send(address, []byte("job"))
		if (err == nil) != c.delivered || (err != nil && (!strings.Contains(err.Error(), c.status) || strings.Contains(err.Error(), "secret"))) {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}

func TestAnOutageIsToldFromABadMessage(t *testing.T) {
	var d delivery
	blamed := func(status int) bool { return d.blamesMessage(statusError("POST", &http.Response{StatusCode: status})) }
	for status, want := range map[int]bool{302: false, 400: true, 408: false, 422: true, 429: false, 500: true, 502: false, 503: false} {
		if blamed(status) != want {
			t.Errorf("%d blames the message: %t", status, !want)
		}
	}
	d.crashes.Store(crashesOfOutage)
	if blamed(500) || !blamed(422) || d.blamesMessage(errors.New("connection refused")) {
		t.Error("a server that fails everything does not count as down")
	}
}
