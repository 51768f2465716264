package admin

import "fmt"

// hasUnsuitableVolume raises an alert if a member's volume can lose messages although it has free space. That is a
// warning, because nothing is refused meanwhile.
func hasUnsuitableVolume(s *MeshState, m *member) Alert {
	switch v := m.Vitals; {
	case v == nil:
		return Alert{}
	case v.SharesFiles:
		return Alert{Text: "two of its queues share their files and can lose messages, because its disk ignores the case of their names",
			Next: "Its log names both. Stop their publishers, let consumers empty them, delete one, and restart the node."}
	case v.LacksInodes:
		return Alert{Text: "its disk has too few free inodes, so a stop could lose the messages in memory",
			Next: "Before you stop it, remove other programs' files from that disk; `df -i` shows its free inodes."}
	}
	return s.sharesTooLittleRoom(m)
}

// sharesTooLittleRoom raises an alert if the members on a volume could each save their memory, but not all together.
func (s *MeshState) sharesTooLittleRoom(m *member) Alert {
	v := m.Vitals
	if v.Volume == "" || v.DiskFree < 0 || v.UnsavedBytes == 0 || v.UnsavedBytes > v.DiskFree { // the last has its own alert
		return Alert{}
	}
	var unsaved int64
	var others []string
	for _, o := range s.members {
		// Quotas on one disk have one id, and may differ only in their sizes.
		if o.Vitals == nil || o.Vitals.Volume != v.Volume || o.Vitals.DiskTotal != v.DiskTotal || o.Vitals.UnsavedBytes == 0 {
			continue
		}
		unsaved += o.Vitals.UnsavedBytes
		if o.Vitals != v {
			others = append(others, o.Name)
		}
	}
	const mb = 1e6
	return alertIf(unsaved > v.DiskFree, fmt.Sprintf(
		"it shares its disk with %s, and a stop of all would lose messages: those in memory need %.2f MB, and %.2f MB are free",
		JoinNames(others), float64(unsaved)/mb, float64(v.DiskFree)/mb))
}

// smallDiskNotes names the members whose memory needs more than the quarter of its disk that a node keeps free for a stop.
func (s *MeshState) smallDiskNotes() []string {
	var names []string
	for _, m := range s.members {
		if v := m.Vitals; v != nil && v.DiskTotal > 0 && v.UnsavedBytes > v.DiskTotal/4 {
			names = append(names, m.Name)
		}
	}
	if len(names) == 0 {
		return nil
	}
	return []string{"the messages in memory need more than a quarter of the disk on " + JoinNames(names) +
		", so a backlog can take the room for saving them: enlarge the disk, or lower --mem-queue-size"}
}
