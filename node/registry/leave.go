package registry

import (
	"cmp"

	"github.com/nsqmesh/nsqmesh/internal/files"
)

// ForgetMesh clears the registry of a stopped node for another mesh. Logical timestamps of two meshes cannot be
// compared, so a delete from one could hit a topic of the other. Policies stay, because stored messages rely on them,
// but get the oldest timestamp, so that those of the new mesh win.
func ForgetMesh(disk files.System, dataPath string) error {
	st := stateFiles{disk: files.On(disk), dir: dataPath, closed: true} // closed keeps replace from starting a log
	saved, err := identityIn(&st).Load(nil)
	if !saved.Found {
		return cmp.Or(err, saved.Damage) // nil for the directory of a stock nsqd
	}
	identity := saved.Value
	old, err := st.read()
	if err != nil {
		return err
	}
	s := savedState{Format: stateFormat, Owner: identity.ID, Counter: old.Counter}
	s.forgetStamps()
	for k, e := range old.latest() {
		if subject, ok := parseKey(k); ok && subject.kind == kindPolicy && e.Policy != "" {
			e.Stamp = Stamp{Node: identity.ID}
			s.add(e)
		}
	}
	if err := st.disk.RemoveAll(st.path(policyFile)); err != nil { // the next start writes it with the new stamps
		return err
	}
	return st.replace(s)
}
