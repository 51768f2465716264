package backup

import (
	"fmt"
	"hash/crc32"
	"maps"
	"slices"
	"strings"

	"github.com/nsqmesh/nsqmesh/internal/names"
	"github.com/nsqmesh/nsqmesh/node/policy"
)

// choice is the part of a backup that is restored. Its topics and contents have their new names, and its policies the old ones.
type choice struct {
	Summary

	// whole is set for a full restore, and unset if the user has named topics.
	whole bool

	// leavesLetters is set if the backup has default dead letters, which may be of the chosen topics, and they are not chosen.
	leavesLetters bool

	// newName maps the name of each chosen topic in the backup to its name in the mesh, and oldName
	// back. Most often they are the same.
	newName map[string]string
	oldName map[string]string
}

// choose selects the topics to restore. wanted maps their old names to new ones; if it is empty, all are restored.
func choose(backup *Summary, wanted map[string]string) (*choice, error) {
	c := &choice{Summary: *backup, whole: len(wanted) == 0, newName: map[string]string{}, oldName: map[string]string{}}
	c.Topics, c.Contents = nil, map[string]*Contents{}
	for _, t := range backup.Topics {
		name, chosen := wanted[t.Name]
		switch {
		case c.whole:
			name = t.Name
		case !chosen:
			continue
		case !names.ValidTopic(name) || names.Ephemeral(name):
			return nil, fmt.Errorf("%q is not a valid topic name, or is ephemeral", name)
		case c.oldName[name] != "":
			return nil, fmt.Errorf("%s and %s cannot both become %s", c.oldName[name], t.Name, name)
		}
		c.newName[t.Name], c.oldName[name] = name, t.Name
		c.Contents[name] = backup.Contents[t.Name]
		t.Name = name
		c.Topics = append(c.Topics, t)
	}
	for _, name := range slices.Sorted(maps.Keys(wanted)) {
		if c.newName[name] == "" {
			return nil, fmt.Errorf("the backup has no topic %q: nsqmesh backup verify FILE lists its topics", name)
		}
	}
	c.leavesLetters = backup.Contents[policy.DefaultDeadLetters] != nil && c.newName[policy.DefaultDeadLetters] == ""
	slices.SortFunc(c.Topics, func(a, b Topic) int { return strings.Compare(a.Name, b.Name) })
	c.addUp()
	return c, nil
}

// renameOrigins points dead letters at the new name of their topic, so that they are not sent back to the old one.
func (c *choice) renameOrigins(records []Record) {
	for i := range records {
		r := &records[i]
		if r.Letter == nil {
			continue
		}
		if name, chosen := c.newName[r.Letter.Topic]; chosen && name != r.Letter.Topic {
			// Nodes tell dead letters with the same id apart by their time, so shift this copy by up to a millisecond.
			r.Timestamp += 1 + int64(crc32.ChecksumIEEE([]byte(name))%1e6)
			r.Letter.Topic, r.Letter.Died = name, r.Timestamp
		}
	}
}

func (c *choice) names() (all []string) {
	for _, t := range c.Topics {
		all = append(all, t.Name)
	}
	return all
}

// index returns the position in c.Topics of the topic with a new name, and whether it is there.
func (c *choice) index(name string) (int, bool) {
	return slices.BinarySearchFunc(c.Topics, name, func(t Topic, name string) int { return strings.Compare(t.Name, name) })
}

func (c *choice) has(name string) bool {
	_, found := c.index(name)
	return found
}

// isCreatedOn reports whether a restore creates a topic on a node, both given by index. A topic with messages is
// created on all nodes, and empty topics are dealt out to one node each.
func (c *choice) isCreatedOn(topic, node, nodes int) bool {
	return c.Contents[c.Topics[topic].Name] != nil || node == topic%nodes
}
