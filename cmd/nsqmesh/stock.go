package main

import (
	"io"
	"path/filepath"
	"slices"
	"strings"
)

// A node must start wherever an nsqd did: under its name, with an old config file, and beside the other two daemons.

// obsoleteKeys maps the config keys that only earlier nsqds read to their successors.
var obsoleteKeys = map[string]string{"verbose": "log_level", "worker_id": "id", "max_message_size": "max_msg_size"}

// isNsqd reports whether a path names a program called nsqd.
func isNsqd(path string) bool { return strings.TrimSuffix(filepath.Base(path), ".exe") == "nsqd" }

// portsOfOtherDaemons returns, by option, the addresses whose defaults an nsqlookupd or nsqadmin on the same host also wants.
func (o *Options) portsOfOtherDaemons() map[string]*string {
	return map[string]*string{
		"lookup-tcp-address": &o.LookupTCPAddress, "lookup-http-address": &o.LookupHTTPAddress, "admin-http-address": &o.AdminHTTPAddress,
	}
}

// parseNsqd is parseServe for a program called nsqd. One that registers with nsqlookupds is part of a stock cluster, whose other daemons
// may start after it. So it leaves their ports alone unless it is told to open them.
func parseNsqd(args, environ []string, stderr io.Writer) (*Options, error) {
	o, err := parseServe(args, environ, stderr)
	if err != nil || len(o.LookupdTCPAddresses) == 0 {
		return o, err
	}
	for _, address := range o.portsOfOtherDaemons() {
		if slices.Contains(o.OptionalAddresses, *address) {
			*address = ""
		}
	}
	return o, nil
}
