package cluster

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/nodehttp"
)

// skipFactor bounds the share of time that is spent waiting for a lookupd that hangs. One page needs many lookups, and
// each of them would wait for the timeout.
const skipFactor = 4

// outages records which lookupds of an nsqadmin do not answer.
type outages struct {
	mu      sync.Mutex
	errs    map[string]error // by address, of the latest request; nil if it was answered
	retryAt map[string]time.Time
}

func newOutages(addresses []string) *outages {
	o := &outages{errs: map[string]error{}, retryAt: map[string]time.Time{}}
	for _, address := range addresses {
		o.errs[address] = nil
	}
	return o
}

// skip returns the last error of a lookupd that failed recently, so that the caller need not wait for it again. It
// returns nil if the lookupd is due for a retry, or if all the others are failing too.
func (o *outages) skip(address string) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	anyAnswers := slices.Contains(slices.Collect(maps.Values(o.errs)), nil)
	if anyAnswers && time.Now().Before(o.retryAt[address]) {
		return o.errs[address]
	}
	return nil
}

// try calls send and records whether the lookupd answered. After a failure it skips the lookupd for a multiple of the
// time that was lost. Only an nsqadmin tracks outages; in commands o is nil.
func (o *outages) try(ctx context.Context, address string, send func() error) error {
	if o == nil {
		return send()
	}
	if err := o.skip(address); err != nil {
		return err
	}
	began := time.Now()
	err := send()
	o.mu.Lock()
	defer o.mu.Unlock()
	if answered := err == nil || nodehttp.Status(err) != 0; answered {
		o.errs[address] = nil
	} else if ctx.Err() == nil {
		o.errs[address], o.retryAt[address] = err, time.Now().Add(skipFactor*time.Since(began))
	}
	return err
}

func (o *outages) all() map[string]error {
	o.mu.Lock()
	defer o.mu.Unlock()
	return maps.Clone(o.errs)
}
