package registry

import "github.com/nsqmesh/nsqmesh/node/files"

// policyFile has a second copy of the policies, in the format of the state file. A node that started without them would remove its
// retained messages and acknowledge publishes from memory. A node that never had a policy has no such file.
const policyFile = "nsqmesh.policies"

// copyPolicies writes the policy file if a policy has changed. Its failure fails no change: a full disk may still take a line of the log.
// The caller holds store.saving.
func (r *Registry) copyPolicies() {
	s, changed := r.takeChangedPolicies()
	if !changed {
		return
	}
	err := r.store.disk.Replace(r.store.path(policyFile), sealedLine(s))
	if err == nil {
		return
	}
	r.log.Warn("failed to save the registry", "file", policyFile, "err", err)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.store.policiesChanged = true // for the next save
}

// takeChangedPolicies returns all policies, if one has changed since the last call.
func (r *Registry) takeChangedPolicies() (s savedState, changed bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.store.policiesChanged {
		return s, false
	}
	r.store.policiesChanged = false
	s.Format = stateFormat
	for pattern := range r.policies {
		s.add(r.entryToSave(key(kindPolicy, pattern)))
	}
	return s, true
}

// readPolicies returns the entries of the policy file, or none unless it is intact.
func (st *stateFiles) readPolicies() []savedEntry {
	b, err := st.disk.ReadAround(st.path(policyFile))
	if err != nil {
		return nil
	}
	var s savedState
	if _, err := files.Unseal(b, &s); err != nil || s.Format > stateFormat {
		return nil
	}
	return s.Entries
}

// addLater adds the entries that are later than those of the same key. An earlier release does not keep the policy file up to date.
func (s *savedState) addLater(entries []savedEntry) {
	known := s.latest()
	for _, e := range entries {
		if known[e.Key].Stamp.Less(e.Stamp) {
			s.Entries = append(s.Entries, e)
		}
	}
}
