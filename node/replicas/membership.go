package replicas

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/nsqmesh/nsqmesh/internal/files"
	"github.com/nsqmesh/nsqmesh/node/journal"
)

// membership holds the stored facts about this node's member of a group.
type membership struct {
	Format int `json:"format"`

	// ID is the id of the journal, and the name of its directory.
	ID string `json:"id"`

	// Owner is the raft server that created the group, and is its preferred leader.
	Owner string `json:"owner"`

	// Replicas is the number of voters that the group should have.
	Replicas int `json:"replicas"`

	// Server is this node's name in the raft group, as NODE/RANDOM.
	Server string `json:"server"`

	// Since is when this replica was created, in Unix seconds.
	Since int64 `json:"since"`

	// Joined is set once the member has had a log. If it finds none later, it is damaged, and must not
	// start empty.
	Joined bool `json:"joined,omitempty"`

	// Damaged is set if the replica must not be opened. It waits to be repaired, or removed from the group.
	Damaged bool `json:"damaged,omitempty"`

	// SetBack is set with Damaged if the replica was restored from a backup, which no repair can mend.
	SetBack bool `json:"set_back,omitempty"`

	// Disputed is the index of a committed entry that contradicts the replica's state, if that is why
	// it is Damaged. Otherwise it is 0.
	Disputed uint64 `json:"disputed,omitempty"`

	// Ended is when the journal was dropped on all members, in Unix seconds, or 0. The file then stays
	// for rememberEnded, to tell members that were away.
	Ended int64 `json:"ended,omitempty"`

	// Marks holds this replica's latest marks, the oldest first (marks.go). Like Remembered it is
	// replaced and never modified, because copies of the membership share it.
	Marks []mark `json:"marks,omitempty"`

	// Remembered holds the latest known mark of each other member, by its raft server.
	Remembered map[string]mark `json:"remembered,omitempty"`

	// Overruled lists the entries that a majority rejected under release 0.4. This release adds none;
	// see checkOverruled.
	Overruled []journal.Dispute `json:"overruled,omitempty"`
}

const membershipFormat = 1

func (s membership) isOwner() bool { return s.Owner == s.Server }

// isRecovered reports whether Recover rebuilt the journal from one replica. Otherwise its id equals its owner's.
func (s membership) isRecovered() bool { return s.ID != ServerName(s.Owner) }

// replicaDir is the directory of this node's replica of a journal. It holds the membership, and the member's files in a directory.
type replicaDir struct {
	disk files.Volume
	dir  string
}

func listReplicaDirs(disk files.System, dataPath string) (all []replicaDir, err error) {
	found, err := files.On(disk).List(filepath.Join(dataPath, replicasDir))
	for _, e := range found {
		if e.IsDir && validID(e.Name) {
			all = append(all, replicaDirOf(disk, dataPath, e.Name))
		}
	}
	return all, err
}

func replicaDirOf(disk files.System, dataPath, id string) replicaDir {
	return replicaDir{files.On(disk), filepath.Join(dataPath, replicasDir, id)}
}

func (c replicaDir) memberDir(s membership) string { return filepath.Join(c.dir, ServerName(s.Server)) }

// members returns the names of the members that have files. There is at most one, unless a removal has failed.
func (c replicaDir) members() (names []string, err error) {
	all, err := c.disk.List(c.dir)
	for _, e := range all {
		if e.IsDir && validID(e.Name) {
			names = append(names, e.Name)
		}
	}
	return names, err
}

// file returns the membership file, which has a checksum and a second copy.
func (c replicaDir) file() files.StateFile[membership] {
	return files.StateFile[membership]{
		Disk: c.disk, Path: filepath.Join(c.dir, "group"), CopyPath: filepath.Join(c.dir, "group.copy"),
		Format: membershipFormat, OnDamage: files.Rebuild,
		Check: func(s membership) error {
			if s.ID != filepath.Base(c.dir) {
				return errors.New("it belongs to another journal")
			}
			return nil
		},
	}
}

// read loads the file that describes a replica, and reports any damage. If the file and its copy are lost, it makes up
// a description marked Damaged, so that the messages can still be recovered. The error is fs.ErrNotExist only if there
// are no messages either.
func (c replicaDir) read(node string) (s membership, damage, err error) {
	members, err := c.members()
	if err != nil {
		return s, nil, err
	}
	saved, err := c.file().Load(nil)
	switch {
	case err != nil || saved.Sealed || saved.Value.isPlausible(members): // Sealed: a checksum vouches for the file
		return saved.Value, saved.Damage, err
	case len(members) == 0:
		return s, nil, fs.ErrNotExist
	}
	id := filepath.Base(c.dir)
	// The owner's node is unknown, so it stays empty, and the number of replicas is a guess.
	s = membership{Format: membershipFormat, ID: id, Owner: "/" + id, Replicas: 3, Server: node + "/" + members[0], Joined: true, Damaged: true}
	return s, cmp.Or(saved.Damage, fmt.Errorf("read %s: it is missing or makes no sense", c.file().Path)), nil
}

// isPlausible checks a membership whose file has no checksum. members are the member directories beside that file.
func (s membership) isPlausible(members []string) bool {
	return s.Format == membershipFormat && (s.Replicas == 3 || s.Replicas == 5) &&
		validID(ServerName(s.Server)) && (len(members) == 0 || slices.Contains(members, ServerName(s.Server)))
}

func (c replicaDir) create(s membership) error {
	if err := c.disk.MakeDir(c.dir); err != nil {
		return fmt.Errorf("create replicated journal: %w", err)
	}
	err := c.write(s)
	if err != nil {
		// Each try on a full disk would leave a directory. Remove spares one that is not empty.
		_ = c.disk.Remove(c.dir)
	}
	return err
}

func (c replicaDir) write(s membership) error {
	if err := c.file().Save(s); err != nil {
		return fmt.Errorf("write replicated journal: %w", err)
	}
	return nil
}

// remove removes the replica's files. If the journal has ended, the membership file stays, so that members that were
// away can learn of the end. So does its copy, because no leader would replace it after a bad sector.
func (c replicaDir) remove(s membership) error {
	if err := c.disk.RemoveAll(c.memberDir(s)); err != nil || s.Ended != 0 {
		return err
	}
	// The copy goes first, because without its original it would look like damage.
	if err := c.disk.RemoveAll(c.file().CopyPath); err != nil {
		return err
	}
	return c.disk.RemoveAll(c.dir)
}
