package commands

import (
	"cmp"
	"hash/maphash"
	"sync"
	"time"

	nodemessage "github.com/nsqmesh/nsqmesh/node/message"
)

// Under replace, the version of a job that is published last wins. A mirror gets versions through several connections,
// copies many at once, and retries some. So it copies those of one job in turn, and leaves out one that comes after
// a newer one, which has replaced it anyway. Other jobs do not wait.

const (
	// rememberedJobs is how many of the latest jobs are known at least, and half as many as at most.
	rememberedJobs = 100_000

	// jobLocks is far above mirrorHandlers, so that different jobs rarely share a lock.
	jobLocks = 4096

	// handlerLag is more than the time by which the handlers of one connection's messages can overtake each other.
	handlerLag = time.Second
)

// jobVersion describes a message that is a version of a job.
type jobVersion struct {
	id nodemessage.ID

	// came is when its handler began.
	came time.Time

	// orderedOn is the address of its connection if the source has replace too, and so sends no version after
	// a newer one. Otherwise it is empty.
	orderedOn string
}

// isOlderThan reports whether v was published before a version that has come earlier. Ids tell that, unless their node has
// restarted with its clock set back. So the order of arrival decides wherever that is certain.
func (v jobVersion) isOlderThan(known jobVersion) bool {
	cameInOrder := v.orderedOn != "" && v.orderedOn == known.orderedOn && v.came.Sub(known.came) > handlerLag
	return v.id < known.id && !cameInOrder
}

// jobVersions knows the newest version of each job that a mirror has begun to copy.
type jobVersions struct {
	seeds [2]maphash.Seed

	// copying has a lock that is held while a version of a job is copied. It is taken before mu.
	copying [jobLocks]sync.Mutex

	// mu guards the fields below.
	mu sync.Mutex

	// recent and earlier hold each job's newest version. When recent is full, it replaces earlier.
	recent, earlier map[jobOnNode]jobVersion
}

// jobOnNode names the versions of a job that one node has stored. Those of different nodes have no certain order.
type jobOnNode struct {
	digest [2]uint64
	node   int
}

func newJobVersions() *jobVersions {
	return &jobVersions{seeds: [2]maphash.Seed{maphash.MakeSeed(), maphash.MakeSeed()}, recent: map[jobOnNode]jobVersion{}}
}

// ifNewest calls send unless a newer version of a job has come before this one, and reports whether it has. No two
// calls of send for one job overlap.
func (v *jobVersions) ifNewest(job string, version jobVersion, send func()) bool {
	key := jobOnNode{[2]uint64{maphash.String(v.seeds[0], job), maphash.String(v.seeds[1], job)}, version.id.Node()}
	copying := &v.copying[key.digest[0]%jobLocks]
	copying.Lock()
	defer copying.Unlock()
	isNewest := v.record(key, version)
	if isNewest {
		send()
	}
	return isNewest
}

// record notes a version of a job, and reports whether no newer one is known.
func (v *jobVersions) record(key jobOnNode, version jobVersion) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	if version.isOlderThan(cmp.Or(v.recent[key], v.earlier[key])) {
		return false
	}
	if len(v.recent) >= rememberedJobs {
		v.recent, v.earlier = map[jobOnNode]jobVersion{}, v.recent
	}
	v.recent[key] = version
	return true
}
