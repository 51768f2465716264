package nsqd

import (
	"crypto/tls"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/nsqmesh/nsqmesh/node/access"
)

func loginOptions(t testing.TB) Options {
	o := tlsOptions(t)
	o.Auth = &fakeAuthorizer{reply: granting(".*", ".*", "publish", "subscribe")}
	return o
}

func TestNoLargeBodyIsKeptBeforeTheLogin(t *testing.T) {
	byCertificate := tlsOptions(t)
	byCertificate.TLSRequired, byCertificate.TLS.ClientAuth = true, tls.RequireAnyClientCert
	for _, c := range []struct {
		o          Options
		line, want string
	}{
		{byCertificate, "IDENTIFY", "E_BAD_BODY IDENTIFY body too big 200000 > 65536"},
		{loginOptions(t), "IDENTIFY", "E_BAD_BODY IDENTIFY body too big 200000 > 65536"},
		{loginOptions(t), "AUTH", "E_BAD_BODY AUTH body too big 200000 > 65536"},
		{loginOptions(t), "PUB t", "E_AUTH_FIRST AUTH required before PUB"},
		{loginOptions(t), "DPUB t 1", "E_AUTH_FIRST AUTH required before DPUB"},
	} {
		inBubble(t, c.o, func(t *testing.T, h *harness) {
			stranger := h.open()
			stranger.Send(c.line+"\n", int32Bytes(200_000), strings.Repeat(" ", 199_999))
			synctest.Wait()
			if held, _, _ := h.server.Uploads.Stats(); held > 0 {
				t.Errorf("%s holds %d bytes", c.line, held)
			}
			stranger.Send(" ")
			stranger.expect("error " + c.want)
		})
	}
}

func TestLayersGrowOnlyAfterTheLogin(t *testing.T) {
	for _, layers := range allLayers {
		inBubble(t, loginOptions(t), func(t *testing.T, h *harness) {
			c, body := h.open(), strings.Repeat("0123456789", 20_000)
			c.upgrade(layers)
			c.expect("response _heartbeat_")
			synctest.Wait()
			session := h.server.tcp.Sessions()[0]
			if d, ok := session.out.dst.(*deflater); ok && d.w != nil {
				t.Errorf("%s: a stranger has a compressor", layers)
			}
			if session.tls != nil && cap(session.tls.NetConn().(*belowTLS).records.buf) > 1<<10 {
				t.Errorf("%s: a stranger has a large output buffer", layers)
			}
			c.Send("AUTH\n", sized("k"), "SUB t#ephemeral c#ephemeral\nPUB t#ephemeral\n", sized(body))
			c.expect(granted, "response OK", "response OK")
			c.Send("RDY 1\n")
			c.expect("message #1 " + body)
		})
	}
}

func TestLongNamesAreCut(t *testing.T) {
	inBubble(t, testOptions(), func(t *testing.T, h *harness) {
		h.open().identify(fmt.Sprintf(`{"client_id":%q,"hostname":%[1]q,"user_agent":%[1]q,"process_id":%[1]q,"topology_zone":%[1]q,"topology_region":%[1]q}`,
			strings.Repeat("€", 10_000)))
		synctest.Wait()
		c := h.server.tcp.Sessions()[0]
		if kept := fmt.Sprint(c.stats(), c.negotiated); len(kept) > 12<<10 || c.stats().ClientID != strings.Repeat("€", 341) {
			t.Errorf("the connection keeps %s", short(kept))
		}
	})
}

func TestClientThatIsLockedOutIsReported(t *testing.T) {
	open, logins, onlyTLS := testOptions(), loginOptions(t), tlsOptions(t)
	onlyTLS.TLSRequired = true
	negotiate := "IDENTIFY\n" + sized(`{"feature_negotiation":true}`)
	for name, c := range map[string]struct {
		o     Options
		sends string
		want  int32
	}{
		"without a token":           {logins, negotiate, 1},
		"without TLS":               {onlyTLS, negotiate + "SUB t c\n", 1},
		"with a token":              {logins, negotiate + "AUTH\n" + sized("k"), 0},
		"refused for its login":     {logins, negotiate + "SUB t c\n", 0},
		"a simple probe":            {logins, "IDENTIFY\n" + sized("{}"), 0},
		"a test for required TLS":   {onlyTLS, "NOP\n", 0},
		"a monitor without logins":  {onlyTLS, negotiate, 0},
		"a mistake at an open node": {open, negotiate + "HUH\n", 0},
	} {
		inBubble(t, c.o, func(t *testing.T, h *harness) {
			var got atomic.Int32
			h.server.LockedOut = func(access.Door, string, error) { got.Add(1) }
			conn := h.pipe()
			defer conn.Close()
			_, _ = io.WriteString(conn, magicV2+c.sends)
			_, _ = io.Copy(io.Discard, conn) // until the node gives up
			synctest.Wait()
			if got.Load() != c.want {
				t.Errorf("%s: reported %d times, want %d", name, got.Load(), c.want)
			}
		})
	}
}
