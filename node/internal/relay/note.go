package relay

import (
	"cmp"
	"encoding/binary"
	"hash/crc32"
	"maps"
	"slices"
	"sort"
)

// Note is what a node has announced about its channels, and where that node is.
type Note struct {
	// Text encodes the flags of the node's channels. It is empty if the node announces nothing.
	Text string

	Region, Zone string
}

// The text of a note is its format and sorted entries: the hash of a channel's name, big endian, and
// its flags. Channels with one hash share their flags, which can cost a stream or a moment, but no
// message.
const (
	noteFormat = 1
	entrySize  = 5

	// maxNote is how many bytes a registry document has room for.
	maxNote = 4096
)

// channelFlags say what a node announces about a channel.
type channelFlags byte

const (
	consumed channelFlags = 1 << iota // it has consumers that take relayed messages
	waiting                           // neither those nor the subscribed nodes keep up with its messages
	queueing                          // they have room, but its messages queue there

	// helpFlags are the flags by which a node asks for help.
	helpFlags = waiting | queueing
)

// hash returns the short name under which nodes announce a channel.
func (n channelName) hash() uint32 { return crc32.ChecksumIEEE([]byte(n.topic + ":" + n.channel)) }

// encodeNote encodes the flags that this node announces for its channels. If they do not fit it returns "", which makes
// all nodes with consumers subscribe here.
func encodeNote(byHash map[uint32]channelFlags) string {
	if 1+len(byHash)*entrySize > maxNote {
		return ""
	}
	b := []byte{noteFormat}
	for _, hash := range slices.Sorted(maps.Keys(byHash)) {
		b = append(binary.BigEndian.AppendUint32(b, hash), byte(byHash[hash]))
	}
	return string(b)
}

// flagsOf returns the flags that a node announces for a channel, given the hash of its name: whether it has consumers,
// and whether messages wait. A note that is not valid has none.
func (n Note) flagsOf(hash uint32) (m channelFlags) {
	if !n.isValid() {
		return 0
	}
	i, found := sort.Find(len(n.Text)/entrySize, func(i int) int {
		other, _ := n.entry(i)
		return cmp.Compare(hash, other)
	})
	if found {
		_, m = n.entry(i)
	}
	return m
}

// isValid reports whether the text is a known format byte followed by whole entries.
func (n Note) isValid() bool { return len(n.Text)%entrySize == 1 && n.Text[0] == noteFormat }

// entry decodes the ith channel of a note: the hash of its name, and its flags. The text begins with a format byte.
func (n Note) entry(i int) (hash uint32, m channelFlags) {
	e := n.Text[1+i*entrySize:][:entrySize]
	return binary.BigEndian.Uint32([]byte(e)), channelFlags(e[entrySize-1])
}

// channelsNeedingHelp returns the hashes of the channels for which some node asks for help.
func channelsNeedingHelp(notes map[string]Note) map[uint32]bool {
	needHelp := map[uint32]bool{}
	for _, n := range notes {
		if !n.isValid() {
			continue
		}
		for i := range len(n.Text) / entrySize {
			if hash, m := n.entry(i); m&helpFlags != 0 {
				needHelp[hash] = true
			}
		}
	}
	return needHelp
}

// changedFlags compares two versions of what all nodes announce, and returns the hashes of the channels whose flags
// differ. all says that any channel may be concerned: a node has changed its zone, or has begun or ceased to announce.
func changedFlags(before, after map[string]Note) (hashes map[uint32]bool, all bool) {
	hashes = map[uint32]bool{}
	for node, now := range after {
		old := before[node]
		switch {
		case old == now:
		case !old.isValid() || !now.isValid() || old.areas() != now.areas():
			return nil, true
		default:
			old.addDifferences(now, hashes)
			now.addDifferences(old, hashes)
		}
	}
	return hashes, len(before) != len(after)
}

// addDifferences adds to hashes the hash of each channel that n lists and whose flags differ in
// other.
func (n Note) addDifferences(other Note, hashes map[uint32]bool) {
	for i := range len(n.Text) / entrySize {
		hash, mine := n.entry(i)
		if other.flagsOf(hash) != mine {
			hashes[hash] = true
		}
	}
}
