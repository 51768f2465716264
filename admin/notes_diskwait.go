package admin

import "fmt"

// diskWaitNotes returns a note for each node on which a publisher mostly waits for the disk. It is no alert, because
// nothing is at risk, and that speed may be enough.
func (s *MeshState) diskWaitNotes() (notes []string) {
	for _, m := range s.members {
		if w := m.incidents().DiskWait; w != nil {
			notes = append(notes, OneLine(fmt.Sprintf("a publisher of %s mostly waits for the disk of %s, where each message takes an fsync of about %d ms. "+
				"To go faster, publish in batches or several at once, or run `nsqmesh policy change %[1]s durability=disk`, "+
				"with which a power cut can lose the newest messages", w.Topic, m.Name, w.SyncMs)))
		}
	}
	return firstNotes(notes, "other waiting publisher")
}
