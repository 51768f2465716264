package trust

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/simnet"
	"github.com/nsqmesh/nsqmesh/node/access"
)

func newFilter(t *testing.T, networks ...string) *Filter {
	t.Helper()
	f := must(NewFilter(Options{Networks: networks, Names: []string{"mq1.example.com:4150"}, Log: slog.New(slog.DiscardHandler)}))
	f.opts.HostIPs = func() []netip.Addr {
		return []netip.Addr{netip.MustParseAddr("198.51.100.1"), netip.MustParseAddr("fe80::1")}
	}
	return f
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func TestWhoIsAdmitted(t *testing.T) {
	for _, c := range []struct{ networks, admitted, refused string }{
		{"", "127.0.0.1 127.3.2.1 ::1 ::ffff:127.0.0.1 198.51.100.1 ::ffff:198.51.100.1 fe80::2%eth0", "10.0.0.1 0.0.0.0 :: fe80::1 fe80::2%eth1"},
		{"none", "127.0.0.1", "10.0.0.1"},
		{"10.0.0.7/24 192.0.2.1", "10.0.0.1 ::ffff:10.0.0.255 192.0.2.1", "10.0.1.0 192.0.2.2 ::10.0.0.1"},
		{"::ffff:10.0.0.0/120 ::ffff:192.0.2.1", "10.0.0.1 192.0.2.1", "10.0.1.0"},
		{"fe80::/10 2001:db8::/32", "fe80::9%eth1 2001:db8::1", "2001:db9::1 10.0.0.1"},
		{"::/0", "2001:db8::1", "::ffff:10.0.0.1"},
		{"private", "10.1.1.1 172.31.0.1 192.168.1.1 fd00::1", "172.32.0.1 192.0.2.1 2001:db8::1"},
		{"all", "192.0.2.1 2001:db8::1", ""},
	} {
		f, local := newFilter(t, strings.Fields(c.networks)...), netip.MustParseAddr("fe80::2%eth0")
		for want, peers := range map[bool]string{true: c.admitted, false: c.refused} {
			for _, peer := range strings.Fields(peers) {
				from := net.TCPAddrFromAddrPort(netip.AddrPortFrom(netip.MustParseAddr(peer), 1))
				if f.admits(ipOf(from), local) != want {
					t.Errorf("with %q, %s is admitted: %v", c.networks, peer, !want)
				}
			}
		}
	}
}

func TestMistakenNetworksAreRefused(t *testing.T) {
	for _, value := range []string{"", "mq1", "10.0.0.0/33", "10.0.0", "10.0.0.1:4150", "*"} {
		if _, err := ParseNetworks([]string{value}); err == nil {
			t.Errorf("%q was accepted", value)
		}
	}
}

func TestAnAddressThatTheHostHasLostIsAStrangers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, ip := newFilter(t), netip.MustParseAddr("198.51.100.1")
		before := f.admits(ip, netip.Addr{})
		f.opts.HostIPs = func() []netip.Addr { return nil }
		time.Sleep(2 * hostIPsLast)
		if after := f.admits(ip, netip.Addr{}); !before || after {
			t.Errorf("admitted before: %v, and after: %v", before, after)
		}
	})
}

func TestOwnNames(t *testing.T) {
	f := newFilter(t)
	for want, names := range map[bool][]string{
		true:  {"", "localhost:1", "mq7", "127.0.0.1:1", "[::1]:1", "[::ffff:127.0.0.1]", "a.localhost.", "host.docker.internal:1", "MQ1.example.com.:1"},
		false: {"other.example:1", "other.example.", "other.example..", "127.0.0.1.example", "localhost.example", "a.mq1.example.com", "a.notlocalhost"},
	} {
		for _, name := range names {
			var got bool
			if allocations := testing.AllocsPerRun(10, func() { got = f.isOwnName(name) }); got != want || allocations > 0 {
				t.Errorf("%q is own: %v, with %v allocations", name, got, allocations)
			}
		}
	}
}

func TestAFloodHoldsFewConnectionsAndLogsLittle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const flood = 500
		world, f, log := simnet.New(1), newFilter(t), new(strings.Builder)
		f.opts.Log = slog.New(slog.NewTextHandler(log, nil))
		l := f.Listener(must(world.Host("192.0.2.1").Listen("192.0.2.1:4150")), Nsqd)
		go func() {
			if _, err := l.Accept(); err == nil {
				t.Error("a stranger was accepted")
			}
		}()
		held, conns := 0, make([]net.Conn, flood)
		for i := range conns {
			conns[i] = must(world.Host("203.0.113.1").Dial(t.Context(), "192.0.2.1:4150"))
			synctest.Wait()
		}
		soon := time.Now().Add(explainTimeout / 2)
		for _, c := range conns {
			_ = c.SetReadDeadline(soon)
			got, err := io.ReadAll(c)
			if errors.Is(err, os.ErrDeadlineExceeded) {
				held++
				_ = c.SetReadDeadline(time.Time{})
				defer func() { // the silent ones are told too, and let go
					if got, _ := io.ReadAll(c); !strings.Contains(string(got), "trusted_networks") {
						t.Errorf("a silent stranger got %q", got)
					}
				}()
				soon = time.Now().Add(explainTimeout / flood / 4)
			} else if !strings.Contains(string(got), "203.0.113.1 is not trusted") {
				t.Fatalf("got %q, %v", got, err)
			}
		}
		l.Close()
		synctest.Wait()
		counted, lines := f.Refusals()[access.Refused{Door: access.TCP, Right: "network"}], strings.Count(log.String(), "\n")
		if held != maxExplaining || counted != flood || lines != 1 {
			t.Errorf("%d were held, %d counted and %d logged", held, counted, lines)
		}
		t.Cleanup(func() { time.Sleep(time.Minute) })
	})
}

func TestTheMeshExchangesNothingWithStrangers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		world := simnet.New(1)
		own := newFilter(t, "192.0.2.0/24").Mesh(world.Host("192.0.2.1"))
		socket := must(own.ListenPacket("192.0.2.1:4155"))
		for ip, isTrusted := range map[string]bool{"192.0.2.2": true, "203.0.113.1": false} {
			peer, address := world.Host(ip), ip+":4155"
			packets := must(peer.ListenPacket(address))
			must(peer.Listen(address))
			arrives := func(from, to net.PacketConn) bool {
				_, _ = from.WriteTo([]byte("x"), to.LocalAddr())
				_ = to.SetReadDeadline(time.Now().Add(time.Second))
				_, _, err := to.ReadFrom(make([]byte, 1))
				return err == nil
			}
			_, err := own.Dial(t.Context(), address)
			got := fmt.Sprint(arrives(packets, socket), arrives(socket, packets), err == nil)
			if got != fmt.Sprint(isTrusted, isTrusted, isTrusted) {
				t.Errorf("%s: a datagram in, a datagram out and a dial pass: %s", ip, got)
			}
		}
	})
}
