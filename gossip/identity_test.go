package gossip

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/files"
)

func TestMeshIDsMerge(t *testing.T) {
	none, low, high := meshID{}, meshID{number: 1}, meshID{number: 2}
	final, other := meshID{2, true}, meshID{1, true}
	tests := map[string]struct {
		a, b, want meshID
		admits     bool
	}{
		"none and none":                      {none, none, none, true},
		"a node without an id takes one":     {none, high, high, true},
		"a final one as well":                {none, final, final, true},
		"of provisional ones the lower wins": {high, low, low, true},
		"a final one beats a lower one":      {low, final, final, true},
		"an id becomes final everywhere":     {high, final, final, true},
		"two final ones stay apart":          {final, other, final, false},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			if got := test.a.merge(test.b); got != test.want {
				t.Errorf("got %v, want %v", got, test.want)
			}
			if test.admits && test.b.merge(test.a) != test.want {
				t.Errorf("the other way round: %v", test.b.merge(test.a))
			}
			if test.a.admits(test.b) != test.admits || test.b.admits(test.a) != test.admits {
				t.Errorf("admits is not %v in both directions", test.admits)
			}
		})
	}
}

// waitOneID waits until all nodes have the same id.
func (s *sim) waitOneID(d time.Duration, final bool, nodes ...*simNode) meshID {
	s.t.Helper()
	s.within(d, "one mesh id", func() bool {
		id := nodes[0].identity.get()
		for _, n := range nodes {
			if n.identity.get() != id {
				return false
			}
		}
		return id.number != 0 && id.final == final
	})
	return nodes[0].identity.get()
}

// A member ends, and its address is given to a node of another mesh, with the same cluster name and default options.
func TestSimMeshesStayApartWhenAnAddressIsReused(t *testing.T) {
	tests := map[string]struct {
		company time.Duration // of the first mesh, before the member ends
		seeds   []string      // of the node that gets its address
	}{
		"two new meshes":                   {2 * time.Second, []string{"10.1.0.1:4155"}},
		"two old meshes":                   {2 * time.Minute, []string{"10.1.0.1:4155"}},
		"the first node of another mesh":   {2 * time.Second, nil},
		"the first node, and an older one": {2 * time.Minute, nil},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			for _, end := range []func(*sim, *simNode){(*sim).crash, func(_ *sim, n *simNode) { n.host.PowerOff(); n.stop() }} {
				simulate(t, 11, func(s *sim) {
					s.startMesh(3)
					staging := s.nodes[:2:2]
					production := s.start("p1", "10.1.0.1", func(c *Config) { c.Seeds = nil })
					time.Sleep(test.company)
					freed := s.nodes[2]
					end(s, freed)
					time.Sleep(50 * time.Millisecond) // the address is reused while the others still count it as alive
					taker := s.start("p2", freed.ip, func(c *Config) { c.Seeds = test.seeds })
					for range 60 {
						time.Sleep(time.Second)
						for _, n := range staging {
							if n.Alive("id-p1") || n.Alive("id-p2") {
								t.Fatal("the meshes have merged")
							}
						}
					}
					s.waitConverged(time.Second, staging...)
					if test.seeds != nil {
						s.waitConverged(time.Second, production, taker)
					} else {
						s.waitConverged(time.Second, taker)
					}
				})
			}
		})
	}
}

func TestSimSeedOfAnotherMeshIsRefused(t *testing.T) {
	simulate(t, 12, func(s *sim) {
		var log, theirs logRecorder
		a := s.start("a", "10.0.0.1", func(c *Config) { c.Seeds = nil; log.config(c) })
		b := s.start("b", "10.0.0.2", func(c *Config) { c.Seeds = []string{"10.0.0.1:4155"} })
		x := s.start("x", "10.1.0.1", func(c *Config) { c.Seeds = nil })
		file := filepath.Join(s.t.TempDir(), "mesh")
		y := s.start("y", "10.1.0.2", func(c *Config) { c.Seeds = []string{"10.1.0.1:4155"}; c.MeshFile = file })
		time.Sleep(2 * time.Minute)
		if s.waitOneID(time.Second, true, a, b) == s.waitOneID(time.Second, true, x, y) {
			t.Fatal("two meshes have one id")
		}
		s.crash(y)
		y = s.start("y", "10.1.0.2", func(c *Config) {
			c.Seeds, c.MeshFile = []string{"10.1.0.1:4155", "10.0.0.1:4155"}, file
			theirs.config(c)
		})
		time.Sleep(30 * time.Second)
		s.waitConverged(time.Second, a, b)
		s.waitConverged(time.Second, x, y)
		if got := y.SeedRefusal(); got != "10.0.0.1:4155 (it belongs to another mesh)" || b.SeedRefusal() != "" {
			t.Errorf("the refused node reports %q, and a node of the other mesh %q", got, b.SeedRefusal())
		}
		for _, l := range []*logRecorder{&log, &theirs} {
			if n := l.count("refused a node of another mesh"); n != 1 || l.count("push/pull") != 0 {
				t.Errorf("refusal logged %d times, want once and no push/pull error: %s", n, strings.Join(l.text, ""))
			}
		}
	})
}

func TestSimAMeshAgreesOnOneID(t *testing.T) {
	skipShort(t)
	t.Run("formed at once", func(t *testing.T) {
		simulate(t, 13, func(s *sim) {
			s.startMesh(12)
			id := s.waitOneID(2*time.Second, false, s.nodes...)
			if final := s.waitOneID(2*time.Minute, true, s.nodes...); final.number != id.number {
				t.Error("the id has changed")
			}
			s.add("late")
			s.waitOneID(2*time.Second, true, s.nodes...)
		})
	})
	t.Run("formed in two parts", func(t *testing.T) {
		simulate(t, 14, func(s *sim) {
			all := func(c *Config) {
				c.Seeds = []string{"10.0.0.1:4155", "10.0.0.2:4155", "10.0.0.3:4155", "10.0.0.4:4155"}
			}
			for i, ip := range []string{"10.0.0.1", "10.0.0.2", "10.0.0.3", "10.0.0.4"} {
				s.net.Host(ip)
				s.start(string(rune('a'+i)), ip, all)
			}
			s.net.Split(hosts(s.nodes[:2]), hosts(s.nodes[2:]))
			time.Sleep(5 * time.Minute)
			s.net.Heal()
			s.waitConverged(10*time.Second, s.nodes...)
			s.waitOneID(2*time.Second, false, s.nodes...)
			s.waitOneID(2*time.Minute, true, s.nodes...)
		})
	})
	t.Run("halves of one mesh, an hour later", func(t *testing.T) {
		simulate(t, 15, func(s *sim) {
			s.startMesh(4)
			s.waitOneID(2*time.Minute, true, s.nodes...)
			s.net.Split(hosts(s.nodes[:2]), hosts(s.nodes[2:]))
			time.Sleep(time.Hour)
			s.net.Heal()
			s.waitConverged(10*time.Second, s.nodes...)
		})
	})
}

func TestFilesOfALaterReleaseAreLeftAlone(t *testing.T) {
	dir := t.TempDir()
	mesh, members := filepath.Join(dir, "mesh"), filepath.Join(dir, "members")
	write := func(file, text string) {
		t.Helper()
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write(mesh, `{"format":2,"mesh":["a","b"]}`)
	write(members, "# nsqmesh members, format 2\n10.0.0.1:1;b\n")
	cfg := Config{ID: "i", Name: "n", Bind: "127.0.0.1:0", MeshFile: mesh, MembersFile: members}
	if err := New(cfg).Listen(); !errors.Is(err, files.ErrNewerFormat) {
		t.Errorf("got %v, want files.ErrNewerFormat", err)
	}
	var log logRecorder
	log.config(&cfg)
	m := New(cfg)
	m.membersFile.load(m.node)
	m.table.markListed(meta{id: "b", name: "b", instance: 1}, m.advertise)
	m.membersFile.save(m.node)
	if b, _ := os.ReadFile(members); !strings.Contains(string(b), "format 2") || log.count("newer release") != 1 {
		t.Errorf("%q, %q", b, log.text)
	}
}

func TestDamagedMeshIDIsNotUsedAndStopsNoStart(t *testing.T) {
	saved := identity{file: filepath.Join(t.TempDir(), "mesh"), id: meshID{0xabc, true}}
	if err := saved.save(); err != nil {
		t.Fatal(err)
	}
	intact, _ := os.ReadFile(saved.file)
	for _, text := range []string{"", "{", `{"mesh":"x"}`, strings.Replace(string(intact), "abc", "abb", 1)} {
		var log logRecorder
		cfg := Config{ID: "i", Name: "n", Bind: "127.0.0.1:0", LinkBind: "127.0.0.1:0", MeshFile: saved.file}
		log.config(&cfg)
		m := New(cfg)
		if err := errors.Join(os.WriteFile(saved.file, []byte(text), 0o600), m.Listen()); err != nil {
			t.Fatal(err)
		}
		m.Close()
		if id := m.identity.get(); id.number != 0 || log.count("failed to read a state file") != 1 {
			t.Errorf("%q gives the id %v and the log %q", text, id, log.text)
		}
	}
}

func TestMembersFileWithoutAHeaderIsRead(t *testing.T) {
	got, err := parseMembers("10.0.0.4:4155 # n4 id-4\n[fd00::1]:4155 # n5 id-5\n", time.Now())
	if err != nil || len(got) != 2 || got[0].Name != "n4" || got[0].ID != "id-4" || got[1].addr.Port() != 4155 {
		t.Errorf("%+v, %v", got, err)
	}
}
