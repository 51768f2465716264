package server

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"regexp"
	"runtime/metrics"
	"strconv"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/admin/pages"
	"github.com/nsqmesh/nsqmesh/node/access"
)

type tinyElements struct{ name, contentType, body string }

// bodiesOfTinyElements returns bodies of every form that a route decodes. Each comes in the largest size that some limit allows.
func bodiesOfTinyElements() (all []tinyElements) {
	const jsonType, form, multipart = "application/json", "application/x-www-form-urlencoded", "multipart/form-data; boundary=b"
	for _, c := range []struct{ contentType, head, element, tail string }{
		{jsonType, "[", "{},", "{}]"},
		{jsonType, `{"ids":[`, `"",`, `""]}`},
		{jsonType, `[{"nodes":[`, `"",`, `""]}]`},
		{jsonType, `{"grants":[`, `"",`, `""]}`},
		{jsonType, `{"kind":"set-policy","pattern":"t","policy":{`, `"#":"",`, `"":""}}`},
		{jsonType, `{"topics":{`, `"#":null,`, `"t":null}}`},
		{jsonType, `{"topics":{"t":[`, `"#",`, `"c"]}}`},
		{jsonType, `{"policies":{`, `"#":null,`, `"t":null}}`},
		{jsonType, `{"kind":"pause-topic","topic":"`, "<", `"}`},
		{jsonType, `{"kind":"set-policy","policy":{"`, "a ", `":""}}`},
		{jsonType, `[{"kind":"set-policy","policy":{"`, "a ", `":""}}]`},
		{jsonType, `{"topics":{"`, "<", `":null}}`},
		{form, "", "#=&", ""},
		{form, "", "x\n", ""},
		{multipart, "", "--b\r\nContent-Disposition: form-data; name=#\r\n\r\n\r\n", "--b--\r\n"},
	} {
		before, after, numbered := strings.Cut(c.element, "#")
		for _, limit := range []struct{ bytes, elements int }{{8 << 20, 8 << 20}, {1 << 20, 1 << 20}, {512 << 10, 1 << 20}, {512 << 10, 19_990}} {
			body := []byte(c.head)
			for i := 0; i < limit.elements && len(body) < limit.bytes-100; i++ {
				if body = append(body, before...); numbered {
					body = append(strconv.AppendInt(body, int64(i), 36), after...)
				}
			}
			name := fmt.Sprintf("%d bytes of %s%q", len(body), c.head, c.element)
			all = append(all, tinyElements{name, c.contentType, string(body) + c.tail})
		}
	}
	return all
}

// routesWithBodies returns all routes of the API's description that change something, and those of the pages' forms.
func routesWithBodies(t *testing.T, n testNode, token string) []string {
	var described struct{ Paths map[string]map[string]any }
	noError(t, json.Unmarshal([]byte(wantAnswer(t, token, "GET", n.Addresses().HTTP+"/api/v1/openapi.json", 200)), &described))
	routes := []string{"POST /actions/publish", "POST /actions/set-policy", "POST /users", "POST /theme", "POST /zone", "POST /login"}
	parameter := regexp.MustCompile(`{[^}]*}`)
	for path, operations := range described.Paths {
		for _, method := range []string{"post", "put", "delete"} {
			if operations[method] != nil {
				routes = append(routes, strings.ToUpper(method)+" "+parameter.ReplaceAllString(path, "t"))
			}
		}
	}
	return routes
}

// It measures what the whole process allocates, so it must not run in parallel with other tests.
func TestNoRouteSpendsMuchMemoryOnACallerWithoutTheRight(t *testing.T) {
	if testing.Short() {
		t.Skip("takes long: make check runs it")
	}
	if raceEnabled {
		t.Skip("the race detector makes pools drop their buffers, so requests allocate more")
	}
	const mostAllocated = 128 << 20 // in all, of which only a part is in use at one time; the most is about 60 MB
	users, tokens := filepath.Join(t.TempDir(), "users"), map[string]string{"a stranger": ""}
	keep := func(who string) func(string) error {
		return func(token string) error { tokens[who] = token; return nil }
	}
	noError(t, access.AddToken(users, "viewer", access.Viewer, keep("a viewer")))
	noError(t, access.AddToken(users, "shop", access.Nobody, keep("a publisher"), grant(t, "view", "shop"), grant(t, "publish", "shop")))
	n := startNode(t, func(o *Options) { o.AuthFile, o.AuthClients = users, true })
	ports := map[string]http.Handler{
		"nsqd": n.withMeshAPI(n.nsqdAPI, admin.APIPort{}), "lookup": n.lookupdAPI, "admin": n.admin.Handler(pages.New(n.admin).Handler()),
	}
	bodies, decoding := bodiesOfTinyElements(), 0
	for _, route := range routesWithBodies(t, n, tokens["a viewer"]) {
		method, path, _ := strings.Cut(route, " ")
		for port, handler := range ports {
			for who, token := range tokens {
				for _, b := range bodies {
					body := strings.NewReader(b.body)
					req := httptest.NewRequest(method, path+"?topic=t&channel=c&pattern=t", body)
					req.Header.Set("Content-Type", b.contentType)
					req.Header.Set("Cookie", "nsqmesh_form="+strings.Repeat("x", 26)) // has the pages look for a token in the form
					if token != "" {
						req.Header.Set("Authorization", "Bearer "+token)
					}
					allocated := allocatedBy(func() { handler.ServeHTTP(httptest.NewRecorder(), req) })
					if allocated > mostAllocated {
						t.Errorf("%s at the %s port allocates %d MB when %s sends %s", route, port, allocated>>20, who, b.name)
					}
					if body.Len() < len(b.body) {
						decoding++
					}
				}
			}
		}
	}
	if decoding == 0 {
		t.Error("no route has read a body")
	}
}

func allocatedBy(do func()) uint64 {
	sample := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}}
	metrics.Read(sample)
	before := sample[0].Value.Uint64()
	do()
	metrics.Read(sample)
	return sample[0].Value.Uint64() - before
}
