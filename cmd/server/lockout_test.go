package server

import (
	"io"
	"maps"
	"net"
	"strings"
	"testing"

	"github.com/nsqmesh/nsqmesh/cmd/internal/testing/certtest"
	"github.com/nsqmesh/nsqmesh/node/access"
	"github.com/nsqmesh/nsqmesh/node/testkit"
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
	}
}
