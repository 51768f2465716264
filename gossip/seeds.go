package gossip

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/internal/textfile"
)

const (
	lookupTimeout = 5 * time.Second

	// seedTimeout limits how long Listen resolves seeds in order to find this node's own address.
	seedTimeout = 2 * time.Second

	srvPrefix   = "srv+"
	filePrefix  = "file:"
	defaultPort = 4155
)

// systemResolver sends a new query for each look-up. A net.Resolver would let a retry wait for the answer to a query that was lost.
type systemResolver struct{}

func (systemResolver) fresh() *net.Resolver {
	d := net.DefaultResolver
	return &net.Resolver{PreferGo: d.PreferGo, StrictErrors: d.StrictErrors, Dial: d.Dial}
}

func (r systemResolver) LookupNetIP(ctx context.Context, network, host string) ([]netip.Addr, error) {
	return r.fresh().LookupNetIP(ctx, network, host)
}

func (r systemResolver) LookupSRV(ctx context.Context, service, proto, name string) (string, []*net.SRV, error) {
	return r.fresh().LookupSRV(ctx, service, proto, name)
}

// seedAddresses returns the known addresses, after waiting briefly for a look-up if one is due.
func (j *joiner) seedAddresses(ctx context.Context, ms *membership) []netip.AddrPort {
	if age := time.Since(j.lookedUp); age >= resolveEvery || (age >= fastRetry && j.retriesFast()) {
		j.lookedUp = time.Now()
		done := make(chan struct{})
		ms.group.start(func() {
			j.resolveAll(ctx, j.seedNames())
			close(done)
			sleep.Signal(j.wakeJoiner)
		})
		select {
		case <-done:
		case <-time.After(j.profile.rejoin):
		case <-ctx.Done():
		}
	}
	return j.knownSeeds()
}

func (j *joiner) knownSeeds() (all []netip.AddrPort) {
	for _, addrs := range j.seeds.Range {
		all = append(all, addrs.([]netip.AddrPort)...)
	}
	return all
}

// seedNames returns the configured seeds, with each seed file replaced by the seeds in it.
func (j *joiner) seedNames() (names []string) {
	for _, seed := range j.cfg.Seeds {
		path, isFile := strings.CutPrefix(seed, filePrefix)
		if !isFile {
			names = append(names, seed)
			continue
		}
		lines, err := readSeeds(path)
		if err != nil {
			j.warnOnce("failed to read seeds, the file is read again at each attempt", "", path, err)
		}
		names = append(names, lines...)
	}
	return names
}

// resolveAll resolves all seeds at once. One that does not resolve keeps its last addresses.
func (j *joiner) resolveAll(ctx context.Context, names []string) {
	var all sync.WaitGroup
	for _, name := range names {
		all.Go(func() {
			addrs, err := j.resolve(ctx, name)
			if err != nil {
				j.warnOnce("failed to resolve seed", "", name, err)
				return
			}
			j.seeds.Store(name, addrs)
		})
	}
	all.Wait()
	unresolved := func(name string) bool {
		_, known := j.seeds.Load(name)
		return !known
	}
	enoughNames := len(names) >= len(j.cfg.Seeds) // a seeds file that is empty or unreadable yields none
	j.arrival.resolved.Store(enoughNames && !slices.ContainsFunc(names, unresolved))
	for name := range j.seeds.Range {
		if !slices.Contains(names, name.(string)) {
			j.seeds.Delete(name)
		}
	}
}

var (
	errNoSeeds  = errors.New("it names no seed")
	errNotUTF8  = errors.New("it is not text in UTF-8")
	errNoResult = errors.New("the name has no address")
)

// readSeeds reads one seed a line; what follows a '#' is a comment. It fails if there is none.
func readSeeds(path string) (seeds []string, err error) {
	b, err := textfile.ReadFile(path)
	if err != nil {
		return nil, err
	}
	if !utf8.Valid(b) {
		return nil, errNotUTF8
	}
	for line := range strings.Lines(string(b)) {
		line, _, _ = strings.Cut(line, "#")
		if line = strings.TrimSpace(line); line != "" {
			seeds = append(seeds, line)
		}
	}
	if seeds == nil {
		return nil, errNoSeeds
	}
	return seeds, nil
}

// resolve returns every address behind a seed. A seed without a port gets the one in Config.Bind, or else defaultPort.
func (j *joiner) resolve(ctx context.Context, seed string) ([]netip.AddrPort, error) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	if name, ok := strings.CutPrefix(seed, srvPrefix); ok {
		return j.resolveSRV(ctx, name)
	}
	host, port, err := splitAddress(seed)
	if err != nil {
		return nil, err
	}
	if host == "" {
		return nil, fmt.Errorf("seed %q names no host", seed)
	}
	_, ownPort, _ := splitAddress(j.cfg.Bind) // 0 if it is missing or invalid
	ips, err := j.resolveHost(ctx, host)
	return atPort(ips, cmp.Or(port, ownPort, defaultPort)), err
}

func (j *joiner) resolveSRV(ctx context.Context, name string) ([]netip.AddrPort, error) {
	_, records, err := j.cfg.Resolver.LookupSRV(ctx, "", "", name)
	if err != nil {
		return nil, err
	}
	var found []netip.AddrPort
	for _, r := range records {
		ips, err := j.resolveHost(ctx, strings.TrimSuffix(r.Target, "."))
		if err != nil {
			j.warnOnce("failed to resolve seed", "", r.Target, err)
		}
		found = append(found, atPort(ips, r.Port)...)
	}
	if len(found) == 0 {
		return nil, errNoResult
	}
	return found, nil
}

func (j *joiner) resolveHost(ctx context.Context, host string) ([]netip.Addr, error) {
	if ip, err := netip.ParseAddr(host); err == nil {
		return []netip.Addr{ip}, nil
	}
	ips, err := j.cfg.Resolver.LookupNetIP(ctx, "ip", host)
	if err == nil && len(ips) == 0 {
		err = errNoResult
	}
	return ips, err
}

func atPort(ips []netip.Addr, port uint16) (found []netip.AddrPort) {
	for _, ip := range ips {
		found = append(found, netip.AddrPortFrom(ip.Unmap(), port))
	}
	return found
}

// lookupOne resolves the host name that this node advertises.
func (j *joiner) lookupOne(host string) (netip.Addr, error) {
	ctx, cancel := context.WithTimeout(context.Background(), lookupTimeout)
	defer cancel()
	ips, err := j.resolveHost(ctx, host)
	if err != nil {
		return netip.Addr{}, err
	}
	return bestIP(ips).Unmap(), nil
}

// detectIP returns the IP to advertise when none is configured or bound: the source address of the route to a seed, else that of the
// default route.
func (j *joiner) detectIP() netip.Addr {
	ctx, cancel := context.WithTimeout(context.Background(), seedTimeout)
	defer cancel()
	names := j.seedNames()
	j.resolveAll(ctx, names)
	guessed := len(names) > 0
	for _, seed := range j.knownSeeds() {
		if ip := sourceIP(seed); ip.IsValid() {
			return ip
		}
		guessed = guessed && !seed.Addr().IsLoopback() // a seed on this host needs no route
	}
	ip := sourceIP(defaultRouteAddr)
	if !ip.IsValid() {
		ips := interfaceIPs()
		ip, guessed = bestIP(ips), len(ips) > 2 // there was a choice, not counting the loopback
	}
	if guessed {
		j.log.Warn("no route to a seed, so the advertised address is a guess: if it is wrong, set --gossip-advertise",
			"address", ip.String())
	}
	return ip
}
