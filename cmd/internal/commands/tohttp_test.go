package commands

import (
	"cmp"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqio/go-nsq"

	"github.com/nsqmesh/nsqmesh/cmd/internal/cluster"
	"github.com/nsqmesh/nsqmesh/internal/errtext"
	"github.com/nsqmesh/nsqmesh/node/client"
)

var messageID = nsq.MessageID([]byte("0123456789abcdef"))

func TestARequestSaysWhichMessageItIs(t *testing.T) {
	headers := make(chan http.Header, 1)
	app := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, req *http.Request) { headers <- req.Header }))
	defer app.Close()
	tool := &toHTTPTool{header: http.Header{}, client: &cluster.Client{HTTP: *app.Client()}}
	if err := tool.send(app.URL, &nsq.Message{ID: messageID, Attempts: 3, Timestamp: 86400e9 + 5e8}); err != nil {
		t.Fatal(err)
	}
	got := <-headers
	for name, want := range map[string]string{
		"Nsq-Message-Id": "0123456789abcdef", "Nsq-Attempts": "3", "Nsq-Timestamp": "1970-01-02T00:00:00.5Z",
	} {
		if got.Get(name) != want {
			t.Errorf("%s is %q, want %q", name, got.Get(name), want)
		}
	}
}

func TestRetryAfterPostponesForALimitedTime(t *testing.T) {
	const date, halfAMinuteLater = "Mon, 02 Jan 2006 15:04:05 GMT", "Mon, 02 Jan 2006 15:04:35 GMT"
	for _, c := range []struct {
		status      int
		after, date string
		want        time.Duration // 0 if the message is not postponed
	}{
		{429, "7", "", 7 * time.Second}, {503, "120", date, 2 * time.Minute}, {503, "0", "", minRetryAfter},
		{503, "86400", "", maxRetryAfter}, {429, strings.Repeat("9", 30), "", maxRetryAfter},
		{503, halfAMinuteLater, date, 30 * time.Second}, {503, date, "", minRetryAfter},
		{503, "Fri, 31 Dec 9999 23:59:59 GMT", "", maxRetryAfter},
		{429, "", "", 0}, {429, "-5", "", 0}, {503, "soon", "", 0}, {500, "7", "", 0}, {404, "7", "", 0}, {302, "7", "", 0},
	} {
		err := statusError("POST", &http.Response{StatusCode: c.status, Header: http.Header{"Retry-After": {c.after}, "Date": {c.date}}}, defaultPostponeStatus)
		if got, _ := errors.AsType[client.PostponedError](err); got.Delay != c.want {
			t.Errorf("%+v: postponed for %v", c, got.Delay)
		}
	}
}

func TestOnlyTheChosenStatusesPostpone(t *testing.T) {
	answer := &http.Response{StatusCode: 503, Header: http.Header{"Retry-After": {"1"}}}
	for text, want := range map[string]bool{"": false, "429": false, "502, 503": true} {
		statuses := defaultPostponeStatus
		err := statuses.Set(text)
		if _, got := errors.AsType[busy](statusError("POST", answer, statuses)); got != want || err != nil {
			t.Errorf("%q postpones a 503: %t, %v", text, got, err)
		}
	}
	if repeated := defaultPostponeStatus; errors.Join(repeated.Set("500"), repeated.Set("502")) != nil || repeated.String() != "500,502" {
		t.Errorf("a repeated option gives %s", &repeated)
	}
	for _, text := range []string{"200", "5xx", "429,600"} {
		if new(statusList).Set(text) == nil {
			t.Errorf("%q is accepted", text)
		}
	}
}

func TestRepeatedPostponementsOfOneMessageAreReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p postponements
		for n := 1; n <= 2*manyPostponements; n++ {
			if p.add(nsq.MessageID{byte(n)}) || p.add(messageID) != (n == manyPostponements) {
				t.Errorf("wrong warning in round %d", n)
			}
		}
		if time.Sleep(time.Minute); !p.add(messageID) {
			t.Error("the warning is not repeated")
		}
	})
}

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
		{true, "301", "/new?m=job", true}, {true, "308", "/new?v=2&m=job", true}, {true, "302", "/v2/jobs?m=job", true},
		{true, "302", "/login?m=job", false}, {true, "307", "/login?next=/jobs?m=job", false},
	} {
		tool := &toHTTPTool{header: http.Header{"Status": {c.status}, "To": {c.to}}, client: &cluster.Client{HTTP: *app.Client()}}
		tool.client.HTTP.CheckRedirect = keepsMessage
		address := app.URL + "/jobs"
		if c.get {
			address += "?m=%s"
			tool.gets = []string{address}
		}
		err := tool.send(address, nsq.NewMessage(messageID, []byte("job")))
		if (err == nil) != c.delivered || (err != nil && (!strings.Contains(err.Error(), c.status) || strings.Contains(err.Error(), "secret"))) {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}

func TestAnOutageIsToldFromABadMessage(t *testing.T) {
	blamed := func(status int) bool {
		return mayBlameMessage(statusError("POST", &http.Response{StatusCode: status}, statusList{}))
	}
	for status, want := range map[int]bool{302: false, 400: true, 408: false, 422: true, 429: false, 500: true, 502: false, 503: false} {
		if blamed(status) != want {
			t.Errorf("%d blames the message: %t", status, !want)
		}
	}
}

func TestAMessageIsFoundInARedirect(t *testing.T) {
	for _, c := range []struct {
		from, to string
		kept     bool
	}{
		{"/in/%s/add", "/v2/in/a+b%2F/add", true}, {"/in/%s/add", "/in/add", false},
		{"/?v=1&m=%s", "/?m=a%20b/", true}, {"/?v=1&m=%s", "/?v=1", false},
	} {
		first, _ := newGet("http://app.invalid"+c.from, []byte("a b/"))
		next := httptest.NewRequest(http.MethodGet, c.to, nil)
		next.Response = &http.Response{StatusCode: http.StatusMovedPermanently}
		if err := keepsMessage(next, []*http.Request{first}); (err == nil) != c.kept {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}

func TestToHTTPFinishesOnlyWhatAServerHasAccepted(t *testing.T) {
	app := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		body, _ := io.ReadAll(req.Body)
		message := cmp.Or(string(body), req.FormValue("m"), "200")
		status, err := strconv.Atoi(strings.TrimSuffix(message, " cut"))
		if err != nil {
			panic(http.ErrAbortHandler)
		}
		if strings.HasSuffix(message, " cut") {
			w.Header().Set("Content-Length", "9")
		}
		w.Header().Set("Location", "/login")
		w.WriteHeader(status)
	}))
	defer app.Close()
	for flag, noContent := range map[string]string{"--post=" + app.URL: "FIN 204", "--get=" + app.URL + "?m=%s": "REQ 204"} {
		want := []string{"FIN 200", "FIN 200 cut", noContent, "REQ 302", "REQ 400", "REQ 500", "REQ 500 cut", "REQ " + killed}
		for _, answer := range want { // each alone, because a consumer returns messages untried after a failure
			node := startNsqd(t, nil, answer[len("FIN "):])
			start(t, ToHTTP(), silent, "t", flag, node.flag())
			node.await(t, answer)
		}
	}
}

func TestEachStatusIsAnErrorOfItsOwn(t *testing.T) {
	kindOf := func(status int) string {
		answer := &http.Response{StatusCode: status, Status: strconv.Itoa(status)} // Tomcat sends no words after it
		return errtext.WithoutIDs(statusError(http.MethodPost, answer, statusList{}).Error())
	}
	if kindOf(400) == kindOf(500) {
		t.Errorf("both count as %q", kindOf(400))
	}
}
