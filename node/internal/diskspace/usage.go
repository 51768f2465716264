package diskspace

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/sleep"
	"github.com/nsqmesh/nsqmesh/node/internal/diskspace/overflow"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// Users describes the users of the disk, which are the node's topics.
type Users struct {
	// Measure returns the size of each topic. It may read the disk.
	Measure func() (Use, error)

	Rules func() policy.Rules

	// PolicyOf is like Rules().For, which would parse the settings for each topic.
	PolicyOf func(topic string) policy.Limits

	// NextOverflow returns what the smallest publish to a topic would write to disk queues now.
	NextOverflow func(topic string) overflow.Write

	// Refused is called when a topic's refusals for lack of space begin, and now and then while they
	// last. It may be nil.
	Refused func(topic string)
}

// Use holds the bytes of each topic.
type Use struct {
	// OnDisk and InMemory are keyed by the name of the topic. Both count towards max-bytes.
	OnDisk, InMemory map[string]int64

	// Waiting is the part of OnDisk that consumers have yet to finish, without replicas of other nodes.
	Waiting map[string]int64

	// Durable is set if some journal has a topic. Only then must disk queues leave the reserve.
	Durable bool
}

const (
	// shortestLife and longestLife bound the time for which a measurement is reused.
	shortestLife = 250 * time.Millisecond
	longestLife  = 5 * time.Second

	// lifeFactor sets that time within the bounds, as a multiple of how long the measurement took.
	lifeFactor = 20
)

// usageCache holds the latest measurement of the topics' sizes.
type usageCache struct {
	users atomic.Pointer[Users] // nil until Manager.Watch
	last  atomic.Pointer[measurement]

	// measuring is held during a measurement, so that concurrent callers share one.
	measuring sleep.Mutex

	// inquiry runs the measurements of latest.
	inquiry inquiry
}

// measurement is the use at one moment.
type measurement struct {
	Use

	// largest is the bytes on disk of the largest topic.
	largest int64

	// until is when the measurement becomes stale.
	until time.Time

	// renewing is set by the first caller that finds it stale. That one measures again, while others
	// go on with the old numbers.
	renewing atomic.Bool

	// unseen holds by pattern the bytes that were admitted while this was measured, and which it may lack.
	unseen map[string]int64

	// accounts maps each pattern with max-bytes that was asked for to its *account.
	accounts sync.Map
}

// recent returns the cached disk usage. When it is stale one caller measures again, and others wait only if it is very
// old.
func (c *usageCache) recent() *measurement {
	r := c.last.Load()
	if r == nil || r.needsRenewal() {
		return c.renew(r)
	}
	return r
}

// latest is like recent, but makes do with an old measurement while the disk is slow.
func (c *usageCache) latest() *measurement {
	r := c.last.Load()
	if r == nil {
		return c.renew(r)
	}
	if r.needsRenewal() {
		c.inquiry.await(usagePatience, func() { c.renew(r) })
	}
	return c.last.Load()
}

// needsRenewal reports whether the caller has to measure again.
func (r *measurement) needsRenewal() bool {
	overdue := time.Since(r.until)
	if overdue < 0 {
		return false
	}
	first := !r.renewing.Swap(true)
	return first || overdue > time.Second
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
	before := old.admitted()
	use, err := users.Measure()
	if err != nil && old != nil { // writers report a failing disk
		use = old.Use
	}
	r := &measurement{Use: use, until: time.Now().Add(min(max(lifeFactor*time.Since(begin), shortestLife), longestLife))}
	for _, bytes := range use.OnDisk {
		r.largest = max(r.largest, bytes)
	}
	r.unseen = old.admitted()
	for pattern, bytes := range before {
		r.unseen[pattern] -= bytes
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

func (c *usageCache) nextOverflow(topic string) (w overflow.Write) {
	if users := c.users.Load(); users != nil {
		w = users.NextOverflow(topic)
	}
	return w
}

// budgetOf returns the pattern of the max-bytes that applies to a measured topic.
func (c *usageCache) budgetOf(topic string) (pattern string) {
	return c.users.Load().PolicyOf(topic).Budget.Pattern
}
