package server

import (
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/cmd/internal/secretsdir"
	"github.com/nsqmesh/nsqmesh/internal/testing/simnet"
	"github.com/nsqmesh/nsqmesh/node/access"
)

// browse sends a browser's request to the node's web UI, whose pages consist of their form token.
func (n virtualNode) browse(method, path, form string, cookies ...*http.Cookie) *httptest.ResponseRecorder {
	req := httptest.NewRequest(method, path, strings.NewReader(form))
	req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	for _, c := range cookies {
		req.AddCookie(c)
	}
	page := httptest.NewRecorder()
	n.admin.Handler(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		w.Write([]byte(admin.FormToken(req.Context())))
	})).ServeHTTP(page, req)
	return page
}

func TestALogoutEndsTheSessionAtEveryNode(t *testing.T) {
	for name, keys := range map[string]string{"with a gossip key": secretsdir.GossipKeys, "without one": ""} {
		t.Run(name, func(t *testing.T) {
			onVirtualTime(t, func(t *testing.T, m virtualMesh) {
				noError(t, secretsdir.Create(m.dir))
				users := filepath.Join(m.dir, secretsdir.Users)
				noError(t, access.AddUser(users, "anna", access.Admin, "a long password"))
				withUsers := func(o *Options) {
					o.AuthFile, o.AdminHTTPAddress = users, o.BroadcastAddress+":4171"
					if keys != "" {
						o.GossipKeyFile = filepath.Join(m.dir, keys)
					}
				}
				nodes := []virtualNode{m.start(1, withUsers), m.start(2, withUsers), m.start(3, withUsers), m.start(4, withUsers)}
				first, up, cutOff, down := nodes[0], nodes[1], nodes[2], nodes[3]
				logIn := func() *http.Cookie {
					return first.browse("POST", "/login", "user=anna&password=a+long+password").Result().Cookies()[0]
				}
				copied, other := logIn(), logIn()
				wantEnded := func(n virtualNode, when string) {
					t.Helper()
					if ended, stays := n.browse("GET", "/", "", copied).Code, n.browse("GET", "/", "", other).Code; ended != 303 || stays != 200 {
						t.Errorf("%s: got %d for the ended session, and %d for her other one", when, ended, stays)
					}
				}
				down.stop()
				m.net.Split([]*simnet.Host{cutOff.host}, []*simnet.Host{first.host, up.host})
				time.Sleep(time.Minute)

				first.browse("POST", "/logout", admin.TokenField+"="+first.browse("GET", "/", "", copied).Body.String(), copied)
				wantEnded(first, "at the node of the logout")
				wantEnded(up, "at another node")
				down = m.launch(4, withUsers)
				wantEnded(down, "as soon as a node is back")
				m.net.Heal()
				time.Sleep(2 * time.Minute)
				wantEnded(cutOff, "after a partition")

				for _, n := range []virtualNode{first, up, cutOff, down} {
					n.stop()
				}
				wantEnded(m.launch(3, withUsers), "at the first node that starts again")
			})
		})
	}
}
