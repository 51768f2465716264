package gossip

import (
	"bytes"
	"errors"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

func newSide(name string, keys ...[]byte) handshake {
	return handshake{keys: keys, mine: hello{cluster: "c", meta: meta{protocol: Protocol, id: "id-" + name, name: name}, keyed: len(keys) > 0, nonce: newNonce()}}
}

// runHandshake runs a handshake over a pipe and returns the errors of the dialler and the listener.
func runHandshake(dialler, listener handshake) (errD, errL error) {
	d, l := net.Pipe()
	done := make(chan error, 1)
	go func() {
		_, _, err := listener.run(l, false, time.Second)
		_ = l.Close()
		done <- err
	}()
	_, _, errD = dialler.run(d, true, time.Second)
	_ = d.Close()
	return errD, <-done
}

func TestHandshakes(t *testing.T) {
	other := newSide("b")
	other.mine.cluster = "d"
	picky := newSide("b")
	picky.admit = func(hello) error { return errRefused{refusedPurpose} }
	tests := map[string]struct {
		dialler, listener handshake
		why               refusal // of the dialler; 0: none
	}{
		"without keys":                       {newSide("a"), newSide("b"), 0},
		"with the same key":                  {newSide("a", key(1)), newSide("b", key(1)), 0},
		"in the middle of a rotation":        {newSide("a", key(1), key(2)), newSide("b", key(2), key(1)), 0},
		"with a primary the other can check": {newSide("a", key(1)), newSide("b", key(1), key(2)), 0},
		"with a primary the other lacks":     {newSide("a", key(2), key(1)), newSide("b", key(1)), refusedKey},
		"with other keys":                    {newSide("a", key(1)), newSide("b", key(2)), refusedKey},
		"with a key at one end only":         {newSide("a"), newSide("b", key(1)), refusedKey},
		"with a key at the other end only":   {newSide("a", key(1)), newSide("b"), refusedKey},
		"between clusters":                   {newSide("a"), other, refusedCluster},
		"for a purpose that nobody serves":   {newSide("a"), picky, refusedPurpose},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				errD, errL := runHandshake(test.dialler, test.listener)
				if test.why == 0 {
					if errD != nil || errL != nil {
						t.Errorf("dialler: %v, listener: %v", errD, errL)
					}
					return
				}
				var refused errRefused
				if !errors.As(errD, &refused) || refused.why != test.why || errL == nil {
					t.Errorf("dialler: %v, listener: %v", errD, errL)
				}
			})
		})
	}
}

func TestProofIsValidForOneSideOfOneHandshake(t *testing.T) {
	a, b := hello{meta: meta{protocol: Protocol, id: "a"}, nonce: newNonce()}.encode(), hello{meta: meta{protocol: Protocol, id: "b"}, nonce: newNonce()}.encode()
	g := handshake{keys: [][]byte{key(1)}}
	shown := g.prove("dialler", a, b)
	if g.provenKey("dialler", a, b, shown) == nil {
		t.Error("a good proof is refused")
	}
	again := hello{meta: meta{protocol: Protocol, id: "a"}, nonce: newNonce()}.encode()
	for what, proven := range map[string]bool{
		"sent back to its maker":    g.provenKey("listener", a, b, shown) != nil,
		"replayed":                  g.provenKey("dialler", again, b, shown) != nil,
		"with the ends swapped":     g.provenKey("dialler", b, a, shown) != nil,
		"made with another key":     g.provenKey("dialler", a, b, proof(key(2), "dialler", a, b)) != nil,
		"that is empty":             g.provenKey("dialler", a, b, nil) != nil,
		"made with an empty secret": g.provenKey("dialler", a, b, proof(nil, "dialler", a, b)) != nil,
	} {
		if proven {
			t.Errorf("a proof %s is accepted", what)
		}
	}
}

func TestHandshakeWithSilentPeerTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, l := net.Pipe()
		start := time.Now()
		if _, _, err := newSide("b").run(l, false, time.Second); err == nil || time.Since(start) != time.Second {
			t.Errorf("got %v after %v, want an error after 1s", err, time.Since(start))
		}
	})
}

func TestSetKeysReplacesTheRing(t *testing.T) {
	a, b, c := key(1), key(2), key(3)
	m := New(Config{ID: "i", Name: "n", Keys: [][]byte{a, b}})
	for _, step := range []struct {
		keys           [][]byte
		added, removed int
	}{
		{[][]byte{a, b}, 0, 0}, {[][]byte{b, a}, 0, 0}, {[][]byte{b, a, c}, 1, 0}, {[][]byte{c, b}, 0, 1}, {[][]byte{a}, 1, 2},
		{[][]byte{a, b, c}, 2, 0}, {[][]byte{a}, 0, 2},
	} {
		held := m.keyring.GetKeys() // as a packet's reader holds it
		before := bytes.Join(held, nil)
		added, removed, err := m.SetKeys(step.keys)
		if err != nil || added != step.added || removed != step.removed {
			t.Errorf("%d added, %d removed, %v; want %+v", added, removed, err, step)
		}
		if !bytes.Equal(bytes.Join(held, nil), before) {
			t.Error("a slice that a reader holds was changed")
		}
		if now := m.Keys(); len(now) != len(step.keys) || !bytes.Equal(now[0], step.keys[0]) {
			t.Errorf("%d keys, the first one is %x", len(now), now[0])
		}
	}
	if _, _, err := m.SetKeys([][]byte{a, []byte("short")}); err == nil || len(m.Keys()) != 1 {
		t.Errorf("a key of a wrong size: %v", err)
	}
}

func TestInvalidConfigIsRejected(t *testing.T) {
	good := func() Config {
		return Config{ID: "i", Name: "n", Bind: "127.0.0.1:0", LinkBind: "127.0.0.1:0"}
	}
	tests := map[string]func(*Config){
		"no id":                      func(c *Config) { c.ID = "" },
		"no name":                    func(c *Config) { c.Name = "" },
		"too long a name":            func(c *Config) { c.Name = string(make([]byte, maxName+1)) },
		"an unknown profile":         func(c *Config) { c.Profile = "moon" },
		"a key of a wrong size":      func(c *Config) { c.Keys = [][]byte{[]byte("short")} },
		"an address nobody can dial": func(c *Config) { c.Advertise = "0.0.0.0" },
	}
	for name, change := range tests {
		t.Run(name, func(t *testing.T) {
			c := good()
			change(&c)
			m := New(c)
			if err := m.Listen(); !errors.Is(err, ErrConfig) {
				t.Error(err)
			}
			m.Close()
		})
	}
}

func TestAdvertisedAddresses(t *testing.T) {
	dns := &fakeResolver{ips: map[string][]string{"me": {"fe80::1", "10.9.9.9"}}}
	tests := map[string]struct{ advertise, link, wantAddr, wantLink string }{
		"default to the bound ones":    {"", "", "127.0.0.1:<gossip>", "127.0.0.1:<link>"},
		"may be another host":          {"10.1.1.1", "10.1.1.2", "10.1.1.1:<gossip>", "10.1.1.2:<link>"},
		"may have another port":        {"10.1.1.1:5", ":6", "10.1.1.1:5", "127.0.0.1:6"},
		"may be a name, resolved once": {"me:5", "me", "10.9.9.9:5", "10.9.9.9:<link>"},
		"may be IPv6":                  {"fd00::1", "[fd00::2]:7", "[fd00::1]:<gossip>", "[fd00::2]:7"},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			m := New(Config{ID: "i", Name: "n", Bind: "127.0.0.1:0", LinkBind: "127.0.0.1:0", Resolver: dns,
				Advertise: test.advertise, LinkAdvertise: test.link})
			if err := m.Listen(); err != nil {
				t.Fatal(err)
			}
			defer m.Close()
			if got := withPort(test.wantAddr, "<gossip>", m.transport.listener.Addr()); m.Addr() != got {
				t.Errorf("gossip at %s, want %s", m.Addr(), got)
			}
			if got := withPort(test.wantLink, "<link>", m.linkListener.Addr()); m.LinkAddr() != got {
				t.Errorf("links at %s, want %s", m.LinkAddr(), got)
			}
		})
	}
}

func withPort(s, placeholder string, bound net.Addr) string {
	_, port, _ := net.SplitHostPort(bound.String())
	return string(bytes.ReplaceAll([]byte(s), []byte(placeholder), []byte(port)))
}

func TestHelloForAnotherNodeIsRefused(t *testing.T) {
	listener := handshake{mine: hello{meta: meta{protocol: Protocol, id: "new"}}}
	for to, want := range map[string]error{"": nil, "new": nil, "former": errRefused{refusedAddress}} {
		if err := listener.checkHello(hello{meta: meta{protocol: Protocol, id: "a"}, to: to}); !errors.Is(err, want) {
			t.Errorf("hello to %q: got %v, want %v", to, err, want)
		}
	}
}

func TestOnlyLinksCarryTheDigestOfPolicies(t *testing.T) {
	for purpose, want := range map[string]uint64{purposeLink: 7, "relay": 0} {
		synctest.Test(t, func(t *testing.T) {
			side := newSide("a")
			side.mine.counter, side.policies = 1, func() uint64 { return 7 }
			side.admit = func(peer hello) error {
				if peer.policies != want {
					t.Errorf("purpose %q has the digest %d, want %d", purpose, peer.policies, want)
				}
				return nil
			}
			dialler := side
			dialler.mine.purpose = purpose
			if err := errors.Join(runHandshake(dialler, side)); err != nil {
				t.Error(err)
			}
		})
	}
}
