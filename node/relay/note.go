package relay

import (
	"encoding/binary"
	"hash/crc32"
	"maps"
	"slices"
	"sort"
)

// Note is what a node has announced about its channels, and where that node is.
type Note struct {
	Text         string
	Region, Zone string
}

// The text of a note is its format and sorted entries: the hash of a channel's name, big endian, and its marks. Channels with one hash share
// their marks, which can cost a stream or a moment, but no message.
const (
	noteFormat = 1
	entrySize  = 5
	maxNote    = 4096 // what a document has room for
)

// marks say what a node announces about a channel.
type marks byte

const (
	consumed marks = 1 << iota // it has consumers that take relayed messages
	waiting                    // neither those nor the subscribed nodes keep up with its messages
)

func (n channelName) hash() uint32 { return crc32.ChecksumIEEE([]byte(n.topic + ":" + n.channel)) }

// encodeNote returns the text of a note. With too many channels that is empty, so that others subscribe to all.
func encodeNote(byHash map[uint32]marks) string {
	if 1+len(byHash)*entrySize > maxNote {
		return ""
	}
	b := []byte{noteFormat}
	for _, hash := range slices.Sorted(maps.Keys(byHash)) {
		b = append(binary.BigEndian.AppendUint32(b, hash), byte(byHash[hash]))
	}
	return string(b)
}

// marksOf returns the marks of a channel. ok is false for a node that does not say when its messages wait.
func (n Note) marksOf(hash uint32) (m marks, ok bool) {
	if len(n.Text)%entrySize != 1 || n.Text[0] != noteFormat {
		return 0, false
	}
	count := len(n.Text) / entrySize
	entry := func(i int) []byte { return []byte(n.Text[1+i*entrySize:][:entrySize]) }
	i := sort.Search(count, func(i int) bool { return binary.BigEndian.Uint32(entry(i)) >= hash })
	if i < count && binary.BigEndian.Uint32(entry(i)) == hash {
		m = marks(entry(i)[entrySize-1])
	}
	return m, true
}
