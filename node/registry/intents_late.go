package registry

import (
	"encoding/binary"
	"strconv"
)

// A delete carries its wall time, so that a node which learns of it late can tell the messages that are newer.

// text returns an intent's mesh and, behind it, its wall time. Earlier releases read only the mesh.
func (i Intent) text() string {
	if i.At <= 0 {
		return i.mesh.encode()
	}
	return string(binary.AppendUvarint(nil, uint64(i.mesh))) + strconv.FormatInt(i.At, 36) // as text, because the state file is JSON
}

// documentValue is like value for a document, whose intents name no mesh.
func (i Intent) documentValue() stamped {
	i.mesh = anyMesh
	return i.value()
}

// decodeWallTime returns the time in a result of Intent.text, or 0.
func decodeWallTime(text string) int64 {
	_, n := binary.Uvarint([]byte(text))
	if n <= 0 || n == len(text) {
		return 0
	}
	at, err := strconv.ParseInt(text[n:], 36, 64)
	if err != nil {
		return 0
	}
	return max(at, 0)
}

// LastDelete returns the latest delete of a channel or of its topic, also if the name is in use again. Unlike the
// results of other methods, it always has its time, unless a node of an earlier release has left that out.
func (in *Intents) LastDelete(topic, channel string) (Intent, bool) {
	in.r.mu.Lock()
	defer in.r.mu.Unlock()
	s := in.r.index.state(topic)
	i, found := s.intent(Delete, channel)
	if !found {
		i, found = s.intent(Delete, "")
	}
	for _, stmt := range s.statements(kindDelete, i.Channel) {
		if d := stmt.from.doc; found && stmt.stamp == i.Stamp {
			i.At = max(i.At, decodeWallTime(decodeStamped(d.entries[i.key()].value, d.owner).text))
		}
	}
	return i, found
}
