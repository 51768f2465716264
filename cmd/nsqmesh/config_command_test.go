package main

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/testing/certtest"
)

func TestConfigCheckWarnsOfExpiredCertificates(t *testing.T) {
	ca, users := certtest.New(t), tempFile(t, "secret "+strings.Repeat("s", 32))
	for _, days := range []int{1, -1} {
		ca.Until = time.Now().AddDate(0, 0, days)
		cert, key := ca.Issue("node")
		config := fmt.Sprintf("auth_clients = true\nauth_file = %q\ntls_key = %q\ncluster_tls_key = %[2]q\nadmin_tls_key = %[2]q\n", users, key)
		options := []string{"tls-cert", "tls-root-ca-file", "cluster-tls-cert", "cluster-tls-ca", "admin-tls-cert", "auth-client-ca-file"}
		for _, option := range options {
			config += fmt.Sprintf("%s = %q\n", strings.ReplaceAll(option, "-", "_"), cert)
		}
		status, out, errOut := nsqmesh("config", "check", tempFile(t, config))
		for _, option := range options {
			if warns := strings.Contains(out, "--"+option+" expired"); status != 0 || warns != (days < 0) {
				t.Errorf("with %d days left for %s: status %d, %s%s", days, option, status, out, errOut)
			}
		}
	}
}
