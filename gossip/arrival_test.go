package gossip

import (
	"bytes"
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func seededBy(seeds ...string) func(*Config) { return func(c *Config) { c.Seeds = seeds } }

// startSettled starts a node whose mesh has a final id.
func (s *sim) startSettled(name, ip string, id uint64, seeds ...string) *simNode {
	saved := identity{file: filepath.Join(s.t.TempDir(), "mesh"), id: meshID{id, true}}
	if err := saved.save(); err != nil {
		s.t.Fatal(err)
	}
	return s.start(name, ip, func(c *Config) { c.Seeds, c.MeshFile = seeds, saved.file })
}

func TestSimNewNodeJoinsTheMeshOfItsSeedsAndNoOther(t *testing.T) {
	simulate(t, 1, func(s *sim) {
		s.startSettled("staging", "10.0.0.1", 1, "10.0.0.3")
		production := s.startSettled("production", "10.0.0.2", 2)
		file := filepath.Join(s.t.TempDir(), "seeds")
		n := s.start("new", "10.0.0.3", seededBy(filePrefix+file))
		time.Sleep(aloneAfter + 20*time.Second)
		if id := n.identity.get(); id.number != 0 || n.Arrived() == nil {
			s.t.Fatalf("before its seeds resolve, it is in mesh %v and Arrived returns %v", id, n.Arrived())
		}
		if err := os.WriteFile(file, []byte(production.ip), 0o600); err != nil {
			s.t.Fatal(err)
		}
		s.within(10*time.Second, "its arrival", func() bool { return n.Arrived() == nil })
		s.waitOneID(time.Second, true, production, n)
		s.waitConverged(time.Minute, production, n)
		s.waitConverged(time.Minute, s.nodes[0])
	})
}

func TestSimWipedSeedIsFoundByItsMesh(t *testing.T) {
	for _, seeds := range [][]string{nil, {"10.0.0.1"}} {
		simulate(t, 2, func(s *sim) {
			member := s.startSettled("member", "10.0.0.2", 1, "10.0.0.1")
			s.waitOneID(10*time.Second, true, member, s.start("seed", "10.0.0.1", seededBy(seeds...)))
		})
	}
}

func TestSimSeedFoundsTheMeshEvenIfItStartsLast(t *testing.T) {
	for _, seeds := range [][]string{nil, {"10.0.0.1", "10.0.0.3"}} {
		simulate(t, 4, func(s *sim) {
			waiting := s.start("waiting", "10.0.0.2", seededBy("10.0.0.1"))
			time.Sleep(5 * time.Second)
			seed := s.start("seed", "10.0.0.1", seededBy(seeds...))
			s.waitOneID(30*time.Second, false, waiting, seed)
			if id := seed.identity.get(); id.number != seed.identity.candidate {
				s.t.Errorf("with the seeds %v, the seed has joined mesh %v of the node that waited for it", seeds, id)
			}
		})
	}
}

var errHarmful = errors.New("its past is harmful")

type harmfulState struct {
	State
	noHistory
}

func (harmfulState) CheckJoin() error { return errHarmful }

// countedState has decided something, so its node is no newcomer.
type countedState struct {
	State
	noHistory
}

func (countedState) Counter() uint64 { return 1 }

func TestSimHarmfulPastKeepsANodeOutButLetsItFoundAMesh(t *testing.T) {
	simulate(t, 5, func(s *sim) {
		seed := s.start("seed", "10.0.0.1", func(c *Config) { c.Seeds, c.State = nil, countedState{State: c.State} })
		n := s.start("n", "10.0.0.2", func(c *Config) { c.Seeds, c.State = []string{seed.ip}, harmfulState{State: c.State} })
		n.state.bump("past")
		time.Sleep(2 * aloneAfter)
		if err := n.Arrived(); !errors.Is(err, errHarmful) || seed.state.count("past") != 0 {
			s.t.Errorf("Arrived returns %v, and the seed has %d of its changes", err, seed.state.count("past"))
		}

		const ip = "10.0.0.3"
		first := s.start("first", ip, func(c *Config) { c.Seeds, c.State = []string{ip}, harmfulState{State: c.State} })
		s.waitOneID(30*time.Second, false, first, s.start("second", "10.0.0.4", seededBy(ip)))
	})
}

func TestSimWhenALoneNodeCountsAsTheFirst(t *testing.T) {
	const self, notListening, silent, keyed, named, proxy = "10.0.0.1", "10.0.0.2", "10.0.0.3", "10.0.0.4", "10.0.0.5", "10.0.0.6"
	tests := map[string]struct {
		seeds         []string
		soon, finally bool
	}{
		"it is its only seed":         {[]string{self}, true, true},
		"no other seed runs":          {[]string{self, notListening}, true, true},
		"a seed's host is silent":     {[]string{self, silent}, false, true},
		"a seed does not resolve":     {[]string{self, filePrefix + filepath.Join(t.TempDir(), "none")}, false, true},
		"it is no seed":               {[]string{notListening}, false, true},
		"a proxy has no backends":     {[]string{proxy}, false, true},
		"a seed has another key":      {[]string{self, keyed}, false, false},
		"a seed has another cluster ": {[]string{self, named}, false, false},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			simulate(t, 3, func(s *sim) {
				s.net.Host(notListening)
				s.net.Host(silent).PowerOff()
				balancer, err := s.net.Host(proxy).Listen(proxy + ":4155")
				if err != nil {
					s.t.Fatal(err)
				}
				defer balancer.Close()
				go acceptAll(balancer, func(c net.Conn) {
					time.Sleep(50 * time.Millisecond)
					_ = c.Close()
				})
				s.start("keyed", keyed, func(c *Config) { c.Seeds, c.Keys = nil, [][]byte{bytes.Repeat([]byte{1}, 16)} })
				s.start("named", named, func(c *Config) { c.Seeds, c.Cluster = nil, "other" })
				n := s.start("n", self, seededBy(test.seeds...))
				time.Sleep(3 * time.Second)
				if err := n.Arrived(); (err == nil) != test.soon {
					s.t.Errorf("after 3 s Arrived returns %v", err)
				}
				time.Sleep(aloneAfter + 5*time.Second)
				err = n.Arrived()
				if (err == nil) != test.finally || (err != nil && !strings.Contains(err.Error(), test.seeds[len(test.seeds)-1])) {
					s.t.Errorf("in the end Arrived returns %v", err)
				}
			})
		})
	}
}

func TestSimRefusalNamesTheClusterName(t *testing.T) {
	for _, keys := range [][][]byte{nil, {bytes.Repeat([]byte{1}, 16)}} {
		for _, other := range []string{"x", "nsqmess", "a-much-longer-name"} {
			simulate(t, 3, func(s *sim) {
				seed := s.start("seed", "10.0.0.1", func(c *Config) { c.Seeds, c.Keys, c.Cluster = nil, keys, other })
				n := s.start("n", "10.0.0.2", func(c *Config) { c.Seeds, c.Keys = []string{seed.ip}, keys })
				time.Sleep(time.Second)
				if err := n.Arrived(); err == nil || !strings.Contains(err.Error(), "another --cluster-name") {
					s.t.Errorf("with %d keys and the cluster %s, Arrived returns %v", len(keys), other, err)
				}
			})
		}
	}
}
