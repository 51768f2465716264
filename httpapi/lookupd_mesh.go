package httpapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/nsqmesh/nsqmesh/admin"
	"github.com/nsqmesh/nsqmesh/httpapi/api"
	"github.com/nsqmesh/nsqmesh/node"
	"github.com/nsqmesh/nsqmesh/node/queue"
	"github.com/nsqmesh/nsqmesh/node/registry"
)

// hashTimeout bounds how long a silent member delays /mesh.
const hashTimeout = time.Second

// Mesh provides this node's view of the members of its mesh, itself included.
type Mesh interface {
	// Members returns the members as gossip sees them. isolated means that this node reaches no other member; silent members then
	// still count as alive.
	Members() (all []api.Member, isolated bool)
	// Registry returns what the members publish about themselves.
	Registry() (hash uint64, documents []registry.DocumentStatus)
	// RegistryHash fetches the hash of a member's registry, which is equal on members that are in sync.
	RegistryHash(ctx context.Context, id string) (uint64, error)
	// Forget removes a member that is permanently gone. It returns ErrNodeAlive if the member is alive.
	Forget(id string) error
}

// mesh serves /mesh: the members, with what each announces about itself. Unless compare=false, it also says whether
// their registries agree, and where their security settings are weak.
func (a *lookupdAPI) mesh(req *http.Request, q *params) (any, error) {
	answer := api.Mesh{Agree: true, Members: []api.Member{}, Raft: a.raftStatus()}
	if host, port := a.External.match(req); host != "" {
		answer.ExternalAddress = net.JoinHostPort(host, strconv.Itoa(port))
	}
	compare := q.onOff("compare", true)
	if compare && a.Weaknesses != nil && a.routes.hiddenTopics(req) == nil { // they would show an outsider where to get in
		answer.Weaknesses = a.Weaknesses()
	}
	if a.Mesh == nil {
		return answer, nil
	}
	hash, documents := a.Mesh.Registry()
	members, isolated := a.Mesh.Members()
	answer.Hash, answer.Isolated = hex64(hash), isolated
	answer.Members = mergeMembers(members, documents)
	if compare {
		a.compareRegistries(req.Context(), answer.Members, hash, isolated)
	}
	for _, m := range answer.Members {
		if m.Self {
			answer.Self = m.ID
		}
		if m.Agrees != nil {
			answer.Agree = answer.Agree && *m.Agrees
		} else if m.Present() && !m.Sidecar { // a sidecar that does not answer may just be stopping
			answer.Agree = false
		}
	}
	return answer, nil
}

// MeshMembers returns the members as /mesh?compare=false lists them.
func MeshMembers(m Mesh) []api.Member {
	_, documents := m.Registry()
	members, _ := m.Members()
	return mergeMembers(members, documents)
}

// compareRegistries fetches the registry hashes of all present members concurrently. An isolated node skips that, since it would get no
// answer.
func (a *lookupdAPI) compareRegistries(ctx context.Context, members []api.Member, own uint64, isolated bool) {
	var asked []*api.Member
	for i := range members {
		if m := &members[i]; m.Self || (!isolated && m.Present()) {
			asked = append(asked, m)
		}
	}
	hashes, errs := node.AskEach(ctx, hashTimeout, asked, func(ctx context.Context, m *api.Member) (uint64, error) {
		if m.Self {
			return own, nil
		}
		return a.Mesh.RegistryHash(ctx, m.ID)
	})
	for i, m := range asked {
		if errs[i] != nil {
			m.Error = errs[i].Error()
		} else {
			m.RegistryHash, m.Agrees = hex64(hashes[i]), new(hashes[i] == own)
		}
	}
}

func hex64(n uint64) string { return fmt.Sprintf("%016x", n) }

// mergeMembers merges the member data of gossip and the registry. A node that gossip has not met since the start has the status
// unknown, unless it is known to have left.
func mergeMembers(members []api.Member, documents []registry.DocumentStatus) []api.Member {
	list := append([]api.Member{}, members...)
	index := make(map[string]int, len(members))
	for i, m := range members {
		index[m.ID] = i
	}
	for _, d := range documents {
		i, known := index[d.Owner]
		if !known && d.Empty { // it is being forgotten
			continue
		}
		if !known {
			i = len(list)
			list = append(list, api.Member{ID: d.Owner, Status: "unknown"})
		}
		addDocument(&list[i], d)
	}
	return list
}

// addDocument adds what a member publishes about itself.
func addDocument(m *api.Member, d registry.DocumentStatus) {
	n := d.Node
	m.Name = cmp.Or(m.Name, n.Name)
	m.Hostname, m.BroadcastAddress, m.Version = n.Hostname, n.BroadcastAddress, n.Version
	m.TCPPort, m.HTTPPort, m.LookupTCPPort, m.LookupHTTPPort = n.TCPPort, n.HTTPPort, n.LookupTCPPort, n.LookupHTTPPort
	m.Zone, m.Region, m.Sidecar = n.Zone, n.Region, n.Sidecar
	isOver := d.Empty || (n.Stopping && !m.Present()) // the node has left and holds nothing, or its stop has ended
	m.Draining, m.Stopping = n.Draining && !isOver, n.Stopping && !isOver
	if n.NodeIDOrigin != registry.NoNodeID {
		m.NodeID = new(n.NodeID)
	}
	m.Generation, m.RegistryVersion, m.RegistryEntries = d.Generation, d.Version, d.Entries
}

// ErrNodeAlive is returned for an attempt to forget a live member.
var ErrNodeAlive error = &apiError{http.StatusConflict, "NODE_ALIVE: the node is alive; stop it or drain it first"}

var errNodeNotFound = &apiError{http.StatusNotFound, "NODE_NOT_FOUND"}

// forget removes a member that is permanently gone, given by its name, id or gossip address. If several share a name, it picks one
// that is not alive.
func (a *lookupdAPI) forget(req *http.Request, q *params, act admin.Action) (any, error) {
	node := act.Nodes[0]
	if node == "" {
		q.fail(missingArg("node"))
	}
	if q.err != nil {
		return nil, q.err
	}
	if !a.awaitSync(req) { // until then no member counts as alive
		return nil, queue.ErrExiting
	}
	members, _ := a.Mesh.Members()
	_, documents := a.Mesh.Registry()
	var err error = errNodeNotFound
	for _, m := range mergeMembers(members, documents) {
		if !slices.Contains([]string{m.ID, m.Name, m.Address}, node) {
			continue
		}
		if err = a.Mesh.Forget(m.ID); !errors.Is(err, ErrNodeAlive) {
			return nil, err
		}
	}
	return nil, err
}

// Raft is this node's part in the catalog group of its mesh.
type Raft interface {
	Status() api.Raft

	// Transfer hands the leadership to another voter.
	Transfer(ctx context.Context, to string) error

	Remove(ctx context.Context, server string) error
	Snapshot() error

	// Release turns the catalog off, so that changes spread by gossip, or on again if off is false.
	Release(ctx context.Context, off bool) error

	// ReadBarrier returns when this node has applied everything that was committed before the call.
	ReadBarrier(ctx context.Context) error
}

func (a *lookupdAPI) addRaft(r *router) {
	setOff := func(off bool) executor {
		return onRaft(func(ctx context.Context, _ string) error { return a.Raft.Release(ctx, off) })
	}
	r.api(opGetRaft, viewsAll, func(*http.Request, *params) (any, error) { return a.Raft.Status(), nil })
	r.change(opTransferRaft, admin.RaftTransfer, onRaft(a.Raft.Transfer))
	r.change(opRemoveFromRaft, admin.RaftRemove, onRaft(a.Raft.Remove))
	r.api(opSnapshotRaft, managesAll, func(*http.Request, *params) (any, error) { return nil, raftError(a.Raft.Snapshot()) })
	r.change(opTurnRaftOn, admin.RaftOn, setOff(false))
	r.change(opTurnRaftOff, admin.RaftOff, setOff(true))
}

// onRaft returns the handler for an operation on the catalog group. Only a removal must name a server.
func onRaft(do func(ctx context.Context, server string) error) executor {
	return func(req *http.Request, q *params, act admin.Action) (any, error) {
		if act.Kind == admin.RaftRemove {
			q.required("server")
		}
		if q.err != nil {
			return nil, q.err
		}
		return nil, raftError(do(req.Context(), act.Name))
	}
}

// raftError shows the text of unexpected errors, because these requests come from operators.
func raftError(err error) error {
	if err != nil && toAPIError(err) == nil {
		return &apiError{http.StatusConflict, "RAFT_REFUSED: " + err.Error()}
	}
	return err
}

// raftStatus returns nil if the mesh has no catalog group and this node may not join one.
func (a *lookupdAPI) raftStatus() *api.Raft {
	if a.Raft == nil {
		return nil
	}
	st := a.Raft.Status()
	if !st.Candidate && st.ClusterID == "" {
		return nil
	}
	return &st
}
