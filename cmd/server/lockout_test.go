package server

import (
	"fmt"
	"io"
	"maps"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/internal/testing/certtest"
	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
	"github.com/nsqmesh/nsqmesh/node/access"
)

func TestProgramsWithoutTheRequiredTLSLeaveATrace(t *testing.T) {
	t.Parallel()
	for required, refused := range map[TLSRequired]uint64{TLSRequiredTCP: 1, TLSRequiredEverywhere: 2} {
		n := startNode(t, func(o *Options) {
			o.TLSCert, o.TLSKey = certtest.New(t).Issue("node")
			o.TLSRequired = required
		})
		call(t, "", "GET", n.Addresses().HTTP+"/stats", "")
		call(t, "", "POST", n.Addresses().HTTP+pollJobs, "")
		call(t, "", "POST", n.Addresses().HTTP+"/pub?topic=t", "x")
		conn, err := net.Dial("tcp", n.Addresses().TCP)
		noError(t, err)
		defer conn.Close()
		io.WriteString(conn, "  V2IDENTIFY\n\x00\x00\x00\x1c"+`{"feature_negotiation":true}`+"SUB t c\n")
		line := "door=tcp from=" + conn.LocalAddr().String() // a request to the HTTP port may have had the same address
		testkit.Wait(t, "the address in the log", func() bool { return strings.Contains(n.log.String(), line) })
		want := map[access.Refused]uint64{{Door: access.TCP, Right: "untried"}: 1, {Door: access.HTTP, Right: "untried"}: refused}
		if got := n.gate.Refusals(); !maps.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
		awaitWords(t, "", n.Addresses().AdminHTTP+"/api/v1/overview", "a consumer of t/c", "a consumer of jobs/", "lacks the required TLS")
	}
}

// withBody returns a command of the TCP protocol with a short body.
func withBody(line, body string) string {
	return fmt.Sprintf("%s\n\x00\x00\x00%c%s", line, len(body), body)
}

// lastAnswer sends commands on a new connection, and returns the answer to the last one.
func (n testNode) lastAnswer(t *testing.T, commands ...string) (answer string) {
	c := testkit.Dial(t, n.Addresses().TCP)
	defer c.Close()
	for _, command := range commands {
		c.Send(command)
		answer = c.Answer()
	}
	return answer
}

func TestStatusNamesLockedOutConsumersOfBothProtocols(t *testing.T) {
	t.Parallel()
	m := newSharedMesh(t)
	at := m.a.Addresses()
	call(t, m.team, "POST", at.HTTP+"/receive?topic=salaries&channel=c", "")
	m.a.lastAnswer(t, withBody("AUTH", m.team), "SUB salaries c\n")
	call(t, "", "POST", at.HTTP+"/receive?topic=invoices&channel=c", "")
	m.a.lastAnswer(t, "SUB invoices c\n")
	call(t, "", "GET", at.HTTP+"/metrics", "") // a monitor is no consumer
	call(t, "wrong", "POST", at.HTTP+"/pub?topic=invoices", "x")
	m.a.lastAnswer(t, withBody("AUTH", "wrong"))

	const twice = " at 127.0.0.1 was locked out of a (refused 2 times lately): "
	overview := m.b.Addresses().AdminHTTP + "/api/v1/overview"
	awaitWords(t, m.admin, overview, "a consumer of salaries/c with the user team"+twice+"its user lacks the permission",
		"a consumer of invoices/c"+twice+"it has sent no valid token", "a client"+twice+"it has sent no valid token")
	ofTeam := awaitWords(t, m.team, overview, "a consumer of invoices/c") + awaitWords(t, m.team, at.HTTP+"/vitals", "connections")
	if strings.Contains(ofTeam, "salaries") {
		t.Errorf("a team sees the topic of another: %s", ofTeam)
	}
}

func TestStatusNamesAConsumerWhoseUserIsGone(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "users")
	root := addAdmin(t, file, "root")
	onlyRoot, err := os.ReadFile(file)
	noError(t, err)
	token := addUser(t, file, "mailer", access.Operator)
	n := startNode(t, func(o *Options) { o.AuthFile, o.AuthClients = file, true })
	_, err = subscribe(t, n, token, "orders", "mail")
	noError(t, err)
	noError(t, os.WriteFile(file, onlyRoot, 0o600))
	n.Reload()
	awaitWords(t, root, n.Addresses().AdminHTTP+"/api/v1/overview", "a consumer of orders/mail with the user mailer")
}

func TestAuthSucceedsUncheckedOnlyUntilLoginsAreRequired(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "users")
	addAdmin(t, file, "root")
	for want, change := range map[string]func(*Options){
		"E_AUTH_DISABLED": nil,
		`"identity":""`:   func(o *Options) { o.AuthFile = file },
		"E_AUTH_FAILED":   func(o *Options) { o.AuthFile, o.AuthClients = file, true },
	} {
		if got := startNode(t, change).lastAnswer(t, withBody("AUTH", "wrong")); !strings.Contains(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestLockoutsAreBoundedAndExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var ls lockouts
		for i := range 1000 {
			ls.add(api.Lockout{Host: "noisy", Topic: fmt.Sprint("t", i), Channel: "c"})
		}
		for i := range 1000 {
			ls.add(api.Lockout{Host: fmt.Sprint(i), Topic: "\x1b[2J", Channel: "c"})
		}
		if got := ls.recent(); len(got) != maxLockouts || got[maxHostLockouts] != (api.Lockout{Host: "0", Lately: 1}) {
			t.Errorf("got %+v", got)
		}
		time.Sleep(lockoutMemory)
		if got := ls.recent(); got != nil {
			t.Errorf("later: got %+v", got)
		}
	})
}
