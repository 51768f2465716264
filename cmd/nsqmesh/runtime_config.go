package main

import (
	"encoding/json"
	"log/slog"
	"slices"
	"sync"

	"github.com/nsqmesh/nsqmesh/httpapi"
)

// Keys of the options that may change while the node runs.
const (
	keyLogLevel = "log_level"
	keyLookupds = "nsqlookupd_tcp_addresses"
)

// runtimeConfig is an httpapi.Config: the settings as /config shows and changes them. Its callbacks run under its lock, one at a time and
// in the order of the changes, so they must be quick and must not call back.
type runtimeConfig struct {
	level       *slog.LevelVar // of the log
	setLookupds func([]string)

	options map[string]option
	mu      sync.Mutex
	opts    Options
}

// newConfig returns a runtimeConfig with a copy of opts. They should be the effective options, with the bound ports and the expanded
// statsd prefix.
func newConfig(opts *Options, level *slog.LevelVar, setLookupds func([]string)) *runtimeConfig {
	c := &runtimeConfig{opts: *opts, level: level, setLookupds: setLookupds}
	c.options = c.opts.byKey()
	return c
}

// Get returns the value of the option with that config key, ready for JSON encoding.
func (c *runtimeConfig) Get(key string) (any, bool) {
	o, ok := c.options[key]
	if !ok {
		return nil, false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return o.value().Get(), true
}

// Set changes an option until the next start and returns it as Get does.
func (c *runtimeConfig) Set(key string, body []byte) (any, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch key {
	case keyLogLevel:
		if c.opts.LogLevel.Set(string(body)) != nil {
			return nil, httpapi.ErrInvalidValue
		}
		c.level.Set(c.opts.LogLevel.slogLevel())
	case keyLookupds:
		var addresses []string // a JSON array; null means an empty list
		if json.Unmarshal(body, &addresses) != nil {
			return nil, httpapi.ErrInvalidValue
		}
		c.opts.LookupdTCPAddresses = addresses
		c.setLookupds(slices.Clone(addresses))
	default:
		return nil, httpapi.ErrFixedOption
	}
	return c.options[key].value().Get(), nil
}
