package tools

import (
	"hash/maphash"
	"sync"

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
)

// jobVersions knows the newest version of each job that a mirror has begun to copy.
type jobVersions struct {
	seeds [2]maphash.Seed

	// copying has a lock that is held while a version of a job is copied. It is taken before mu.
	copying [jobLocks]sync.Mutex

	// mu guards the fields below.
	mu sync.Mutex

	// recent and earlier hold the id of each job's newest message. When recent is full, it replaces earlier.
	recent, earlier map[jobOnNode]nodemessage.ID
}

// jobOnNode names the versions of a job that one node has stored. Those of different nodes have no certain order.
type jobOnNode struct {
	digest [2]uint64
	node   int
}

func newJobVersions() *jobVersions {
	return &jobVersions{seeds: [2]maphash.Seed{maphash.MakeSeed(), maphash.MakeSeed()}, recent: map[jobOnNode]nodemessage.ID{}}
}

// ifNewest calls send unless a newer version of a job has come before the message id, and reports whether it has. No two
// calls of send for one job overlap.
func (v *jobVersions) ifNewest(job string, id nodemessage.ID, send func()) bool {
	key := jobOnNode{[2]uint64{maphash.String(v.seeds[0], job), maphash.String(v.seeds[1], job)}, id.Node()}
	copying := &v.copying[key.digest[0]%jobLocks]
	copying.Lock()
	defer copying.Unlock()
	isNewest := v.record(key, id)
	if isNewest {
		send()
	}
	return isNewest
}

// record notes a version of a job, and reports whether no newer one is known.
func (v *jobVersions) record(key jobOnNode, id nodemessage.ID) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	if id < max(v.recent[key], v.earlier[key]) {
		return false
	}
	if len(v.recent) >= rememberedJobs {
		v.recent, v.earlier = map[jobOnNode]nodemessage.ID{}, v.recent
	}
	v.recent[key] = id
	return true
}
