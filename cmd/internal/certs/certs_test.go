package certs

import (
	"context"
	"crypto/tls"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/certtest"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func filesIn(dir string) Files {
	return Files{filepath.Join(dir, "cert"), filepath.Join(dir, "key"), filepath.Join(dir, "ca")}
}

// issue returns a directory for filesIn.
func issue(t testing.TB, ca *certtest.Authority, name string) string {
	dir := t.TempDir()
	f := filesIn(dir)
	ca.Renew(f.Cert, f.Key, name)
	certtest.Copy(t, f.Authorities, ca.File)
	return dir
}

func open(t testing.TB, dir string) *Source {
	s, err := Open(filesIn(dir))
	must(t, err)
	return s
}

func (s *Source) name() string { return s.current.Load().pair.Leaf.Subject.CommonName }

// Kubernetes writes a new directory, and turns a link to it.
func TestASwappedDirectoryIsTakenOnceItHasSettled(t *testing.T) {
	link := filepath.Join(t.TempDir(), "..data")
	must(t, os.Symlink(issue(t, certtest.New(t), "old"), link))
	s := open(t, link)
	oldPool := s.PoolID()
	must(t, os.Symlink(issue(t, certtest.New(t), "new"), link+"_tmp"))
	must(t, os.Rename(link+"_tmp", link))
	for i, want := range []string{"old", "new", "new"} {
		changed, err := s.Poll()
		if err != nil || changed != (i == 1) || s.name() != want || (s.PoolID() == oldPool) != (want == "old") {
			t.Errorf("poll %d: changed %t, %v, with the certificate %s and the authorities %s", i, changed, err, s.name(), s.PoolID())
		}
	}
}

func TestUnfinishedFilesChangeNothing(t *testing.T) {
	ca := certtest.New(t)
	halfOfASecond := func(file string) {
		first, _ := os.ReadFile(file)
		must(t, os.WriteFile(file, append(first, first[:100]...), 0o600))
	}
	validFrom := func(f Files, from time.Duration) {
		other := certtest.New(t)
		other.From, other.Until = time.Now().Add(from), time.Now().Add(from+time.Minute)
		other.Renew(f.Cert, f.Key, "new")
	}
	_, otherKey := ca.Issue("other")
	for name, spoil := range map[string]func(Files){
		"no key yet":         func(f Files) { os.Remove(f.Key) },
		"another key":        func(f Files) { certtest.Copy(t, f.Key, otherKey) },
		"empty authorities":  func(f Files) { certtest.Copy(t, f.Authorities) },
		"half of a chain":    func(f Files) { halfOfASecond(f.Cert) },
		"half of a bundle":   func(f Files) { halfOfASecond(f.Authorities) },
		"expired":            func(f Files) { validFrom(f, -time.Hour) },
		"valid from tonight": func(f Files) { validFrom(f, time.Hour) },
	} {
		s := open(t, issue(t, ca, "old"))
		before := s.current.Load()
		spoil(s.Files)
		s.Poll()
		if _, err := s.Poll(); err == nil || s.Reload() == nil || s.current.Load() != before {
			t.Errorf("%s: the files were taken", name)
		}
	}
}

func TestAClientFollowsItsAuthoritiesAndChecksTheAddress(t *testing.T) {
	home := certtest.New(t)
	server := httptest.NewUnstartedServer(http.NotFoundHandler())
	server.TLS = &tls.Config{Certificates: []tls.Certificate{open(t, issue(t, home, "server")).current.Load().pair}}
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.StartTLS()
	defer server.Close()
	s := open(t, issue(t, certtest.New(t), "client"))
	transport := &http.Transport{TLSClientConfig: new(tls.Config), DisableKeepAlives: true}
	transport.DialContext = func(context.Context, string, string) (net.Conn, error) {
		return net.Dial("tcp", server.Listener.Addr().String())
	}
	s.Secure(transport)
	trusts := func(host string) bool {
		_, err := (&http.Client{Transport: transport}).Head("https://" + host)
		return err == nil
	}
	if trusts("127.0.0.1") {
		t.Error("a server of another authority is trusted")
	}
	certtest.Copy(t, s.Authorities, home.File)
	must(t, s.Reload())
	for host, want := range map[string]bool{"127.0.0.1": true, "server": true, "127.0.0.2": false, "other": false} {
		if trusts(host) != want {
			t.Errorf("trusts the server as %s: %t", host, !want)
		}
	}
}

func FuzzFiles(f *testing.F) {
	s := open(f, issue(f, certtest.New(f), "node"))
	f.Add(s.polled.cert, s.polled.authorities)
	f.Fuzz(func(t *testing.T, cert, authorities string) {
		s.adopt(contents{cert, s.polled.key, authorities})
		if own, authority := s.Expiring(); own == nil || authority == nil || s.Pool() == nil {
			t.Error("a part of the files is lost")
		}
	})
}
