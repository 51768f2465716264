package nsqd

import (
	"crypto/tls"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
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
