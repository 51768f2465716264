package raftstore

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/nsqmesh/nsqmesh/internal/files"
)

// Forming the group: candidates without a group announce how many voters they expect. Once that many agree, are alive and have not
// changed for a while, the one with the lowest server id asks the others for a promise. Each promises one set of servers only, if it
// sees the same set, and stores the promise on disk. With all promises the lowest forms the group, once; the others learn of it from
// raft. A group's first entry is its identity, written by its first leader.

// promiseLife is how long a promise binds if no group forms. The node that asked acts within promiseUse.
// The margin between the two prevents a second group. A longer life would delay the next attempt.
const (
	promiseLife = time.Minute
	promiseUse  = 10 * time.Second
)

// eligible returns the servers that would form a catalog group now: the Options.Expect lowest ids,
// sorted, among the live nodes that expect that number. It returns nil if there are too few, or if a
// live node already has a group.
func (s *Store) eligible(peers []peer) []string {
	var servers []string
	for _, p := range peers {
		switch {
		case !p.Alive:
		case p.State || p.Cluster != "":
			return nil // a group exists, and will add newcomers
		case p.Expect == s.o.Expect:
			servers = append(servers, p.Server)
		}
	}
	slices.Sort(servers)
	servers = slices.Compact(servers) // nodes with a copied directory announce the same server
	if len(servers) < s.o.Expect {
		return nil
	}
	return servers[:s.o.Expect]
}

// maybeFormGroup forms the catalog group once the candidates are stable, if this node has the lowest server id.
func (s *Store) maybeFormGroup(g *group, peers []peer) {
	servers := s.eligible(peers)
	if !slices.Equal(servers, s.eligibleServers) {
		s.eligibleServers, s.eligibleSince = servers, time.Now()
	}
	if servers == nil || time.Since(s.eligibleSince) < bootstrapDelay || servers[0] != g.o.Server {
		return
	}
	if err := s.formGroup(g, servers, peers); err != nil {
		s.log.Warn("failed to form the catalog group", "err", err)
	}
}

// formGroup asks each of servers to promise that it will form no other catalog group, and then
// bootstraps raft with them. If another server refuses, it returns nil without a group, and a later
// round tries again.
func (s *Store) formGroup(g *group, servers []string, peers []peer) error {
	begin := time.Now()
	if err := s.promise(servers); err != nil {
		return err
	}
	body, _ := json.Marshal(promise{Servers: servers}) // strings cannot fail
	for _, server := range servers {
		if server == g.o.Server {
			continue
		}
		p, _ := byServer(peers, server)
		ctx, cancel := context.WithTimeout(s.runCtx, 2*time.Second)
		_, err := s.ask(ctx, p.Node, askPromise, body)
		cancel()
		if err != nil {
			s.log.Debug("a candidate does not agree to the catalog group yet", "node", p.Name, "err", err)
			return nil
		}
	}
	// Give up if the promises are too old to rely on, or if this node has joined a group meanwhile.
	if time.Since(begin) > promiseUse || s.hasState() {
		return nil
	}
	ctx, cancel := context.WithTimeout(s.runCtx, promiseUse)
	defer cancel()
	if err := await(ctx, g.raft.BootstrapCluster(groupOf(servers...))); err != nil {
		return err
	}
	s.log.Info("catalog group formed", "servers", servers)
	s.Look()
	return nil
}

// promise records on disk that this node will form a catalog group with these servers only. It refuses while a promise
// to another set still binds, so that the node does not help to form two groups.
func (s *Store) promise(servers []string) error {
	s.promiseMu.Lock()
	defer s.promiseMu.Unlock()
	file := promiseFile(files.On(s.o.Disk), s.o.Dir)
	given, err := file.Load(s.log)
	switch {
	case err != nil:
		return err
	case slices.Equal(given.Value.Servers, servers): // it is on disk already
	case given.Value.Servers != nil && time.Since(s.promisedAt) < promiseLife:
		return fmt.Errorf("promised to be in another group, of %v", given.Value.Servers)
	default:
		if err := file.Save(promise{Format: diskFormat, Servers: servers}); err != nil {
			return err
		}
	}
	s.promisedAt = time.Now()
	return nil
}

// answerPromise promises another node to form the catalog group with the servers that it proposes and no others, if
// this node would choose the same ones.
func (s *Store) answerPromise(body []byte) error {
	var p promise
	if err := json.Unmarshal(body, &p); err != nil {
		return err
	}
	switch seen := s.eligible(s.peers()); {
	case s.hasState():
		return errors.New("this node belongs to a catalog group")
	case !slices.Equal(seen, p.Servers):
		return fmt.Errorf("this node would be in a group of %v", seen)
	}
	return s.promise(p.Servers)
}

// ensureIdentity commits a random cluster id as the first entry of a new catalog group, so that nodes can tell groups
// apart. It first applies the whole log, in case an earlier leader has committed an id.
func (s *Store) ensureIdentity(g *group) {
	if s.replica.isConfirmed() {
		return
	}
	ctx, cancel := context.WithTimeout(s.runCtx, 2*s.o.Timeout)
	defer cancel()
	if err := await(ctx, g.raft.Barrier(s.o.Timeout)); err != nil || s.replica.isConfirmed() {
		return
	}
	id := identity{Cluster: newID(), Generation: 1}
	if _, _, err := g.commit(ctx, encodeIdentity(id)); err != nil {
		s.log.Warn("failed to name the catalog group", "err", err)
		return
	}
	s.log.Info("catalog group named", "cluster", s.replica.position().Cluster)
}
