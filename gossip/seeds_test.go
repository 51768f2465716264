package gossip

import (
	"context"
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// fakeResolver is a resolver of a few names, which may change.
type fakeResolver struct {
	mu   sync.Mutex
	ips  map[string][]string
	srvs map[string][]*net.SRV
}

var errNoName = errors.New("no such name")

func (n *fakeResolver) LookupNetIP(_ context.Context, _, host string) (found []netip.Addr, err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, ip := range n.ips[host] {
		found = append(found, netip.MustParseAddr(ip))
	}
	if found == nil {
		return nil, errNoName
	}
	return found, nil
}

func (n *fakeResolver) LookupSRV(_ context.Context, _, _, name string) (string, []*net.SRV, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.srvs[name] == nil {
		return "", nil, errNoName
	}
	return name, n.srvs[name], nil
}

func (n *fakeResolver) set(host string, ips ...string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.ips[host] = ips
}

func TestSeedsResolve(t *testing.T) {
	dns := &fakeResolver{
		ips: map[string][]string{"one": {"10.0.0.1"}, "all": {"10.0.0.1", "10.0.0.2", "fd00::1"}, "mapped": {"::ffff:10.0.0.7"}},
		srvs: map[string][]*net.SRV{"_gossip._tcp.mesh": {
			{Target: "one.", Port: 1}, {Target: "gone.", Port: 2}, {Target: "all.", Port: 3}}},
	}
	tests := map[string]struct {
		seed, want string
		bad        bool
	}{
		"an IP address with a port":     {"10.1.1.1:99", "10.1.1.1:99", false},
		"an IP address alone":           {"10.1.1.1", "10.1.1.1:7000", false},
		"an IPv6 address with a port":   {"[fd00::9]:99", "[fd00::9]:99", false},
		"an IPv6 address alone":         {"fd00::9", "[fd00::9]:7000", false},
		"a name with a port":            {"one:99", "10.0.0.1:99", false},
		"a name alone":                  {"one", "10.0.0.1:7000", false},
		"a name of several addresses":   {"all:5", "10.0.0.1:5 10.0.0.2:5 [fd00::1]:5", false},
		"a mapped address":              {"mapped:5", "10.0.0.7:5", false},
		"SRV records":                   {"srv+_gossip._tcp.mesh", "10.0.0.1:1 10.0.0.1:3 10.0.0.2:3 [fd00::1]:3", false},
		"a name that is not there":      {"gone:1", "", true},
		"SRV records that aren't there": {"srv+gone", "", true},
		"a port without a host":         {":99", "", true},
		"an invalid port":               {"one:http2", "", true},
	}
	m := New(Config{ID: "i", Name: "n", Bind: "0.0.0.0:7000", Resolver: dns})
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			found, err := m.resolve(t.Context(), test.seed)
			var got []string
			for _, a := range found {
				got = append(got, a.String())
			}
			if strings.Join(got, " ") != test.want || (err != nil) != test.bad {
				t.Errorf("got %s, %v; want %q", got, err, test.want)
			}
		})
	}
}

func TestSeedFileIsReadAgain(t *testing.T) {
	seeds := filepath.Join(t.TempDir(), "seeds")
	write := func(text string) {
		t.Helper()
		if err := os.WriteFile(seeds, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	m := New(Config{ID: "i", Name: "n", Seeds: []string{"10.0.0.1:1", filePrefix + seeds}})
	look := func() (got []string) {
		m.resolveAll(t.Context(), m.seedNames())
		for _, a := range m.knownSeeds() {
			got = append(got, a.String())
		}
		slices.Sort(got)
		return got
	}
	if got := look(); !slices.Equal(got, []string{"10.0.0.1:1"}) {
		t.Errorf("without the file: %v", got)
	}
	write("# ours\n10.0.0.2:1 # the second\n\n  10.0.0.3:1\n")
	if got := look(); !slices.Equal(got, []string{"10.0.0.1:1", "10.0.0.2:1", "10.0.0.3:1"}) {
		t.Errorf("with the file: %v", got)
	}
	write("10.0.0.9:1\n")
	if got := look(); len(got) != 2 {
		t.Errorf("the file is not read again: %v", got)
	}
}

func TestSeedFileEncodings(t *testing.T) {
	tests := map[string]struct {
		text string
		want []string
		err  error
	}{
		"lines as on Windows": {"a:1\r\nb:1\r\n", []string{"a:1", "b:1"}, nil},
		"a byte-order mark":   {"\uFEFFa:1\n", []string{"a:1"}, nil},
		"no final newline":    {"a:1\nb:1", []string{"a:1", "b:1"}, nil},
		"UTF-16":              {"\xff\xfea\x00:\x001\x00", []string{"a:1"}, nil},
		"Latin-1":             {"m\xfcller:1", nil, errNotUTF8},
		"nothing":             {"", nil, errNoSeeds},
		"comments alone":      {"# a:1\r\n\r\n", nil, errNoSeeds},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			file := filepath.Join(t.TempDir(), "seeds")
			if err := os.WriteFile(file, []byte(test.text), 0o600); err != nil {
				t.Fatal(err)
			}
			if got, err := readSeeds(file); !slices.Equal(got, test.want) || !errors.Is(err, test.err) {
				t.Errorf("got %q, %v; want %q, %v", got, err, test.want, test.err)
			}
		})
	}
}

func TestMissingSeedFileIsLogged(t *testing.T) {
	var log logRecorder
	cfg := Config{ID: "i", Name: "n", Seeds: []string{filePrefix + filepath.Join(t.TempDir(), "nosuch")}}
	log.config(&cfg)
	New(cfg).seedNames()
	if log.count("nosuch") != 1 {
		t.Errorf("%q", log.text)
	}
}

func TestSimNodesFindEachOtherByNamesThatAppearLater(t *testing.T) {
	simulate(t, 1, func(s *sim) {
		dns := &fakeResolver{ips: map[string][]string{}}
		with := func(c *Config) { c.Seeds, c.Resolver = []string{"mesh:4155"}, dns }
		for i, ip := range []string{"10.0.0.1", "10.0.0.2", "10.0.0.3"} {
			s.start(string(rune('a'+i)), ip, with)
		}
		time.Sleep(5 * time.Minute)
		dns.set("mesh", "10.0.0.1", "10.0.0.2", "10.0.0.3")
		if took := s.waitConverged(time.Minute, s.nodes...); took > 8*time.Second {
			t.Errorf("converged after %v, want at most 8s", took)
		}
	})
}

// A resolver that hangs delays neither seeds that are IP addresses nor members that are already known.
func TestSimHangingResolverDoesNotDelayJoins(t *testing.T) {
	simulate(t, 5, func(s *sim) {
		s.startMesh(3)
		late := s.start("late", "10.0.1.1", func(c *Config) {
			c.Seeds, c.Resolver = []string{"10.0.0.1:4155", "mesh:4155"}, hangingResolver{}
		})
		if took := s.waitConverged(10*time.Second, s.nodes...); took > 2*time.Second {
			t.Errorf("joined after %v", took)
		}
		rest := without(s.nodes, late)
		s.net.Split(hosts(rest), hosts([]*simNode{late}))
		time.Sleep(time.Minute)
		s.net.Heal()
		if took := s.waitConverged(10*time.Second, s.nodes...); took > 2*time.Second {
			t.Errorf("healed after %v", took)
		}
	})
}

type hangingResolver struct{}

func (hangingResolver) LookupNetIP(ctx context.Context, _, _ string) ([]netip.Addr, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

func (hangingResolver) LookupSRV(ctx context.Context, _, _, _ string) (string, []*net.SRV, error) {
	<-ctx.Done()
	return "", nil, ctx.Err()
}

func TestSimMembersFileLetsANodeRejoinWithoutSeeds(t *testing.T) {
	simulate(t, 2, func(s *sim) {
		file := filepath.Join(s.t.TempDir(), "members")
		s.startMesh(2)
		with := func(c *Config) { c.MembersFile = file }
		old := s.start("c", "10.0.0.9", with)
		s.waitConverged(10*time.Second, s.nodes...)
		time.Sleep(20 * time.Second)
		s.crash(old)
		time.Sleep(time.Minute)
		s.nodes[0].table.forget(departure{id: "id-c"})
		s.nodes[1].table.forget(departure{id: "id-c"})
		again := s.start("c", "10.0.0.77", func(c *Config) { with(c); c.Seeds = nil })
		if took := s.waitConverged(10*time.Second, s.nodes[0], s.nodes[1], again); took > time.Second {
			t.Errorf("back after %v", took)
		}
		data, err := os.ReadFile(file)
		if err != nil || strings.Count(string(data), "\n") != 3 {
			t.Errorf("%q, %v", data, err)
		}
	})
}

// A seed that is this node itself, or a load balancer in front of the mesh, must not cause repeated joins.
func TestSimSeedThatIsNoMemberIsRarelyRetried(t *testing.T) {
	simulate(t, 3, func(s *sim) {
		n := s.start("n", "10.0.0.1", func(c *Config) { c.Seeds = []string{"10.0.0.1:4155"} })
		s.startMesh(2)
		before := n.Stats().StreamBytesOut
		time.Sleep(3 * time.Minute)
		if sent := n.Stats().StreamBytesOut - before; sent > 60<<10 {
			t.Errorf("%d bytes of push/pull in three minutes", sent)
		}
	})
}

// balance passes the connections to one address on to another, until the returned listener is closed.
func (s *sim) balance(ip, to string) net.Listener {
	host := s.net.Host(ip)
	l, err := host.Listen(ip + ":4155")
	if err != nil {
		s.t.Fatal(err)
	}
	pipe := func(from, to net.Conn) {
		_, _ = io.Copy(to, from)
		_ = to.Close()
	}
	go acceptAll(l, func(client net.Conn) {
		backend, err := host.Dial(context.Background(), to+":4155")
		if err != nil {
			_ = client.Close()
			return
		}
		go pipe(client, backend)
		go pipe(backend, client)
	})
	return l
}

func TestSimRunningNodesMeetARecreatedServer(t *testing.T) {
	const server, balancer = "10.0.0.1", "10.0.9.9"
	for name, test := range map[string]struct {
		seed     string
		sidecars bool
	}{
		"sidecars":                        {server, true},
		"sidecars behind a load balancer": {balancer, true},
		"ordinary nodes":                  {server, false},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 5, func(s *sim) {
				defer s.balance(balancer, server).Close()
				old := s.start("server", server, seededBy(server))
				agent := func(c *Config) { c.Seeds, c.Sidecar = []string{test.seed + ":4155"}, test.sidecars }
				a, b := s.start("a", "10.0.0.2", agent), s.start("b", "10.0.0.3", agent)
				s.waitOneID(3*time.Minute, true, old, a, b)
				old.stop()
				time.Sleep(3 * time.Second)
				recreated := s.start("server", server, func(c *Config) { c.ID, c.Seeds = "id-recreated", nil })
				s.waitOneID(5*time.Second, true, recreated, a, b)
			})
		})
	}
}

func TestSimAMemberThatIsForgottenIsNotLookedFor(t *testing.T) {
	simulate(t, 4, func(s *sim) {
		s.startMesh(3)
		s.crash(s.nodes[2])
		rest := s.nodes[:2]
		s.waitConverged(10*time.Second, rest...)
		time.Sleep(time.Minute)
		for _, n := range rest {
			if len(n.Members()) != 3 {
				t.Errorf("%v", n.Members())
			}
		}
		if err := rest[0].Forget("id-n02"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		for _, n := range rest {
			if len(n.Members()) != 2 || !n.Forgotten("id-n02") {
				t.Errorf("%s: %v, forgotten %v", n.name, n.Members(), n.Forgotten("id-n02"))
			}
		}
	})
}
