package diskspace

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/nsqmesh/nsqmesh/node/policy"
	"github.com/nsqmesh/nsqmesh/node/sleep"
)

// Users are the topics of a node.
type Users struct {
	Measure  func() (Use, error) // may read the disk
	Rules    func() policy.Rules
	PolicyOf func(topic string) policy.Limits // is like Rules().For, which would parse the settings for each topic
	Refused  func(topic string)               // is called when its refusals for lack of room begin, and now and then while they last; may be nil
}

// Use holds the bytes of each topic.
type Use struct {
	OnDisk, InMemory map[string]int64
	Durable          bool // some journal has a topic
}

const (
	shortestLife = 250 * time.Millisecond // of a measurement
	longestLife  = 5 * time.Second
	lifeFactor   = 20 // times as long as it took
)

// usageCache has the latest measurement of the users.
type usageCache struct {
	users     atomic.Pointer[Users]
	last      atomic.Pointer[measurement]
	measuring sleep.Mutex
}

// measurement is the use at one moment.
type measurement struct {
	Use
	largest  int64 // on disk
	until    time.Time
	renewing atomic.Bool
	accounts sync.Map // an *account for each pattern that was asked for
}

// recent returns the cached disk usage. When it is stale one caller measures again, and others wait only if it is very
// old.
func (c *usageCache) recent() *measurement {
	r := c.last.Load()
	if r == nil {
		return c.renew(r)
	}
	overdue := time.Since(r.until)
	if overdue < 0 {
		return r
	}
	first := !r.renewing.Swap(true)
	if first || overdue > time.Second {
		return c.renew(r)
	}
	return r
}

// renew measures the disk usage, unless another caller has replaced old meanwhile.
func (c *usageCache) renew(old *measurement) *measurement {
	c.measuring.Lock()
	defer c.measuring.Unlock()
	if r := c.last.Load(); r != old {
		return r
	}
	users, begin := c.users.Load(), time.Now()
	if users == nil {
		return &measurement{}
	}
	use, err := users.Measure()
	if err != nil && old != nil { // writers report a failing disk
		use = old.Use
	}
	r := &measurement{Use: use, until: time.Now().Add(min(max(lifeFactor*time.Since(begin), shortestLife), longestLife))}
	for _, bytes := range use.OnDisk {
		r.largest = max(r.largest, bytes)
	}
	c.last.Store(r)
	return r
}

func (c *usageCache) rules() policy.Rules {
	if users := c.users.Load(); users != nil {
		return users.Rules()
	}
	return nil
}

// budgetOf returns the pattern of the max-bytes that applies to a measured topic.
func (c *usageCache) budgetOf(topic string) (pattern string) {
	return c.users.Load().PolicyOf(topic).Budget.Pattern
}
