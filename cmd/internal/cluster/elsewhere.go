package cluster

import "github.com/nsqmesh/nsqmesh/cmd/internal/cli"

// Elsewhere returns the settings for a server outside the mesh. They have no token, and only the TLS options of the command line:
// those of a context belong to its mesh.
func (a *APIFlags) Elsewhere(f *cli.Flags) *APIFlags {
	other := &APIFlags{ConnectTimeout: a.ConnectTimeout, RequestTimeout: a.RequestTimeout}
	if f.Given("http-client-tls-root-ca-file") {
		other.RootCA = a.RootCA
	}
	if f.Given("http-client-tls-cert") {
		other.Cert, other.Key = a.Cert, a.Key
	}
	other.SkipVerify = a.SkipVerify && f.Given("http-client-tls-insecure-skip-verify")
	return other
}
