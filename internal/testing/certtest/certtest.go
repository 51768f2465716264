// Package certtest makes certificates for tests.
package certtest

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// Authority signs certificates.
type Authority struct {
	File        string    // has its own certificate
	From, Until time.Time // the life of those that it issues next

	t    testing.TB
	dir  string
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
}

// New returns an authority that lasts for a year.
func New(t testing.TB) *Authority {
	now := time.Now().Truncate(time.Second)
	a := &Authority{t: t, dir: t.TempDir(), From: now.AddDate(0, -1, 0), Until: now.AddDate(1, 0, 0)}
	a.key = a.newKey()
	template := &x509.Certificate{Subject: pkix.Name{CommonName: "test authority"}, NotBefore: a.From, NotAfter: a.Until,
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign}
	der, err := x509.CreateCertificate(rand.Reader, template, template, &a.key.PublicKey, a.key)
	must(t, err)
	a.cert, err = x509.ParseCertificate(der)
	must(t, err)
	a.File = a.write("ca", "CERTIFICATE", der)
	return a
}

// Issue returns the files of a new certificate for a name and 127.0.0.1, and of its key.
func (a *Authority) Issue(name string) (cert, key string) {
	private := a.newKey()
	template := &x509.Certificate{Subject: pkix.Name{CommonName: name}, NotBefore: a.From, NotAfter: a.Until,
		DNSNames: []string{name}, IPAddresses: []net.IP{{127, 0, 0, 1}}}
	der, err := x509.CreateCertificate(rand.Reader, template, a.cert, &private.PublicKey, a.key)
	must(a.t, err)
	keyDER, err := x509.MarshalECPrivateKey(private)
	must(a.t, err)
	return a.write(name+".cert", "CERTIFICATE", der), a.write(name+".key", "EC PRIVATE KEY", keyDER)
}

// Renew overwrites the files cert and key with a new certificate.
func (a *Authority) Renew(cert, key, name string) {
	newCert, newKey := a.Issue(name)
	Copy(a.t, cert, newCert)
	Copy(a.t, key, newKey)
}

// Pool returns a pool of authorities.
func Pool(all ...*Authority) *x509.CertPool {
	pool := x509.NewCertPool()
	for _, a := range all {
		pool.AddCert(a.cert)
	}
	return pool
}

// Copy overwrites a file with the contents of others.
func Copy(t testing.TB, to string, from ...string) {
	var all []byte
	for _, file := range from {
		text, err := os.ReadFile(file)
		must(t, err)
		all = append(all, text...)
	}
	must(t, os.WriteFile(to, all, 0o600))
}

func (a *Authority) newKey() *ecdsa.PrivateKey {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	must(a.t, err)
	return key
}

func (a *Authority) write(name, kind string, der []byte) string {
	path := filepath.Join(a.dir, name)
	must(a.t, os.WriteFile(path, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600))
	return path
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
