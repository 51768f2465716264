package certs

import (
	"crypto/x509"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

const aDay = 24 * time.Hour

// newIssuer returns a source with a new authority, and that authority's certificate.
func newIssuer(t *testing.T) (*Source, []byte) {
	dir := t.TempDir()
	files := Files{Cert: filepath.Join(dir, "ca.pem"), Key: filepath.Join(dir, "ca.key"), Authorities: filepath.Join(dir, "ca.pem")}
	cert, key, err := NewAuthority()
	os.WriteFile(files.Cert, cert, 0o600)
	os.WriteFile(files.Key, key, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	s, err := OpenIssuer(files, func() []string { return []string{"mq1", "bücher", "192.0.2.1"} })
	if err != nil {
		t.Fatal(err)
	}
	return s, cert
}

// trustedBy reports whether a client with these authorities accepts the source's certificate now.
func trustedBy(s *Source, authorities []byte) bool {
	pair, _ := s.ForClient(nil)
	_, err := pair.Leaf.Verify(x509.VerifyOptions{Roots: poolOf(certificatesIn(string(authorities))), DNSName: "mq1"})
	return err == nil && pair.Leaf.VerifyHostname("192.0.2.1") == nil
}

func TestAnIssuedCertificateIsRenewedAtHalfItsLife(t *testing.T) {
	for _, filesAreGone := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			s, authority := newIssuer(t)
			if filesAreGone {
				os.Remove(s.Key)
			}
			var renewals []int
			for day := 1; day <= 140; day++ {
				time.Sleep(aDay)
				if changed, _ := s.Poll(); changed {
					renewals = append(renewals, day)
				}
				own, _ := s.Expiring()
				shown, _ := s.ForClient(nil)
				if !trustedBy(s, authority) || !s.SignsItsOwn() || !own.Equal(shown.Leaf) {
					t.Fatalf("on day %d the certificate is not trusted, or another one is monitored", day)
				}
			}
			if !slices.Equal(renewals, []int{45, 90, 135}) {
				t.Errorf("renewed on the days %v", renewals)
			}
		})
	}
}

func TestTheAuthorityIsMonitoredOnceItExpiresFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := newIssuer(t)
		_, authority := s.Expiring()
		time.Sleep(time.Until(authority.NotAfter) - 10*aDay)
		s.Poll()
		if own, _ := s.Expiring(); !own.Equal(authority) {
			t.Errorf("the certificate is said to last until %v", own.NotAfter)
		}
	})
}

func TestAnIssuerChangesItsAuthorityOnlyInTheRightOrder(t *testing.T) {
	s, old := newIssuer(t)
	next, key, _ := NewAuthority()
	os.WriteFile(s.Key, key, 0o600)
	if err := s.Reload(); err == nil || !strings.Contains(err.Error(), "not the key of any authority") || !trustedBy(s, old) {
		t.Fatalf("with a key that nobody trusts yet: %v", err)
	}
	for _, authorities := range [][]byte{slices.Concat(old, next), next} {
		os.WriteFile(s.Cert, authorities, 0o600)
		s.Poll()
		if changed, err := s.Poll(); !changed || err != nil || !trustedBy(s, next) || trustedBy(s, old) {
			t.Errorf("got %v, %v, and want a certificate of the new authority", changed, err)
		}
	}
}
