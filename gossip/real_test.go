package gossip

import (
	"bufio"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"log/slog"
	"math/big"
	mrand "math/rand/v2"
	"net"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/testkit"
)

// testCA issues the certificates of one cluster.
type testCA struct {
	t    *testing.T
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
}

func newTestCA(t *testing.T) *testCA {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "cluster"}, IsCA: true, BasicConstraintsValid: true,
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour), KeyUsage: x509.KeyUsageCertSign,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
	if err != nil {
		t.Fatal(err)
	}
	cert, _ := x509.ParseCertificate(der)
	return &testCA{t: t, cert: cert, key: key}
}

func (a *testCA) config(name string) *tls.Config {
	a.t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		a.t.Fatal(err)
	}
	template := &x509.Certificate{
		SerialNumber: big.NewInt(2), Subject: pkix.Name{CommonName: name}, DNSNames: []string{name},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour),
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	der, err := x509.CreateCertificate(rand.Reader, template, a.cert, &key.PublicKey, a.key)
	if err != nil {
		a.t.Fatal(err)
	}
	pool := x509.NewCertPool()
	pool.AddCert(a.cert)
	return &tls.Config{
		Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}},
		ClientAuth:   tls.RequireAnyClientCert, InsecureSkipVerify: true, // of the name only
		VerifyConnection: func(s tls.ConnectionState) error {
			_, err := s.PeerCertificates[0].Verify(x509.VerifyOptions{Roots: pool, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}})
			return err
		},
	}
}

func linked(n *realNode, links int) func() bool {
	return func() bool { return n.Stats().Links == links }
}

func TestRealLinksUnderTLS(t *testing.T) {
	ours := newTestCA(t)
	with := func(c *tls.Config) func(*Config) {
		return func(cfg *Config) { cfg.TLS, cfg.Keys = c, [][]byte{key(1)} }
	}
	a := startReal(t, "a", nil, with(ours.config("a")))
	b := startReal(t, "b", []string{a.Addr()}, with(ours.config("b")))
	testkit.Wait(t, "link", linked(a, 1))
	b.Broadcast(b.state.bump("id-b"))
	testkit.Wait(t, "change", func() bool { return a.state.count("id-b") == 1 })
	checkALPN(t, a, b)
	member, _ := a.table.member(b.cfg.ID)
	if _, _, err := a.askToVouch(member); err != nil {
		t.Errorf("a stream of this package: %v", err)
	}

	for name, config := range map[string]*tls.Config{"foreign": newTestCA(t).config("c"), "plain": nil} {
		stranger := startReal(t, name, []string{a.Addr()}, with(config))
		testkit.Wait(t, "membership without a link", func() bool { return a.Alive("id-" + name) })
		time.Sleep(500 * time.Millisecond)
		if s := stranger.Stats(); s.Links != 0 {
			t.Errorf("the %s node has %d links", name, s.Links)
		}
		stranger.stop()
	}
	if got := a.Stats().Links; got != 1 {
		t.Errorf("a has %d links, want 1", got)
	}
}

// checkALPN checks that links and streams have different ALPN names, and that a wrong name is refused.
func checkALPN(t *testing.T, a, b *realNode) {
	t.Helper()
	l := a.StreamListener("ledger")
	defer l.Close()
	stream, err := b.DialStream(t.Context(), "id-a", "ledger")
	if err != nil {
		t.Fatal(err)
	}
	defer stream.Close()
	if got := stream.(*Stream).Conn.(*session).Conn.(*tls.Conn).ConnectionState().NegotiatedProtocol; got != "nsqmesh-ledger/1" {
		t.Errorf("got ALPN name %q, want nsqmesh-ledger/1", got)
	}
	if _, err := b.DialStream(t.Context(), "id-a", "nothing"); err == nil {
		t.Error("a stream without a listener was accepted")
	}
	raw, err := net.Dial("tcp", a.LinkAddr())
	if err != nil {
		t.Fatal(err)
	}
	defer raw.Close()
	conn, err := b.wrapTLS(t.Context(), raw, asDialler, purposeLink)
	if err != nil {
		t.Fatal(err)
	}
	if _, _, err := b.newHandshake(b.membership.Load(), "", "ledger").run(conn, true, handshakeTimeout); err != nil {
		t.Fatal(err)
	}
	_ = conn.SetReadDeadline(time.Now().Add(5 * time.Second))
	if _, err := conn.Read(make([]byte, 1)); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("stream with the ALPN name of links: got %v, want it closed", err)
	}
}

func TestRealNodesSurviveGarbage(t *testing.T) {
	a := startReal(t, "a", nil, nil)
	b := startReal(t, "b", []string{a.Addr()}, nil)
	testkit.Wait(t, "link", linked(a, 1))
	rng := mrand.New(mrand.NewPCG(1, 1))
	for i := range 300 {
		junk := make([]byte, rng.IntN(600))
		for j := range junk {
			junk[j] = byte(rng.Uint32())
		}
		for _, prefix := range [][]byte{nil, garbageLabel(byte(i % 16)), plainFrame(frameType(i%16), nil)[:5]} {
			data := append(slices.Clone(prefix), junk...)
			sendBytes(t, "udp", a.Addr(), data)
			sendBytes(t, "tcp", a.Addr(), data)
			sendBytes(t, "tcp", a.LinkAddr(), data)
		}
	}
	b.Broadcast(b.state.bump("id-b"))
	testkit.Wait(t, "change", func() bool { return a.state.count("id-b") == 1 })
	if !a.Alive("id-b") || !b.Alive("id-a") {
		t.Error("a member counts as dead after the garbage")
	}
}

// garbageLabel returns the beginning of a packet or stream of our cluster.
func garbageLabel(kind byte) []byte {
	return append(append([]byte{mlLabel, byte(len(defaultCluster))}, defaultCluster...), kind)
}

func sendBytes(t *testing.T, network, address string, data []byte) {
	t.Helper()
	conn, err := net.Dial(network, address)
	if err != nil {
		t.Fatal(err)
	}
	_, _ = conn.Write(data)
	_ = conn.Close()
}

// TestMain lets the test binary be a node, so that a process can be killed.
func TestMain(m *testing.M) {
	if seed := os.Getenv("GOSSIP_TEST_SEED"); seed != "" {
		runNode(seed)
		return
	}
	os.Exit(m.Run())
}

func runNode(seed string) {
	n := New(Config{ID: "id-victim", Name: "victim", Bind: "127.0.0.1:0", LinkBind: "127.0.0.1:0", Seeds: []string{seed}, State: newCounterState(),
		Log: slog.New(slog.DiscardHandler)})
	if err := n.Listen(); err != nil {
		panic(err)
	}
	go func() { _ = n.Run(context.Background()) }()
	for n.Stats().Links < 2 {
		time.Sleep(5 * time.Millisecond)
	}
	fmt.Println("linked")
	select {}
}

// startVictim starts a node in a process of its own, linked to both.
func startVictim(t *testing.T, a, b *realNode) *exec.Cmd {
	t.Helper()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), self)
	cmd.Env = append(os.Environ(), "GOSSIP_TEST_SEED="+a.Addr())
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	if line, _ := bufio.NewReader(out).ReadString('\n'); !strings.HasPrefix(line, "linked") {
		t.Fatalf("the node printed %q, want linked", line)
	}
	testkit.Wait(t, "links to the node", func() bool {
		byA, _ := a.table.member("id-victim")
		byB, _ := b.table.member("id-victim")
		return byA.Linked && byB.Linked
	})
	return cmd
}

func TestRealKilledOrStoppedProcessIsDetected(t *testing.T) {
	skipShort(t)
	lan := func(c *Config) { c.Profile = "lan" }
	a := startReal(t, "a", nil, lan)
	b := startReal(t, "b", []string{a.Addr()}, lan)
	testkit.Wait(t, "link", linked(a, 1))
	missed := func() bool { return !a.Alive("id-victim") && !b.Alive("id-victim") }

	var all []time.Duration
	for range 5 {
		cmd := startVictim(t, a, b)
		_ = cmd.Process.Kill()
		all = append(all, testkit.Wait(t, "death noticed", missed))
		_ = cmd.Wait()
	}
	t.Logf("killed, noticed after %v", all)

	cmd := startVictim(t, a, b)
	_ = cmd.Process.Signal(syscall.SIGSTOP)
	took := testkit.Wait(t, "silence noticed", missed)
	t.Logf("stopped, noticed after %v", took)
	_ = cmd.Process.Signal(syscall.SIGCONT)
	t.Logf("continued, alive after %v", testkit.Wait(t, "life noticed", func() bool {
		return a.Alive("id-victim") && b.Alive("id-victim")
	}))
	_ = cmd.Process.Kill()
	_ = cmd.Wait()
}
